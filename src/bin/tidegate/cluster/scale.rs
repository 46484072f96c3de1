//! `tidegate scale`: changes the number of TaskManagers.

use super::args::ScaleArgs;
use super::{Outcome, POLL_INTERVAL, failed};
use serde::Deserialize;
use std::fmt;
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::JobManagers;
use tidegate::actors::pause::pause;

/// Timeout for the change. After it, jobs may still keep TaskManagers from stopping.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct PoolSize {
    own: u32,
    others: u32,
}

#[derive(Deserialize)]
struct TaskManager {
    slots: u32,
}

/// The reason why a desired TaskManager is missing.
#[derive(Deserialize)]
pub(super) struct Problem {
    instance: String,
    reason: String,
    is_lasting: bool,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.instance.as_str() {
            "" => write!(f, "could not manage TaskManagers: {}", self.reason),
            name => write!(f, "{name}: {}", self.reason),
        }
    }
}

/// Returns the reasons why desired TaskManagers are missing. An older cluster names none.
pub(super) fn problems(managers: &JobManagers) -> Vec<Problem> {
    managers.get("/tidegate/v1/taskmanagers/problems").unwrap_or_default()
}

/// Changes the number of TaskManagers, and waits until that many report.
pub(crate) fn scale(arguments: &ScaleArgs) -> Outcome {
    let managers = arguments.cluster.managers()?;
    let path = "/tidegate/v1/taskmanagers";
    let size: PoolSize = managers.post(&format!("{path}/count"), &arguments.taskmanagers)?;
    let wanted = size.own + size.others;

    let began = Instant::now();
    loop {
        let found: Vec<TaskManager> = managers.get(path)?;
        let reporting = found.iter().filter(|taskmanager| taskmanager.slots > 0).count() as u32;
        if reporting == wanted {
            let slots: u32 = found.iter().map(|taskmanager| taskmanager.slots).sum();
            let kept = if wanted > arguments.taskmanagers {
                "; somebody has started these, so the cluster does not stop them"
            } else {
                ""
            };
            return Ok(format!("{wanted} TaskManagers, {slots} slots{kept}\n"));
        }

        let problems = problems(&managers);
        let problem = if reporting < wanted {
            problems.iter().max_by_key(|problem| problem.is_lasting)
        } else {
            None
        };
        if began.elapsed() > TIMEOUT || problem.is_some_and(|problem| problem.is_lasting) {
            let reason = match problem {
                Some(problem) => problem.to_string(),
                None if reporting < wanted => "`tidegate members` shows the progress".to_owned(),
                None => {
                    "the others wait for jobs that have no checkpoints, or no free slots elsewhere"
                        .to_owned()
                }
            };
            return Err(failed(format_args!(
                "{reporting} TaskManagers report instead of {wanted}, and the cluster keeps trying; {reason}"
            )));
        }

        pause(POLL_INTERVAL);
    }
}
