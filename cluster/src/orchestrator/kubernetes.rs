//! Runs TaskManagers as bare pods, so that the leader chooses which one stops. They belong to the owner of the JobManagers' pods.

use super::kubernetes_api::{KubernetesApi, Namespace};
use super::pod::{CONTAINER, PodTemplate, merge};
use super::{
    Call, InstancePhase, InstanceSettings, InstanceSpec, InstanceStatus, Orchestrator,
    OrchestratorError, elements, short_hash, text,
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

const CLUSTER_LABEL: &str = "tidegate.io/cluster";
const INSTANCE_LABEL: &str = "tidegate.io/instance";
const TEMPLATE_LABEL: &str = "tidegate.io/template";

/// The folder for programs and logs in a pod.
const HOME: &str = "/var/lib/tidegate";

/// The folder of the Secret with certificate, token and configuration.
const SECURITY: &str = "/etc/tidegate/security";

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
        Ok(Kubernetes {
            settings,
            instance,
            namespace,
            own_pod: OnceCell::new(),
        })
    }

    /// Returns the pod of this JobManager; `null` if it has none.
    async fn own_pod(&self) -> Result<&Value, OrchestratorError> {
        let request = async || {
            let Some(name) = &self.settings.own_pod else {
                return Ok(Value::Null);
            };
            let path = format!("pods/{name}");
            let pod = self
                .namespace
                .call(Method::GET, &path, None, &[])
                .await?
                .json;
            let is_pod = pod["spec"].is_object();
            is_pod
                .then_some(pod)
                .ok_or_else(|| self.namespace.api.invalid("a pod"))
        };
        self.own_pod.get_or_try_init(request).await
    }

    /// Returns the fields of a pod that its template may change.
    fn defaults(&self, own_pod: &Value) -> Value {
        let containers = elements(&own_pod["spec"]["containers"]);
        let jobmanager = containers.iter().find(|one| one["name"] == "jobmanager");
        let jobmanager = jobmanager.or(containers.first()).unwrap_or(&Value::Null);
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
            "securityContext": { "readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            "volumeMounts": [
                { "name": "security", "mountPath": SECURITY, "readOnly": true },
                { "name": "home", "mountPath": HOME },
                { "name": "tmp", "mountPath": "/tmp" },
                { "name": "state", "mountPath": self.settings.state_folder },
            ],
        });
        let name = format!("{}-taskmanager", self.settings.cluster_id);
        json!({
            "metadata": { "labels": { "app": name, "app.kubernetes.io/name": "tidegate" } },
            "spec": {
                "containers": [container],
                "imagePullSecrets": elements(&own_pod["spec"]["imagePullSecrets"]),
                "terminationGracePeriodSeconds": 120,
                // The programs of users run here.
                "automountServiceAccountToken": false,
                "enableServiceLinks": false,
                "securityContext": {
                    "runAsNonRoot": true, "runAsUser": 10001, "runAsGroup": 10001, "fsGroup": 10001,
                    "seccompProfile": { "type": "RuntimeDefault" },
                },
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
        let mut arguments = self
            .instance
            .command(spec, &format!("{HOME}/{}", spec.name));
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
        let defaults = self.defaults(self.own_pod().await?);
        Ok(self.settings.template.apply(defaults, &required))
    }

    fn status(&self, pod: &Value) -> InstanceStatus {
        let (phase, cause) = find_phase(&pod["status"]);
        let code = cause["exitCode"]
            .as_i64()
            .map(|code| format!("exit code {code}"));
        // The message of a container that has exited is the end of its log.
        let message = text(&cause["message"]).lines().last();
        let parts = [cause["reason"].as_str(), code.as_deref(), message];
        let parts: Vec<&str> = parts.into_iter().flatten().collect();
        let labels = &pod["metadata"]["labels"];
        InstanceStatus {
            name: text(&labels[INSTANCE_LABEL]).to_owned(),
            phase,
            message: self.namespace.api.printable(&parts.join(": ")),
            template_hash: text(&labels[TEMPLATE_LABEL]).to_owned(),
            machine: text(&pod["spec"]["nodeName"]).to_owned(),
        }
    }
}

/// Returns the phase of a pod, and the object that has its reason. A sidecar keeps a pod running after the TaskManager's exit.
fn find_phase(status: &Value) -> (InstancePhase, &Value) {
    let containers = elements(&status["containerStatuses"]);
    let ours = containers.iter().find(|one| one["name"] == CONTAINER);
    let state = &ours.unwrap_or(&Value::Null)["state"];
    let all = elements(&status["initContainerStatuses"])
        .iter()
        .chain(ours);
    let mut waiting = all.map(|one| &one["state"]["waiting"]);
    let exit = &state["terminated"];
    if exit["exitCode"] == 0 {
        (InstancePhase::Stopped, exit)
    } else if exit.is_object() && status["reason"].is_null() {
        (InstancePhase::Failed, exit)
    } else if status["phase"] == "Failed" {
        (InstancePhase::Failed, status)
    } else if state["running"].is_object() {
        (InstancePhase::Running, &Value::Null)
    } else if let Some(error) = waiting.find(|one| START_ERRORS.contains(&text(&one["reason"]))) {
        (InstancePhase::Failed, error)
    } else {
        let mut conditions = elements(&status["conditions"]).iter();
        let unscheduled =
            conditions.find(|one| one["type"] == "PodScheduled" && one["status"] == "False");
        (
            InstancePhase::Pending,
            unscheduled.unwrap_or(&state["waiting"]),
        )
    }
}

/// Returns the owners of a pod, without the field `controller`: a StatefulSet would disown pods that it has not created.
fn owners_of(pod: &Value) -> Vec<Value> {
    let owners = elements(&pod["metadata"]["ownerReferences"]).iter();
    let owner = |owner: &Value| json!({ "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["name"], "uid": owner["uid"] });
    owners.map(owner).collect()
}

/// Returns the fields of a pod that prefers all other nodes to these.
fn avoiding(nodes: &[String]) -> Value {
    let other = |node| json!({ "key": "metadata.name", "operator": "NotIn", "values": [node] });
    let fields: Vec<Value> = nodes.iter().map(other).collect();
    let preference = json!({ "weight": 100, "preference": { "matchFields": fields } });
    json!({ "spec": { "affinity": { "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [preference] } } } })
}

impl Orchestrator for Kubernetes {
    fn template_hash(&self) -> Call<'_, String> {
        Box::pin(async {
            Ok(short_hash(
                &self.pod(&InstanceSpec::default()).await?.to_string(),
            ))
        })
    }

    fn list_instances(&self) -> Call<'_, Vec<InstanceStatus>> {
        Box::pin(async {
            let path = format!(
                "pods?labelSelector={CLUSTER_LABEL}%3D{}",
                self.settings.cluster_id
            );
            let listed = self
                .namespace
                .call(Method::GET, &path, None, &[])
                .await?
                .json;
            if listed["kind"] != "PodList" {
                return Err(self.namespace.api.invalid("a list of pods"));
            }
            Ok(elements(&listed["items"])
                .iter()
                .map(|pod| self.status(pod))
                .collect())
        })
    }

    fn create_instance<'a>(&'a self, spec: &'a InstanceSpec) -> Call<'a, ()> {
        Box::pin(async {
            let mut pod = self.pod(spec).await?;
            pod["metadata"]["labels"][TEMPLATE_LABEL] = self.template_hash().await?.into();
            pod["metadata"]["ownerReferences"] = owners_of(self.own_pod().await?).into();
            if !spec.avoided_machines.is_empty() {
                merge(&mut pod, &avoiding(&spec.avoided_machines));
            }
            // By default, Kubernetes ignores misspelled fields.
            let path = "pods?fieldValidation=Strict";
            self.namespace
                .call(Method::POST, path, Some(&pod), &[409])
                .await
                .map(drop)
        })
    }

    fn delete_instance<'a>(&'a self, name: &'a str) -> Call<'a, ()> {
        Box::pin(async move {
            // With a grace period, the pod of a lost node would stay until the node returns.
            let path = format!(
                "pods/{}-{name}?gracePeriodSeconds=0",
                self.settings.cluster_id
            );
            self.namespace
                .call(Method::DELETE, &path, None, &[404])
                .await
                .map(drop)
        })
    }
}
