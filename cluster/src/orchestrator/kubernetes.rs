//! Runs TaskManagers as bare pods, so that the leader chooses which one stops.

use super::kubernetes_api::{KubernetesApi, Namespace};
use super::owner::owners;
use super::pod::{CONTAINER, PodTemplate, merge};
use super::{
    Call, InstancePhase, InstanceSettings, InstanceSpec, InstanceStatus, Orchestrator,
    OrchestratorError, elements, short_hash, text,
};
use reqwest::Method;
use serde_json::{Value, json};
use tidegate_engine::constants::STATE_DISK_VARIABLE;
use tokio::sync::OnceCell;

const CLUSTER_LABEL: &str = "tidegate.io/cluster";
const INSTANCE_LABEL: &str = "tidegate.io/instance";
const TEMPLATE_LABEL: &str = "tidegate.io/template";

/// The folder for programs and logs in a pod.
const HOME: &str = "/var/lib/tidegate";

/// The folder of the Secret with certificate, token and configuration.
const SECURITY: &str = "/etc/tidegate/security";

/// The id of the user and the group in our image.
const IMAGE_USER: u64 = 10001;

/// The part of a pod's disk for state. The rest is for programs, logs and the growth between two checkpoints.
const STATE_DISK_PERCENT: u64 = 80;

/// Reasons of kubelet for which a container won't start without a change.
const START_ERRORS: [&str; 6] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
];

/// The settings of TaskManagers in Kubernetes.
#[derive(Clone, Debug)]
pub struct KubernetesSettings {
    /// The API server.
    pub api: KubernetesApi,
    /// The start of the names of pods and Secrets.
    pub cluster_id: String,
    /// The name of this JobManager's pod; `None` outside of the namespace.
    pub own_pod: Option<String>,
    /// The image of TaskManagers; `None` for that of the template, or else of this JobManager.
    pub image: Option<String>,
    /// The user's additions to each pod.
    pub template: PodTemplate,
    /// The folder for RocksDB's files. Each pod has a separate volume there.
    pub state_folder: String,
    /// The bytes of its node's disk that each pod claims, and may use at most.
    pub disk: Option<u64>,
}

pub(super) struct Kubernetes {
    settings: KubernetesSettings,
    instance: InstanceSettings,
    namespace: Namespace,
    own_pod: OnceCell<Value>,
}

impl Kubernetes {
    pub fn new(
        settings: KubernetesSettings,
        instance: InstanceSettings,
    ) -> Result<Self, OrchestratorError> {
        let mut namespace = Namespace::open(settings.api.clone())?;
        namespace.api.secrets = settings.template.secrets();
        Ok(Kubernetes { settings, instance, namespace, own_pod: OnceCell::new() })
    }

    /// Returns the pod of this JobManager; `null` if it has none.
    async fn read_own_pod(&self) -> Result<Value, OrchestratorError> {
        let Some(name) = &self.settings.own_pod else {
            return Ok(Value::Null);
        };

        let pod = self.namespace.call(Method::GET, &format!("pods/{name}"), None, &[]).await?.json;
        if !pod["spec"].is_object() {
            return Err(self.namespace.api.invalid("a pod"));
        }
        Ok(pod)
    }

