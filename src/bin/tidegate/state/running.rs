//! Asks a running job about its state.

use super::saved::choose;
use crate::checkpoint::pretty;
use crate::cluster::ClusterArgs;
use crate::table::Table;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::json;
use tidegate::actors::cluster_client::CallError;
use tidegate::actors::http::{StateDescription, StateEntries};
use tidegate::{Error, Result, eprintln};

pub(super) fn list(cluster: &ClusterArgs, job: &str, as_json: bool) -> Result<String> {
    let states: Vec<StateDescription> = request(cluster, job, "")?;
    if as_json {
        return Ok(pretty(&json!(states)));
    }

    let mut table = Table::new(&["operator", "state", "key", "value"]);
    for StateDescription { operator, state, key, value, .. } in states {
        table.row([operator, state, key.unwrap_or_default(), value]);
    }
    Ok(table.render())
}

pub(super) fn get(cluster: &ClusterArgs, job: &str, path: &str, key: &str) -> Result<String> {
    // Both names may contain slashes, so only the list can tell where the first one ends.
    let states: Vec<StateDescription> = request(cluster, job, "")?;
    let chosen = choose(states, path, |known| format!("{}/{}", known.operator, known.state))?;

    let [operator, state, key] = [&chosen.operator, &chosen.state, key]
        .map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
    let found: StateEntries = request(cluster, job, &format!("/{operator}/{state}?key={key}"))?;
    if found.more {
        eprintln!("warning: the key has more entries; read them from a savepoint");
    }
    Ok(found.entries.iter().map(|entry| format!("{entry}\n")).collect())
}

fn request<T: DeserializeOwned>(cluster: &ClusterArgs, job: &str, path: &str) -> Result<T> {
    let answer = cluster
        .managers()
        .and_then(|client| client.get(&format!("/tidegate/v1/jobs/{job}/state{path}")));

    answer.map_err(|error| {
        let reason = match error {
            // The client retries each 503, and then assumes that it came from a JobManager.
            CallError::NoLeader { .. } => {
                "it is restarting or waits for room, or its cluster has no leader; try again"
                    .to_owned()
            }
            error => error.to_string(),
        };
        Error::user(format_args!("could not read the state of job {job}: {reason}"))
    })
}
