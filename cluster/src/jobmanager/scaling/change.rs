//! Carries out a decision about a job: waits for the slots, and rescales the job.

use super::record;
use crate::actor::Mailbox;
use crate::jobmanager::http::Failure;
use crate::jobmanager::jobs::handovers::taskmanagers_of;
use crate::jobmanager::jobs::orders::find;
use crate::jobmanager::jobs::rescale::{Rescale, Rescaler, rescale_job};
use crate::jobmanager::pool::{GetProblems, Pool};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{Rescaled, ScalingAction, ScalingDecision};
use tidegate_actors::journal::shortened;
use tidegate_engine::clock::Clock;

/// The longest wait for new TaskManagers, which may have to wait for a machine.
const SLOTS_TIMEOUT: Duration = Duration::from_secs(5 * 60);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Rescales a job once `extra_slots` are free, and records a failure.
pub(super) async fn carry_out(
    rescaler: Arc<Rescaler>,
    pool: Mailbox<Pool>,
    job: String,
    decision: ScalingDecision,
    extra_slots: u32,
) {
    match rescale(&rescaler, &pool, &job, &decision, extra_slots).await {
        Ok(Rescaled::InPlace(reason)) => {
            tracing::info!(job, "autoscaler: the job restarts in place, because {reason}")
        }
        Ok(_) => {}
        Err(error) => {
            let (from, to) = (decision.from, decision.to);
            let failure = ScalingDecision {
                at: Clock::System.now().0,
                action: ScalingAction::Fail,
                from,
                to: from,
                load: None,
                text: shortened(format!("Could not go from {from} to {to} slots: {error}")),
            };
            record(&rescaler.cluster, Some(&job), failure).await;
        }
    }
}

async fn rescale(
    rescaler: &Rescaler,
    pool: &Mailbox<Pool>,
    job: &str,
    decision: &ScalingDecision,
    extra_slots: u32,
) -> Result<Rescaled, Failure> {
    let cluster = &rescaler.cluster;
    let began = Instant::now();
    let spec = find(cluster, job)?.1.spec;
    let free = loop {
        let record = find(cluster, job)?.1;
        // A user's change overrides this one.
        if record.spec != spec || record.handovers.current.is_some() || record.end.is_some() {
            return Ok(Rescaled::Unchanged);
        }

        let sessions = rescaler.orders.scheduler.sessions().await?;
        let taskmanagers = taskmanagers_of(cluster, &sessions, &record);
        let free: u32 = taskmanagers.iter().map(|taskmanager| taskmanager.free).sum();
        let is_rejected = pool.ask(GetProblems).await?.iter().any(|problem| problem.is_lasting);
        if free >= extra_slots || is_rejected || began.elapsed() > SLOTS_TIMEOUT {
            break free;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    // If slots are still missing, the job grows as far as the free ones allow.
    let to = decision.to.min(free + spec.slots);
    if to == decision.from {
        let problem = pool.ask(GetProblems).await?.pop().map(|problem| problem.reason);
        let reason = problem.unwrap_or_else(|| "no slot has become free within 5 min".to_owned());
        return Err(Failure::Late(reason));
    }

    rescale_job(rescaler, job, to, Rescale::by("autoscaler")).await
}
