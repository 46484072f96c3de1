//! Tests of both APIs against a server with prepared responses, for faults that real ones can't be made to have.

use super::OrchestratorError::{Rejected, Unavailable};
use super::*;
use serde_json::json;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use tempfile::TempDir;

fn response(status: u16, body: impl ToString) -> String {
    let body = body.to_string();
    format!(
        "HTTP/1.1 {status} X\r\napi-version: 1.52\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Answers requests with these responses. Returns the head and the content of each request but Docker's pings.
fn serve<S: Read + Write>(
    accept: impl Fn() -> S + Send + 'static,
    mut responses: Vec<String>,
) -> Receiver<(String, Value)> {
    let (sender, requests) = channel();
    thread::spawn(move || {
        while !responses.is_empty() {
            let mut connection = BufReader::new(accept());
            let mut head = String::new();
            while connection.read_line(&mut head).expect("a line") > 2 {}
            let length =
                head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let content = serde_json::from_reader((&mut connection).take(length.unwrap_or(0)))
                .unwrap_or_default();
            let next = if head.starts_with("GET /_ping") {
                response(200, "OK")
            } else {
                let _ = sender.send((head, content));
                responses.remove(0)
            };
            let _ = connection.get_mut().write_all(next.as_bytes());
        }
    });
    requests
}

struct Platform {
    orchestrator: Box<dyn Orchestrator>,
    requests: Receiver<(String, Value)>,
    folder: TempDir,
}

fn instance() -> InstanceSettings {
    InstanceSettings { arguments: Vec::new(), slots: 2, memory: Some(2 << 30), millicores: 1500 }
}

fn docker(responses: Vec<String>) -> Platform {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("socket");
    let server = UnixListener::bind(&socket).expect("a socket");
    let settings =
        DockerSettings { socket, folder: folder.path().to_owned(), ..DockerSettings::default() };
    Platform {
        orchestrator: Box::new(
            docker::Docker::new(settings, instance(), "token").expect("a client"),
        ),
        requests: serve(move || server.accept().expect("a request").0, responses),
        folder,
    }
}

/// Returns the response to a request for the ConfigMap that owns pods.
fn owner() -> String {
    response(200, json!({ "metadata": { "uid": "map" } }))
}

fn kubernetes(responses: Vec<String>) -> Platform {
    kubernetes_with(responses, |_| {})
}

fn kubernetes_with(responses: Vec<String>, change: fn(&mut KubernetesSettings)) -> Platform {
    let folder = tempfile::tempdir().expect("a folder");
    let token_file = folder.path().join("token");
    std::fs::write(&token_file, "first\n").expect("there is room");
    let server = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", server.local_addr().expect("it has one"));
    let template = json!({ "kind": "Pod", "metadata": { "name": "template" }, "spec": {
        "futureField": 1,
        "securityContext": { "runAsUser": null },
        "volumes": [{ "name": "state", "hostPath": { "path": "/ssd" } }],
        "containers": [{ "name": "sidecar" }, { "name": "taskmanager", "env": [{ "name": "PASSWORD", "value": "hunter2" }] }],
    }});
    let mut settings = KubernetesSettings {
        api: KubernetesApi { url, token_file, ca_file: None, namespace: "shop".to_owned() },
        cluster_id: "orders".to_owned(),
        own_pod: None,
        image: Some("tidegate:1".to_owned()),
        template: PodTemplate::new(template).expect("it is a pod"),
        state_folder: "/state".to_owned(),
        disk: None,
    };
    change(&mut settings);
    Platform {
        orchestrator: Box::new(
            kubernetes::Kubernetes::new(settings, instance()).expect("a client"),
        ),
        requests: serve(move || server.accept().expect("a request").0, responses),
        folder,
    }
}

impl Platform {
    fn create(&self) -> Result<(), OrchestratorError> {
        let spec = InstanceSpec { name: "tm-1".to_owned(), ..InstanceSpec::default() };
        block_on(self.orchestrator.create_instance(&spec))
    }

    fn next_request(&self) -> (String, Value) {
        self.requests.try_recv().expect("a request")
    }
}

#[test]
fn a_broken_response_is_never_an_empty_list() {
    let half = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n[".to_owned();
    for (broken, expected) in [
        (response(429, "later"), "answers 429: later"),
        (response(500, json!({ "message": "no\n\u{1b}[2Jleader" })), "answers 500: no  [2Jleader"),
        (response(200, "<html>"), "expected a list"),
        (response(200, " ".repeat(100 << 20)), "expected at most 16 MB"),
        (half, "does not answer"),
        (String::new(), "does not answer"),
    ] {
        for platform in [docker, kubernetes] {
            let listed = block_on(platform(vec![broken.clone()]).orchestrator.list_instances());
            assert!(
                matches!(&listed, Err(Unavailable(reason)) if reason.contains(expected)),
                "{listed:?}"
            );
        }
    }
}

#[test]
fn the_calls_of_an_earlier_leader_can_be_repeated() {
    let engine =
        docker(vec![response(200, "{}"), response(409, ""), response(304, ""), response(404, "")]);
    for platform in [&engine, &kubernetes(vec![owner(), response(409, ""), response(404, "")])] {
        assert_eq!(platform.create(), Ok(()));
        assert_eq!(block_on(platform.orchestrator.delete_instance("tm-1")), Ok(()));
    }
    engine.next_request();
    assert!(engine.next_request().0.starts_with("POST /v1.52/containers/create?name=tidegate-"));
    assert!(engine.next_request().0.contains("-tm-1/start"), "its creator may have died before");
}

#[test]
fn rejections_have_their_reason_without_the_secrets_of_the_template() {
    for status in [403, 422] {
        let created = kubernetes(vec![
            owner(),
            response(status, json!({ "message": "invalid value hunter2" })),
        ])
        .create();
        assert!(
            matches!(&created, Err(Rejected(reason)) if reason.ends_with("invalid value ******")),
            "{created:?}"
        );
    }
}

#[test]
fn a_pod_has_all_fields_of_its_template_and_each_request_the_latest_token() {
    let platform = kubernetes(vec![owner(), response(201, "{}")]);
    std::fs::write(platform.folder.path().join("token"), "second").expect("there is room");
    assert_eq!(platform.create(), Ok(()));
    platform.next_request();
    let (head, pod) = platform.next_request();
    assert!(head.contains("/namespaces/shop/pods") && head.contains("Bearer second"), "{head}");
    for (path, expected) in [
        ("/metadata/name", json!("orders-tm-1")),
        ("/spec/futureField", json!(1)),
        ("/spec/automountServiceAccountToken", json!(false)),
        ("/spec/volumes/3", json!({ "name": "state", "hostPath": { "path": "/ssd" } })),
        ("/spec/containers/0/resources/limits", json!({ "cpu": "1500m", "memory": "2048Mi" })),
        ("/spec/containers/0/env/2/name", json!("PASSWORD")),
        ("/spec/containers/1", json!({ "name": "sidecar" })),
    ] {
        assert_eq!(pod.pointer(path), Some(&expected), "{path}");
    }
    assert_eq!(pod.pointer("/spec/securityContext/runAsUser"), None);
}

#[test]
fn the_phase_of_a_pod_is_that_of_its_taskmanager() {
    use InstancePhase::{Failed, Pending, Running, Stopped};
    let state = |state| json!({ "phase": "Running", "containerStatuses": [{ "name": "taskmanager", "state": state }] });
    let full = json!({ "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "Insufficient cpu" });
    let mut evicted = state(json!({ "terminated": { "exitCode": 0 } }));
    pod::merge(&mut evicted, &json!({ "reason": "Evicted", "message": "no room" }));

    for (status, phase, message) in [
        (json!({ "conditions": [full] }), Pending, "Unschedulable: Insufficient cpu"),
        (json!({ "phase": "Failed", "reason": "Evicted" }), Failed, "Evicted"),
        (state(json!({ "running": {} })), Running, ""),
        (evicted, Failed, "Evicted: no room"),
        (state(json!({ "waiting": { "reason": "ErrImagePull" } })), Failed, "ErrImagePull"),
        (state(json!({ "terminated": { "exitCode": 0 } })), Stopped, "exit code 0"),
        (
            state(json!({ "terminated": { "exitCode": 1, "message": "a\nerror: b\n" } })),
            Failed,
            "exit code 1: error: b",
        ),
    ] {
        let platform = kubernetes(vec![response(
            200,
            json!({ "kind": "PodList", "items": [{ "status": status }] }),
        )]);
        let listed = block_on(platform.orchestrator.list_instances()).expect("a list");
        assert_eq!((listed[0].phase, &*listed[0].message), (phase, message));
    }
}

#[test]
fn an_eviction_with_a_clean_exit_is_found_in_the_events() {
    let container = json!({ "name": "taskmanager", "state": { "terminated": { "exitCode": 0 } } });
    let pod = json!({ "metadata": { "uid": "7" }, "status": { "containerStatuses": [container] } });

    for (events, message) in [
        (response(200, json!({ "items": [{ "message": "no room" }] })), "Evicted: no room"),
        (response(200, json!({ "items": [] })), "exit code 0"),
        (response(403, json!({})), "exit code 0"),
    ] {
        let pods = response(200, json!({ "kind": "PodList", "items": [pod] }));
        let platform = kubernetes(vec![pods, events]);

        let listed = block_on(platform.orchestrator.list_instances()).expect("a list");
        assert_eq!(listed[0].message, message);
        assert_eq!(listed[0].is_evicted, message.starts_with("Evicted"));
    }
}

#[test]
fn a_pod_has_the_ids_and_the_present_owner_of_its_jobmanager() {
    let own_pod = |owner: &str| {
        let container = json!({ "securityContext": { "runAsUser": 7000 } });
        let spec = json!({ "containers": [container], "securityContext": { "fsGroup": 7001 } });
        response(
            200,
            json!({ "metadata": { "ownerReferences": [{ "uid": owner }] }, "spec": spec }),
        )
    };

    for (written, expected) in [(owner(), "map"), (response(403, "an old Role"), "new")] {
        let platform = kubernetes_with(
            vec![own_pod("old"), own_pod("new"), written, response(201, "{}")],
            |settings| {
                settings.own_pod = Some("leader".to_owned());
                settings.template = PodTemplate::default();
                settings.disk = Some(100 << 20);
            },
        );
        assert_eq!(platform.create(), Ok(()));

        let [_, _, (_, map), (_, pod)] = std::array::from_fn(|_| platform.next_request());
        assert_eq!(map["metadata"]["ownerReferences"][0]["uid"], "new");
        // `kubectl drain` needs a controller, which only the ConfigMap may be.
        assert_eq!(pod["metadata"]["ownerReferences"][0]["controller"] == true, expected == "map");
        for (path, expected) in [
            ("/metadata/ownerReferences/0/uid", json!(expected)),
            ("/spec/securityContext/runAsUser", json!(7000)),
            ("/spec/securityContext/fsGroup", json!(7001)),
            ("/spec/containers/0/resources/requests/ephemeral-storage", json!("100Mi")),
            ("/spec/containers/0/env/2/value", json!((80 << 20).to_string())),
        ] {
            assert_eq!(pod.pointer(path), Some(&expected), "{path}");
        }
    }
}

#[test]
fn a_container_runs_as_this_user_although_its_engine_maps_ids() {
    for (option, path, expected) in
        [("name=rootless", "/User", "0:0"), ("name=userns", "/HostConfig/UsernsMode", "host")]
    {
        let engine = docker(vec![
            response(200, json!({ "SecurityOptions": [option] })),
            response(201, "{}"),
            response(204, ""),
        ]);
        assert_eq!(engine.create(), Ok(()));

        engine.next_request();
        assert_eq!(engine.next_request().1.pointer(path), Some(&json!(expected)));
    }
}

#[test]
fn a_failed_container_has_the_last_line_of_its_log() {
    let listed = json!([{ "State": "exited", "Status": "Exited (1) 2 seconds ago" }]);
    let engine =
        docker(vec![response(200, listed), response(200, "\x02\0\0\0\0\0\0\x10error: no token\n")]);

    let listed = block_on(engine.orchestrator.list_instances()).expect("a list");
    assert_eq!(listed[0].message, "Exited (1): error: no token");
}
