//! Gets the plan of a program. JobManagers run no user code, so a TaskManager runs the program for it.

use super::logs::process_log;
use crate::jobmanager::http::failure::Failure;
use crate::jobmanager::scheduler::environment;
use crate::jobmanager::state::manager::JobManager;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{JobSpec, ProcessOrder};
use tidegate_actors::runner::random_id;
use tidegate_engine::graph::Plan;

/// The longest wait for a plan, including the copy of the program to the TaskManager.
const PLAN_TIMEOUT: Duration = Duration::from_secs(30);

/// The time between two checks for the end of the process.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The most characters of a program's output in an error message.
const MAX_QUOTED_CHARS: usize = 2_000;

/// Returns the plan of a job.
pub(crate) async fn plan_of(manager: &JobManager, spec: &JobSpec) -> Result<Plan, Failure> {
    let taskmanager = manager.sessions.alive().keys().min().cloned().ok_or_else(|| {
        let reason = "could not get the plan of the program: no TaskManager runs; start one first";
        Failure::Invalid(reason.to_owned())
    })?;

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
    manager.sessions.add_errand(&taskmanager, errand);

    let began = Instant::now();
    let ended = loop {
        match manager.sessions.end_of(&key) {
            Some(end) => break Some(end),
            None if began.elapsed() > PLAN_TIMEOUT => break None,
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    let text = process_log(manager, &key).await;
    manager.sessions.remove_errand(&key);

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
