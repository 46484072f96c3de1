//! `tidegate history` and `tidegate savepoints`: what was done to a job, and the savepoints that it has left.

use super::args::JobArgs;
use super::{Outcome, failed};
use crate::table::Table;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tidegate::actors::cluster_client::CallError;
use tidegate::engine::time::Timestamp;

#[derive(Deserialize)]
struct Entry {
    at: i64,
    kind: String,
    by: String,
    detail: String,
    status: String,
    result: String,
}

#[derive(Deserialize)]
struct Savepoint {
    location: String,
    at: Option<i64>,
    bytes: Option<u64>,
}

/// Lists the history of a job.
pub(crate) fn history(arguments: &JobArgs) -> Outcome {
    show(arguments, "changes", |entries: Vec<Entry>| {
        let mut table = Table::new(&["at", "change", "by", "status", "note"]);
        for Entry { at, kind, by, detail, status, result } in entries {
            let parts = [detail.as_str(), result.lines().next().unwrap_or_default()];
            let note: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
            table.row([Timestamp(at).to_string(), kind, by, status, note.join(": ")]);
        }
        table.render()
    })
}

/// Lists the savepoints of a job.
pub(crate) fn savepoints(arguments: &JobArgs) -> Outcome {
    show(arguments, "savepoints", |savepoints: Vec<Savepoint>| {
        let mut table = Table::new(&["at", ">bytes", "location"]);
        for Savepoint { location, at, bytes } in savepoints {
            let at = at.map(|at| Timestamp(at).to_string());
            let bytes = bytes.map(|bytes| bytes.to_string());
            table.row([at.unwrap_or_default(), bytes.unwrap_or_default(), location]);
        }
        if table.is_empty() { "the job has no savepoint\n".to_owned() } else { table.render() }
    })
}

/// Requests a list of a job, and returns it as JSON or as the text of `render`.
fn show<T: DeserializeOwned>(
    arguments: &JobArgs,
    list: &str,
    render: impl FnOnce(T) -> String,
) -> Outcome {
    let managers = arguments.cluster.managers()?;
    let found: serde_json::Value =
        match managers.get(&format!("/tidegate/v1/jobs/{}/{list}", arguments.job)) {
            Err(CallError::Refused { status: 404, text }) if text.contains("Not found: GET") => {
                return Err(failed(format_args!(
                    "could not list the {list}: the cluster is from before version 0.2; upgrade it"
                )));
            }
            found => found?,
        };
    if arguments.json {
        return Ok(format!("{found}\n"));
    }

    serde_json::from_value(found).map(render).map_err(|error| {
        failed(format_args!(
            "could not read the answer: {error}; use the cluster's version of `tidegate`"
        ))
    })
}
