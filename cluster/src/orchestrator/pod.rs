//! The user's template for the pods of TaskManagers. It stays JSON, so it can have any field of any version of Kubernetes.

use super::elements;
use serde_json::{Value, json};
use std::fmt;

/// The name of the container that runs the TaskManager.
pub(super) const CONTAINER: &str = "taskmanager";

/// Shorter values of variables, such as `true`, are ordinary words in messages.
const MIN_SECRET_BYTES: usize = 6;

/// A pod into which the container of a TaskManager is merged.
#[derive(Clone)]
pub struct PodTemplate(Value);

impl Default for PodTemplate {
    fn default() -> Self {
        PodTemplate(json!({}))
    }
}

impl fmt::Debug for PodTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Its variables may have passwords.
        f.write_str("PodTemplate")
    }
}

impl PodTemplate {
    /// Checks a pod. The error says what to change.
    pub fn new(pod: Value) -> Result<Self, String> {
        let spec = &pod["spec"];
        let containers = &spec["containers"];
        let is_pod = pod["kind"] == "Pod"
            && (spec.is_null() || spec.is_object())
            && (containers.is_null() || containers.is_array());
        if !is_pod {
            return Err("expected `kind: Pod`, with a list in spec.containers".to_owned());
        }

        if !spec["restartPolicy"].is_null() {
            return Err("remove restartPolicy: the cluster replaces TaskManagers itself".to_owned());
        }
        let ours = elements(containers).iter().filter(|container| container["name"] == CONTAINER);
        if ours.count() > 1 {
            return Err(format!("expected at most one container with the name '{CONTAINER}'"));
        }
        Ok(PodTemplate(pod))
    }

    /// Returns a pod in which this template overrides `defaults`, and `required` overrides both.
    pub(super) fn apply(&self, mut defaults: Value, required: &Value) -> Value {
        merge(&mut defaults, &self.0);
        merge(&mut defaults, required);
        defaults
    }

    /// Returns the values of all environment variables.
    pub(super) fn secrets(&self) -> Vec<String> {
        ["containers", "initContainers"]
            .into_iter()
            .flat_map(|list| elements(&self.0["spec"][list]))
            .flat_map(|container| elements(&container["env"]))
            .filter_map(|variable| variable["value"].as_str())
            .filter(|value| value.len() >= MIN_SECRET_BYTES)
            .map(str::to_owned)
            .collect()
    }
}

/// Adds the fields of `patch`, and removes those that are `null` there. Lists of objects are joined.
pub(super) fn merge(into: &mut Value, patch: &Value) {
    match (into, patch) {
        (Value::Object(into), Value::Object(patch)) => {
            for (name, value) in patch {
                if value.is_null() {
                    into.remove(name);
                } else {
                    merge(into.entry(name).or_insert(Value::Null), value);
                }
            }
        }
        (Value::Array(into), Value::Array(patch)) if patch.iter().all(Value::is_object) => {
            for element in patch {
                // A volume may be mounted several times.
                let key = if element["mountPath"].is_null() { "name" } else { "mountPath" };
                let is_same =
                    |known: &&mut Value| !element[key].is_null() && known[key] == element[key];
                match into.iter_mut().find(is_same) {
                    Some(known) if element["name"] == CONTAINER => merge(known, element),
                    // A volume or a variable has only one source.
                    Some(known) => *known = element.clone(),
                    None => into.push(element.clone()),
                }
            }
        }
        (into, patch) => *into = patch.clone(),
    }
}
