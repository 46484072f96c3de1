//! The leader's loop that asks the autoscaler, records its decisions and carries them out.

mod change;
mod status;
mod view;

pub(super) use status::ROUTES;

use super::state::manager::JobManager;
use crate::autoscaler::{PoolChange, Trends, decide_scaling};
use crate::registry::{ClusterState, Command};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::ScalingDecision;
use tidegate_engine::clock::Clock;
use tokio::task::JoinHandle;
use view::Observer;

/// The time between two checks whether a job has begun to wait for slots.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A rescale that the autoscaler has started. Dropping it stops the wait for slots.
struct Change {
    /// The slots that the job needs until its next run is in the cluster state, present ones included.
    slots: u32,
    task: JoinHandle<()>,
}

impl Drop for Change {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state of one term as the leader.
struct Lead {
    term: u64,
    since: Instant,
    /// The time of the latest check, and `true` if a job waited for slots then.
    checked: Option<(Instant, bool)>,
    observer: Observer,
    trends: Trends,
    changes: HashMap<String, Change>,
}

/// Sizes jobs and TaskManagers while this JobManager leads.
pub(super) async fn run(manager: Arc<JobManager>) {
    let mut lead = None::<Lead>;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let leadership = manager.replica.leadership();
        lead.take_if(|lead| !leadership.leads || lead.term != leadership.term);
        if !leadership.leads || !manager.replica.read(ClusterState::knows_handovers) {
            continue;
        }

        let lead = lead.get_or_insert_with(|| Lead::new(leadership.term));
        let lacks_slots = manager.replica.read(ClusterState::lacks_slots);
        let interval = manager.settings.autoscaler.check_interval();
        let is_due =
            |(at, lacked): (Instant, bool)| at.elapsed() >= interval || lacks_slots && !lacked;
        // Until all TaskManagers have reported, their slots seem to be missing.
        if lead.since.elapsed() > manager.sessions.timeout() && lead.checked.is_none_or(is_due) {
            lead.checked = Some((Instant::now(), lacks_slots));
            lead.check(&manager).await;
        }
    }
}

impl Lead {
    fn new(term: u64) -> Self {
        Lead {
            term,
            since: Instant::now(),
            checked: None,
            observer: Observer::default(),
            trends: Trends::default(),
            changes: HashMap::new(),
        }
    }

    async fn check(&mut self, manager: &Arc<JobManager>) {
        self.changes.retain(|_, change| !change.task.is_finished());
        let is_new = self.since.elapsed() < manager.settings.autoscaler.stabilization;
        let last_instance = manager.replica.read(|state| state.pool.last_instance);
        let view = self.observer.observe(manager, &self.changes, is_new);

        let plan = decide_scaling(Clock::System.now().0, &view, &mut self.trends);
        let ids = view.jobs.iter().map(|job| job.id.clone());
        *manager.verdicts.lock() = ids.zip(plan.verdicts.clone()).collect();

        if let Some(change) = plan.pool {
            resize_pool(manager, last_instance, change).await;
        }
        for (job, verdict) in view.jobs.into_iter().zip(plan.verdicts) {
            let Some(decision) = verdict.decision else {
                continue;
            };
            if record(manager, Some(&job.id), decision.clone()).await && decision.action.is_change()
            {
                let work = change::carry_out(
                    manager.clone(),
                    job.id.clone(),
                    decision,
                    verdict.extra_slots,
                );
                let slots = job.slots + verdict.extra_slots;
                let task = actix_rt::spawn(work);
                self.changes.insert(job.id, Change { slots, task });
            }
        }
    }
}

/// Adds or drains TaskManagers. If the cluster state rejects that, the next check sees the reason.
async fn resize_pool(
    manager: &JobManager,
    last_instance: u64,
    PoolChange { add, drain, decision }: PoolChange,
) {
    let resize = Command::Resize { last_instance, add, drain, at: decision.at };
    if !decision.action.is_change() || manager.change(resize).await.is_ok() {
        record(manager, None, decision).await;
    }
}

/// Records and logs a decision. Returns `false` if the cluster state has not accepted it.
async fn record(manager: &JobManager, job: Option<&str>, decision: ScalingDecision) -> bool {
    let text = decision.text.clone();
    let command = Command::Decide { job: job.map(str::to_owned), decision: Box::new(decision) };
    let recorded = manager.change(command).await;

    match &recorded {
        Ok(()) => tracing::info!(job, "autoscaler: {text}"),
        Err(error) => tracing::warn!(job, "could not record a decision of the autoscaler: {error}"),
    }
    recorded.is_ok()
}
