//! The life of a cluster in a real Kubernetes, as `docs/cluster/kubernetes.md` describes it. `make platforms` starts one,
//! runs this test, and prints its times.

use super::gaps::Gaps;
use super::wait;
use integration_tests::processes::{Ended, root, run_command};
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tidegate::config::{Config, JobManagers};

const JOBMANAGERS: &str = "statefulset/tidegate-jobmanager";

/// Returns the folder of `.ci/platforms`. Without it, the tests would use the developer's own Docker or Kubernetes.
pub(super) fn platforms() -> PathBuf {
    std::env::var_os("TIDEGATE_PLATFORMS").expect("run `make platforms`").into()
}

fn try_kubectl(words: &str) -> Ended {
    let mut command = Command::new("kubectl");
    command.env("KUBECONFIG", platforms().join("kubeconfig"));
    run_command(
        command.current_dir(root().join("integration-tests/kubernetes")).args(words.split(' ')),
    )
}

fn kubectl(words: &str) -> String {
    let ended = try_kubectl(words);
    assert_eq!(ended.code, Some(0), "kubectl {words}: {ended:#?}");
    ended.stdout
}

fn tidegate(words: &str) -> Ended {
    try_kubectl(&format!("exec tidegate-jobmanager-0 -- tidegate {words}"))
}

/// Waits for a condition whose check is expensive.
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    integration_tests::until(what, || {
        wait(Duration::from_millis(200));
        holds()
    });
}

/// Returns a field of the pods of all TaskManagers.
fn pods(field: &str) -> Vec<String> {
    let listed =
        kubectl(&format!("get pods -l app=tidegate-taskmanager -o jsonpath={{.items[*].{field}}}"));
    listed.split_whitespace().map(str::to_owned).collect()
}

fn wait_for_jobmanagers() {
    kubectl(&format!("rollout status {JOBMANAGERS} --timeout=170s"));
}

/// Prints pods and logs if the test fails.
struct Evidence;

impl Drop for Evidence {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for words in [
                "get pods -o wide",
                "logs -l app --prefix --tail=25 --ignore-errors --request-timeout=5s",
            ] {
                println!("{}", try_kubectl(words).stdout);
            }
        }
    }
}

/// A cluster with the job `ticks`.
struct Installation {
    managers: JobManagers,
    output: Gaps,
}

impl Installation {
    fn start() -> Self {
        kubectl("apply -k ha");
        wait_for_jobmanagers();
        let began = Instant::now();
        let (_, output) = Gaps::watch("10.244.0.1:7000");
        let folder = platforms();
        for file in ["config.yaml", "ca.pem", "keystore.pem", "token"] {
            let content = kubectl(&format!(
                "get secret tidegate-client -o go-template={{{{index\t.data\t\"{file}\"|base64decode}}}}"
            ));
            std::fs::write(folder.join(file), content).expect("there is room");
        }
        let config = Config::of_file(&folder.join("config.yaml")).expect("it is valid");
        let managers = config.jobmanagers("https://tidegate:8081").expect("its files are valid");
        managers.update_urls(
            (0..3)
                .map(|n| format!("https://tidegate-jobmanager-{n}.tidegate-members:8081"))
                .collect(),
        );
        kubectl("apply -f job.yaml");
        let cluster = Installation { managers, output };
        cluster.flows_from(1, began);
        cluster
    }

    fn list(&self, what: &str) -> Vec<Value> {
        self.managers.get(&format!("/tidegate/v1/{what}")).expect(what)
    }

    fn attempts(&self) -> u64 {
        self.list("jobs")[0]["attempt"].as_u64().expect("it has started")
    }

    /// Waits until this many TaskManagers send records of an attempt that started after `began`. Returns the time since then.
    fn flows_from(&self, taskmanagers: usize, began: Instant) -> Duration {
        integration_tests::until("records arrive", || {
            self.output.senders_since(began) >= taskmanagers
        });
        let took = began.elapsed();
        until("the job runs", || self.list("jobs")[0]["status"] == "RUNNING");
        took
    }

