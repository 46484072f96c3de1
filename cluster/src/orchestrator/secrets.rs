//! Reads and writes the Kubernetes Secrets that hold the certificates of a cluster.

use super::kubernetes_api::{KubernetesApi, Namespace};
use super::{OrchestratorError, block_on, text};
use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The content of a Secret: texts by the names of their files.
pub type Secret = BTreeMap<String, String>;

/// The Secrets of a namespace.
pub struct Secrets(Namespace);

impl Secrets {
    /// Creates a client. Sends no request yet.
    pub fn open(server: KubernetesApi) -> Result<Self, OrchestratorError> {
        Namespace::open(server).map(Secrets)
    }

    /// Lets `change` add or replace files of a Secret, which is created if it is missing. Returns the new content.
    ///
    /// Fails if another process writes the Secret at the same time, so a cluster never has two CAs.
    pub fn update(
        &self,
        name: &str,
        change: impl FnOnce(&mut Secret) -> Result<(), String>,
    ) -> Result<Secret, String> {
        let failed = |error| format!("could not update the Secret {name}: {error}");
        let path = format!("secrets/{name}");
        let found = block_on(self.0.call(Method::GET, &path, None, &[404])).map_err(failed)?;
        let (method, path, mut object) = match found.status {
            404 => (
                Method::POST,
                "secrets",
                json!({
                    "metadata": { "name": name, "labels": { "app.kubernetes.io/name": "tidegate" } },
                }),
            ),
            _ if found.json.is_object() => (Method::PUT, path.as_str(), found.json),
            _ => return Err(failed(self.0.api.invalid("a Secret"))),
        };

        let before = decode(&object["data"]);
        let mut content = before.clone();
        change(&mut content)?;
        if content != before {
            object["stringData"] = json!(content);
            block_on(self.0.call(method, path, Some(&object), &[])).map_err(failed)?;
        }
        Ok(content)
    }
}

/// Returns the files that contain text.
fn decode(data: &Value) -> Secret {
    data.as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, content)| {
            let bytes = BASE64_STANDARD.decode(text(content)).ok()?;
            Some((name.clone(), String::from_utf8(bytes).ok()?))
        })
        .collect()
}
