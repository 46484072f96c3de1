//! The owner of the pods of TaskManagers.
//!
//! `kubectl drain` refuses pods without a controller, and a StatefulSet disowns those that it has not created. So an empty
//! ConfigMap links them: it controls the pods, and is deleted with the StatefulSet.

use super::kubernetes_api::Namespace;
use super::{OrchestratorError, elements};
use reqwest::Method;
use serde_json::{Value, json};

/// Returns the owners of a new pod. `jobmanager` is the pod of this process, or `null`.
pub(super) async fn owners(
    namespace: &Namespace,
    cluster_id: &str,
    jobmanager: &Value,
) -> Result<Vec<Value>, OrchestratorError> {
    let without_control = |owner: &Value| {
        json!({
            "apiVersion": owner["apiVersion"],
            "kind": owner["kind"],
            "name": owner["name"],
            "uid": owner["uid"],
        })
    };
    let of_jobmanager: Vec<Value> =
        elements(&jobmanager["metadata"]["ownerReferences"]).iter().map(without_control).collect();

    let name = format!("{cluster_id}-taskmanager-owner");
    match write_config_map(namespace, &name, &of_jobmanager).await {
        Ok(uid) => Ok(vec![json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "name": name,
            "uid": uid,
            "controller": true,
        })]),
        // The Role of earlier manifests allows only pods.
        Err(OrchestratorError::Rejected(reason)) => {
            tracing::warn!(
                "could not write the ConfigMap {name}, so `kubectl drain` needs --force for the new TaskManager: {reason}; let the JobManagers create and update it"
            );
            Ok(of_jobmanager)
        }
        Err(error) => Err(error),
    }
}

/// Creates or updates the ConfigMap, and returns its `uid`.
async fn write_config_map(
    namespace: &Namespace,
    name: &str,
    owners: &[Value],
) -> Result<Value, OrchestratorError> {
    let map = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name, "ownerReferences": owners },
    });

    let mut written =
        namespace.call(Method::PUT, &format!("configmaps/{name}"), Some(&map), &[404]).await?;
    if written.status == 404 {
        written = namespace.call(Method::POST, "configmaps", Some(&map), &[409]).await?;
    }

    match &written.json["metadata"]["uid"] {
        Value::Null => Err(namespace.api.invalid("a ConfigMap")),
        uid => Ok(uid.clone()),
    }
}