    /// Changes the number of TaskManagers, and the job's parallelism with it.
    fn resize(&self, from: usize, to: usize) {
        let began = Instant::now();
        if to > from {
            tidegate(&format!("scale {to}")).well();
        }
        tidegate(&format!("rescale current {to}")).well();
        let took = self.flows_from(to, began);
        tidegate(&format!("scale {to}")).well();
        until("no other pod is left", || pods("metadata.name").len() == to);
        let (before, measured) = (self.output.records(), Instant::now());
        wait(Duration::from_secs(1));
        let rate = (self.output.records() - before) as f64 / measured.elapsed().as_secs_f64();
        println!(
            "kubernetes: from {from} to {to} TaskManagers with records on all in {took:.1?}; {rate:.0} records/s"
        );
        print!("{}", kubectl("get pods -l app=tidegate-taskmanager"));
    }

    /// Checks that the job doesn't restart while something happens.
    fn keeps_running(&self, what: &str, happen: impl FnOnce()) {
        let attempts = self.attempts();
        self.output.take();
        happen();
        println!("kubernetes: {what}: the longest gap in the output is {:.0?}", self.output.take());
        assert_eq!(self.attempts(), attempts, "{what}");
    }

    fn exceed_quota(&self) {
        kubectl("create quota few --hard=pods=1");
        until("the quota applies", || {
            kubectl("get quota few -o jsonpath={.status.used}").contains("pods")
        });
        println!("kubernetes: {}", tidegate("scale 3").badly(1, &["exceeded quota: few"]));
        tidegate("scale 1").well();
        kubectl("delete quota few");
    }

    fn drain_node(&self) {
        let node = pods("spec.nodeName").remove(0);
        let (began, attempts) = (Instant::now(), self.attempts());
        self.output.take();

        kubectl(&format!("drain {node} --ignore-daemonsets --delete-emptydir-data"));
        self.flows_from(1, began);
        println!(
            "kubernetes: a drained node: the longest gap in the output is {:.0?}",
            self.output.take()
        );
        assert_eq!(self.attempts(), attempts + 1);

        kubectl(&format!("uncordon {node}"));
        wait_for_jobmanagers();
    }

    fn fill_disk(&self) {
        let began = Instant::now();
        let [node, pod] = ["spec.nodeName", "metadata.uid"].map(|field| pods(field).remove(0));
        let file = platforms().join(format!(
            "{node}/lib/kubelet/pods/{pod}/volumes/kubernetes.io~empty-dir/tmp/large"
        ));
        run_command(Command::new("fallocate").args(["--length", "600M"]).arg(file)).well();

        self.flows_from(1, began);
        until("the restart has the reason of the eviction", || {
            self.list("jobs")[0]["loss"].to_string().contains("ephemeral local storage")
        });
        print!("{}", tidegate("list").well());
        until("the evicted pod is gone", || pods("metadata.name").len() == 1);
    }

    fn renew_certificates(&self) {
        let read = |file| {
            kubectl(&format!("get secret tidegate-taskmanager -o jsonpath={{.data.{file}\\.pem}}"))
        };
        let (authority, certificate) = (read("ca"), read("keystore"));
        kubectl("create job renew --from=cronjob/tidegate-renewal");
        kubectl("wait --for=condition=Complete job/renew --timeout=120s");
        assert!(read("ca") == authority && read("keystore") != certificate);
    }

    fn lose_record(&self) {
        kubectl("delete pvc record-tidegate-jobmanager-1 --wait=false");
        kubectl("delete pod tidegate-jobmanager-1");
        until("it has joined as a new member", || {
            let members = self.list("members");
            let all_vote = members.iter().all(|one| one["votes"] == true && one["alive"] == true);
            members.len() == 3 && all_vote && members[2]["id"].as_u64() > Some(3)
        });
        wait_for_jobmanagers();
    }

    fn use_invalid_image(&self) {
        kubectl(&format!(
            "set env {JOBMANAGERS} TIDEGATE__KUBERNETES__CONTAINER__IMAGE__REF=missing:1"
        ));
        wait_for_jobmanagers();
        until("the leader pauses", || {
            self.list("taskmanagers/problems").iter().any(|one| one["is_lasting"] == true)
        });
        let members = tidegate("members").well();
        assert!(
            members.contains("3 attempts have failed") && members.contains("missing:1"),
            "{members}"
        );
    }