    /// Returns the fields of a pod that its template may change.
    fn defaults(&self, own_pod: &Value) -> Value {
        let containers = elements(&own_pod["spec"]["containers"]);
        let jobmanager = containers
            .iter()
            .find(|container| container["name"] == "jobmanager")
            .or(containers.first())
            .unwrap_or(&Value::Null);

        let resources = json!({
            "cpu": format!("{}m", self.instance.millicores),
            "memory": self.instance.memory.map(|bytes| format!("{}Mi", bytes >> 20)),
        });
        let container = json!({
            "name": CONTAINER,
            "image": jobmanager["image"],
            "imagePullPolicy": jobmanager["imagePullPolicy"],
            "command": ["tidegate"],
            "env": [
                { "name": "POD_IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } },
                { "name": "ROCKSDB_DATA_DIR", "value": self.settings.state_folder },
            ],
            "resources": { "requests": resources, "limits": resources },
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {
                "readOnlyRootFilesystem": true,
                "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] },
            },
            "volumeMounts": [
                { "name": "security", "mountPath": SECURITY, "readOnly": true },
                { "name": "home", "mountPath": HOME },
                { "name": "tmp", "mountPath": "/tmp" },
                { "name": "state", "mountPath": self.settings.state_folder },
            ],
        });

        let name = format!("{}-taskmanager", self.settings.cluster_id);
        json!({
            "metadata": {
                // A strict mesh refuses connections to pods without a Service. Ours have their own TLS.
                "labels": {
                    "app": name,
                    "app.kubernetes.io/name": "tidegate",
                    "sidecar.istio.io/inject": "false",
                },
                // Otherwise an `emptyDir` keeps its node from being removed.
                "annotations": { "cluster-autoscaler.kubernetes.io/safe-to-evict": "true" },
            },
            "spec": {
                "containers": [container],
                "imagePullSecrets": elements(&own_pod["spec"]["imagePullSecrets"]),
                "terminationGracePeriodSeconds": 120,
                // The programs of users run here.
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "securityContext": security_context(own_pod, jobmanager),
                "volumes": [
                    { "name": "security", "secret": { "secretName": name, "defaultMode": 0o440 } },
                    { "name": "home", "emptyDir": {} },
                    { "name": "tmp", "emptyDir": {} },
                    { "name": "state", "emptyDir": {} },
                ],
            },
        })
    }

    async fn pod(&self, spec: &InstanceSpec) -> Result<Value, OrchestratorError> {
        let cluster = &self.settings.cluster_id;
        let mut arguments = self.instance.command(spec, &format!("{HOME}/{}", spec.name));
        let config = format!("{SECURITY}/config.yaml");
        arguments.extend(["--config", &config, "--host", "$(POD_IP)"].map(str::to_owned));

        let mut container = json!({ "name": CONTAINER, "args": arguments });
        if let Some(image) = &self.settings.image {
            container["image"] = json!(image);
        }
        let required = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "name": format!("{cluster}-{}", spec.name),
                "namespace": self.settings.api.namespace,
                "labels": { CLUSTER_LABEL: cluster, INSTANCE_LABEL: spec.name },
            },
            "spec": { "restartPolicy": "Never", "containers": [container] },
        });

        let own_pod = self.own_pod.get_or_try_init(|| self.read_own_pod()).await?;
        let mut pod = self.settings.template.apply(self.defaults(own_pod), &required);
        if let Some(bytes) = self.settings.disk {
            claim_disk(&mut pod, bytes);
        }
        Ok(pod)
    }

    /// Marks a pod that has exited as evicted if an event says so. After a clean exit, its own status has no trace of an
    /// eviction (kubernetes/kubernetes#141483).
    async fn add_eviction(&self, pod: &Value, status: &mut InstanceStatus) {
        let Some(uid) = pod["metadata"]["uid"].as_str() else {
            return;
        };
        if status.is_evicted
            || !matches!(status.phase, InstancePhase::Stopped | InstancePhase::Failed)
        {
            return;
        }

        // The Role of earlier manifests doesn't allow this request, which only costs the reason.
        let path = format!("events?fieldSelector=reason%3DEvicted,involvedObject.uid%3D{uid}");
        let Ok(events) = self.namespace.call(Method::GET, &path, None, &[]).await else {
            return;
        };

        if let Some(message) = events.json["items"][0]["message"].as_str() {
            status.phase = InstancePhase::Failed;
            status.is_evicted = true;
            status.message = self.namespace.api.printable(&format!("Evicted: {}", message.trim()));
        }
    }

    fn status(&self, pod: &Value) -> InstanceStatus {
        let (phase, cause) = find_phase(&pod["status"]);
        let code = cause["exitCode"].as_i64().map(|code| format!("exit code {code}"));
        // The message of a container that has exited is the end of its log.
        let message = text(&cause["message"]).lines().last();
        let parts: Vec<&str> =
            [cause["reason"].as_str(), code.as_deref(), message].into_iter().flatten().collect();

        let labels = &pod["metadata"]["labels"];
        InstanceStatus {
            name: text(&labels[INSTANCE_LABEL]).to_owned(),
            phase,
            message: self.namespace.api.printable(&parts.join(": ")),
            template_hash: text(&labels[TEMPLATE_LABEL]).to_owned(),
            machine: text(&pod["spec"]["nodeName"]).to_owned(),
            is_evicted: pod["status"]["reason"] == "Evicted",
            is_deleted: pod["metadata"]["deletionGracePeriodSeconds"] == 0,
        }
    }
}

/// Returns the phase of a pod, and the object that has its reason. A sidecar keeps a pod running after the TaskManager's exit.
fn find_phase(status: &Value) -> (InstancePhase, &Value) {
    let containers = elements(&status["containerStatuses"]);
    let ours = containers.iter().find(|container| container["name"] == CONTAINER);
    let state = &ours.unwrap_or(&Value::Null)["state"];
    let start_error = elements(&status["initContainerStatuses"])
        .iter()
        .chain(ours)
        .map(|container| &container["state"]["waiting"])
        .find(|waiting| START_ERRORS.contains(&text(&waiting["reason"])));
    let exit = &state["terminated"];

    // An evicted TaskManager exits without an error.
    if status["reason"] == "Evicted" {
        (InstancePhase::Failed, status)
    } else if exit["exitCode"] == 0 {
        (InstancePhase::Stopped, exit)
    } else if exit.is_object() && status["reason"].is_null() {
        (InstancePhase::Failed, exit)
    } else if status["phase"] == "Failed" {
        (InstancePhase::Failed, status)
    } else if state["running"].is_object() {
        (InstancePhase::Running, &Value::Null)
    } else if let Some(error) = start_error {
        (InstancePhase::Failed, error)
    } else {
        let unscheduled = elements(&status["conditions"]).iter().find(|condition| {
            condition["type"] == "PodScheduled" && condition["status"] == "False"
        });
        (InstancePhase::Pending, unscheduled.unwrap_or(&state["waiting"]))
    }
}

