//! The actor that asks the autoscaler's rules, records their decisions and carries them out.

mod change;
mod status;
#[cfg(test)]
mod tests;
mod view;

pub(super) use status::ROUTES;

use super::jobs::rescale::Rescaler;
use super::pool::Pool;
use super::state::{Cluster, Sessions};
use crate::actor::{Mailbox, News, Round, Rounds, messages, start_rounds};
use crate::autoscaler::{PoolChange, Trends, Verdict, decide_scaling};
use crate::registry::{ClusterState, Command};
use actix::{ActorFutureExt, WrapFuture};
use change::carry_out;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::ScalingDecision;
use tidegate_engine::clock::Clock;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use view::Observer;

/// The shortest time between two checks, and the longest until one follows when a job has begun to wait for slots.
const REACTION_TIME: Duration = Duration::from_millis(200);

/// The actor that sizes jobs and TaskManagers while this JobManager leads.
pub(super) struct Autoscaler {
    rescaler: Arc<Rescaler>,
    pool: Mailbox<Pool>,
    lead: Option<Lead>,
    /// The result of the latest check of each job.
    verdicts: HashMap<String, Verdict>,
}

pub(super) struct GetVerdicts;

messages!(Autoscaler {
    GetVerdicts => verdicts -> HashMap<String, Verdict>,
});

/// A rescale that the autoscaler has started. Dropping it stops the wait for slots.
struct Change {
    /// The slots that the job needs until its next run is in the cluster state, present ones included.
    slots: u32,
    task: JoinHandle<()>,
}

/// The rescales in progress, by job.
type Changes = HashMap<String, Change>;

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
    changes: Changes,
}

impl Autoscaler {
    pub fn new(rescaler: Arc<Rescaler>, pool: Mailbox<Pool>) -> Self {
        Autoscaler { rescaler, pool, lead: None, verdicts: HashMap::new() }
    }

    fn verdicts(&mut self, _: GetVerdicts) -> HashMap<String, Verdict> {
        self.verdicts.clone()
    }

    /// Checks all jobs. Returns the work that records the decisions, and starts the rescales.
    fn check(
        &mut self,
        lead: &mut Lead,
        sessions: &Sessions,
    ) -> impl Future<Output = Changes> + use<> {
        let (rescaler, pool) = (self.rescaler.clone(), self.pool.clone());
        let cluster = &rescaler.cluster;
        lead.changes.retain(|_, change| !change.task.is_finished());
        let is_new = lead.since.elapsed() < cluster.settings.autoscaler.stabilization;
        let last_instance = cluster.replica.read(|state| state.pool.last_instance);
        let view = lead.observer.observe(cluster, sessions, &lead.changes, is_new);

        let plan = decide_scaling(Clock::System.now().0, &view, &mut lead.trends);
        let ids = view.jobs.iter().map(|job| job.id.clone());
        self.verdicts = ids.zip(plan.verdicts.clone()).collect();

        async move {
            if let Some(change) = plan.pool {
                resize_pool(&rescaler.cluster, last_instance, change).await;
            }

            let mut changes = Changes::new();
            for (job, verdict) in view.jobs.into_iter().zip(plan.verdicts) {
                let Verdict { decision: Some(decision), extra_slots, .. } = verdict else {
                    continue;
                };
                let is_recorded = record(&rescaler.cluster, Some(&job.id), decision.clone()).await;
                if is_recorded && decision.action.is_change() {
                    let id = job.id.clone();
                    let work = carry_out(rescaler.clone(), pool.clone(), id, decision, extra_slots);
                    let slots = job.slots + extra_slots;
                    changes.insert(job.id, Change { slots, task: actix_rt::spawn(work) });
                }
            }
            changes
        }
    }
}

start_rounds!(Autoscaler);

impl Rounds for Autoscaler {
    fn news(&self) -> News {
        self.rescaler.cluster.replica.news(REACTION_TIME)
    }

    fn round(&mut self) -> Round<Self> {
        let cluster = &self.rescaler.cluster;
        let leadership = cluster.replica.leadership();
        self.lead.take_if(|lead| !leadership.leads || lead.term != leadership.term);
        if !leadership.leads || !cluster.replica.read(ClusterState::knows_handovers) {
            return Self::pause(None);
        }

        let mut lead = self.lead.take().unwrap_or_else(|| Lead::new(leadership.term));
        if let Some(wait) = lead.begin_check(cluster) {
            self.lead = Some(lead);
            return Self::pause(Some(wait));
        }

        let scheduler = self.rescaler.orders.scheduler.clone();
        let sessions = async move { scheduler.sessions().await }.into_actor(self);
        let checked = sessions.then(|sessions, autoscaler, _| {
            let work = sessions.map(|sessions| autoscaler.check(&mut lead, &sessions));
            let work = async move {
                if let Ok(work) = work {
                    lead.changes.extend(work.await);
                }
                lead
            };
            work.into_actor(autoscaler)
        });
        Box::pin(checked.map(|lead, autoscaler, _| {
            autoscaler.lead = Some(lead);
            Some(REACTION_TIME)
        }))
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

    /// Notes that a check begins now. If none is due, returns the time until the next one instead.
    fn begin_check(&mut self, cluster: &Cluster) -> Option<Duration> {
        let lacks_slots = cluster.replica.read(ClusterState::lacks_slots);
        let due = match self.checked {
            // Until all TaskManagers have reported, their slots seem to be missing.
            None => self.since + cluster.settings.taskmanager_timeout,
            Some((at, false)) if lacks_slots => at,
            Some((at, _)) => at + cluster.settings.autoscaler.check_interval(),
        };

        let now = Instant::now();
        if now < due {
            return Some(due - now);
        }
        self.checked = Some((now, lacks_slots));
        None
    }
}

/// Adds or drains TaskManagers. If the cluster state rejects that, the next check sees the reason.
async fn resize_pool(
    cluster: &Cluster,
    last_instance: u64,
    PoolChange { add, drain, decision }: PoolChange,
) {
    let resize = Command::Resize { last_instance, add, drain, at: decision.at };
    if !decision.action.is_change() || cluster.change(resize).await.is_ok() {
        record(cluster, None, decision).await;
    }
}

/// Records and logs a decision. Returns `false` if the cluster state has not accepted it.
async fn record(cluster: &Cluster, job: Option<&str>, decision: ScalingDecision) -> bool {
    let text = decision.text.clone();
    let command = Command::Decide { job: job.map(str::to_owned), decision: Box::new(decision) };
    let recorded = cluster.change(command).await;

    match &recorded {
        Ok(()) => tracing::info!(job, "autoscaler: {text}"),
        Err(error) => tracing::warn!(job, "could not record a decision of the autoscaler: {error}"),
    }
    recorded.is_ok()
}