    fn update_taskmanagers(&self) {
        let began = Instant::now();
        let changes = "TIDEGATE__KUBERNETES__CONTAINER__IMAGE__REF- TIDEGATE__TASKMANAGER__MEMORY__PROCESS__SIZE=600m";
        kubectl(&format!("set env {JOBMANAGERS} {changes}"));
        wait_for_jobmanagers();
        until("all pods are new", || {
            pods("spec.containers[0].resources.limits.memory") == ["600Mi"]
        });
        self.flows_from(1, began);
    }

    fn lose_node(&self) {
        let node = pods("spec.nodeName").remove(0);
        let began = Instant::now();
        run_command(&mut Command::new(platforms().join(&node).join("power-off"))).well();
        let took = self.flows_from(3, began);
        println!(
            "kubernetes: {node} is lost with a JobManager, no slot is free, and the job runs again after {took:.1?}"
        );
        kubectl(&format!("delete pods --field-selector spec.nodeName={node} --force"));
        kubectl(&format!("delete node {node}"));
    }
}

/// Lets the API server check the manifests that can't run here.
fn check_other_manifests() {
    let objects_of = |folder: &str| {
        let output = kubectl(&format!("apply -k {folder} --dry-run=server -o json"));
        let list: Value = serde_json::from_str(&output).expect("it is JSON");
        list["items"].as_array().cloned().expect("it is a list")
    };
    until("the Job for certificates is gone", || kubectl("get jobs -o name").is_empty());

    let regions = ["us-east-1", "us-west-2", "eu-west-1"];
    let objects =
        regions.map(|name| objects_of(&format!("../../cluster/kubernetes/region/{name}"))).concat();
    let balancers = objects.iter().filter(|one| one["spec"]["type"] == "LoadBalancer");
    let are_private: Vec<bool> =
        balancers.map(|one| one["spec"]["loadBalancerSourceRanges"].is_array()).collect();
    assert_eq!(are_private, [true; 8]);

    let of_jobmanagers =
        objects.iter().filter(|one| one["metadata"]["name"] == "tidegate-jobmanager");
    let away: u64 = of_jobmanagers.filter_map(|one| one["spec"]["maxUnavailable"].as_u64()).sum();
    assert_eq!(away, 2, "three of five are the majority");

    assert!(!Value::from(objects_of("openshift")).to_string().contains("runAsUser"));
}

#[test]
#[ignore = "needs `make platforms`"]
fn a_cluster_is_installed_scaled_updated_and_removed_while_its_job_runs() {
    platforms();
    let _evidence = Evidence;
    kubectl("apply -k base");
    wait_for_jobmanagers();
    assert_eq!(tidegate("scale 2").well(), "2 TaskManagers, 2 slots\n");
    check_other_manifests();

    kubectl(&format!("delete {JOBMANAGERS} --cascade=orphan"));
    kubectl("apply -k base");
    wait_for_jobmanagers();
    assert_eq!(tidegate("scale 3").well(), "3 TaskManagers, 3 slots\n");

    kubectl(&format!("delete {JOBMANAGERS}"));
    until("TaskManagers are deleted with their owner", || pods("metadata.name").is_empty());
    kubectl("delete -k base --ignore-not-found");

    let cluster = Installation::start();
    cluster.resize(1, 10);
    cluster.resize(10, 1);
    cluster.keeps_running("an exceeded quota", || cluster.exceed_quota());
    cluster.drain_node();
    cluster.fill_disk();
    cluster.renew_certificates();
    cluster.keeps_running("a rolling update of all JobManagers", || {
        kubectl(&format!("rollout restart {JOBMANAGERS}"));
        wait_for_jobmanagers();
    });
    cluster.keeps_running("a deleted JobManager and claim", || cluster.lose_record());
    cluster.keeps_running("a missing image", || cluster.use_invalid_image());
    cluster.update_taskmanagers();
    cluster.resize(1, 3);
    cluster.lose_node();
}