/// Returns the security context of a TaskManager. OpenShift admits only ids like those that it has given the JobManager.
fn security_context(own_pod: &Value, jobmanager: &Value) -> Value {
    let contexts = [&jobmanager["securityContext"], &own_pod["spec"]["securityContext"]];
    let id = |name: &str| {
        contexts
            .iter()
            .find_map(|context| context[name].as_u64())
            .filter(|id| *id > 0)
            .unwrap_or(IMAGE_USER)
    };

    json!({
        "runAsNonRoot": true,
        "runAsUser": id("runAsUser"),
        "runAsGroup": id("runAsGroup"),
        "fsGroup": id("fsGroup"),
        "seccompProfile": { "type": "RuntimeDefault" },
    })
}

/// Lets a pod claim this much of its node's disk.
fn claim_disk(pod: &mut Value, bytes: u64) {
    let storage = json!({ "ephemeral-storage": format!("{}Mi", bytes >> 20) });
    let mut container =
        json!({ "name": CONTAINER, "resources": { "requests": storage, "limits": storage } });

    // Other kinds of volumes don't count, and have their own size.
    let is_on_node = |volume: &Value| volume["name"] == "state" && volume["emptyDir"].is_object();
    if elements(&pod["spec"]["volumes"]).iter().any(is_on_node) {
        let budget = bytes / 100 * STATE_DISK_PERCENT;
        container["env"] = json!([{ "name": STATE_DISK_VARIABLE, "value": budget.to_string() }]);
    }
    merge(pod, &json!({ "spec": { "containers": [container] } }));
}

/// Returns the fields of a pod that prefers all other nodes to these.
fn avoiding(nodes: &[String]) -> Value {
    let fields: Vec<Value> = nodes
        .iter()
        .map(|node| json!({ "key": "metadata.name", "operator": "NotIn", "values": [node] }))
        .collect();
    let preference = json!({ "weight": 100, "preference": { "matchFields": fields } });
    let affinity = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [preference] });
    json!({ "spec": { "affinity": { "nodeAffinity": affinity } } })
}

impl Orchestrator for Kubernetes {
    fn template_hash(&self) -> Call<'_, String> {
        Box::pin(async { Ok(short_hash(&self.pod(&InstanceSpec::default()).await?.to_string())) })
    }

    fn list_instances(&self) -> Call<'_, Vec<InstanceStatus>> {
        Box::pin(async {
            let path = format!("pods?labelSelector={CLUSTER_LABEL}%3D{}", self.settings.cluster_id);
            let listed = self.namespace.call(Method::GET, &path, None, &[]).await?.json;
            if listed["kind"] != "PodList" {
                return Err(self.namespace.api.invalid("a list of pods"));
            }

            let mut statuses = Vec::new();
            for pod in elements(&listed["items"]) {
                let mut status = self.status(pod);
                self.add_eviction(pod, &mut status).await;
                statuses.push(status);
            }
            Ok(statuses)
        })
    }

    fn create_instance<'a>(&'a self, spec: &'a InstanceSpec) -> Call<'a, ()> {
        Box::pin(async {
            let mut pod = self.pod(spec).await?;
            pod["metadata"]["labels"][TEMPLATE_LABEL] = self.template_hash().await?.into();

            // The StatefulSet may have been created again, with another `uid`.
            let own_pod = self.read_own_pod().await?;
            pod["metadata"]["ownerReferences"] =
                owners(&self.namespace, &self.settings.cluster_id, &own_pod).await?.into();

            if !spec.avoided_machines.is_empty() {
                merge(&mut pod, &avoiding(&spec.avoided_machines));
            }
            // By default, Kubernetes ignores misspelled fields.
            let path = "pods?fieldValidation=Strict";
            self.namespace.call(Method::POST, path, Some(&pod), &[409]).await.map(drop)
        })
    }

    fn delete_instance<'a>(&'a self, name: &'a str) -> Call<'a, ()> {
        Box::pin(async move {
            // With a grace period, the pod of a lost node would stay until the node returns.
            let path = format!("pods/{}-{name}?gracePeriodSeconds=0", self.settings.cluster_id);
            self.namespace.call(Method::DELETE, &path, None, &[404]).await.map(drop)
        })
    }
}
