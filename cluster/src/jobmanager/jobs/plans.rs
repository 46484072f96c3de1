//! Gets the plan of a program. JobManagers run no user code, so a TaskManager runs the program for it.

use super::logs::{Logs, process_log};
use crate::jobmanager::http::Failure;
use crate::jobmanager::scheduler::{RunErrand, environment};
use std::time::Duration;
use tidegate_actors::cluster_client::{JobSpec, ProcessOrder};
use tidegate_actors::runner::random_id;
use tidegate_engine::graph::Plan;

/// The longest wait for a plan, including the copy of the program to the TaskManager.
const PLAN_TIMEOUT: Duration = Duration::from_secs(30);

/// The most characters of a program's output in an error message.
const MAX_QUOTED_CHARS: usize = 2_000;

/// Returns the plan of a job.
pub(crate) async fn plan_of(logs: &Logs, spec: &JobSpec) -> Result<Plan, Failure> {
    let mut arguments = spec.arguments.clone();
    arguments.push("--plan=json".to_owned());
    let key = format!("plan/{}", random_id());
    let errand = ProcessOrder {
        key: key.clone(),
        job: String::new(),
        artifact: spec.artifact.clone(),
        arguments,
        environment: environment(spec).collect(),
        folder: spec.folder.clone(),
    };
    let mut end = logs.scheduler.ask(RunErrand(errand)).await?.ok_or_else(|| {
        let reason = "could not get the plan of the program: no TaskManager runs; start one first";
        Failure::Invalid(reason.to_owned())
    })?;

    let _ = tokio::time::timeout(PLAN_TIMEOUT, end.wait_for(Option::is_some)).await;
    let ended = end.borrow().clone();
    let text = process_log(logs, &key).await;
    // This deletes the process, and its log.
    drop(end);

    let Some(ended) = ended else {
        let reason = format!(
            "could not get the plan of the program within {PLAN_TIMEOUT:?}; see the logs of the TaskManagers"
        );
        return Err(Failure::Invalid(reason));
    };

    // The log has other messages, too.
    let plan = text.match_indices('{').find_map(|(start, _)| {
        // The program may print more after its plan.
        serde_json::Deserializer::from_str(&text[start..]).into_iter::<Plan>().next()?.ok()
    });
    plan.ok_or_else(|| {
        // Programs print an invalid argument first, and then their usage. A program that could not start has printed nothing.
        let printed: String = text.trim().chars().take(MAX_QUOTED_CHARS).collect();
        let printed = if printed.is_empty() { ended.last_words } else { printed };
        let status = ended.status;
        Failure::Invalid(format!("the program printed no plan and ended with {status}:\n{printed}"))
    })
}
