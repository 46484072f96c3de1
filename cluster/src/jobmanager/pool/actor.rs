//! The actor that owns the orchestrator, and the reasons why TaskManagers are missing.

#[cfg(test)]
mod tests;

use super::PoolProblem;
use super::reconciler::Reconciler;
use crate::actor::{Mailbox, News, Round, Rounds, messages, start_rounds};
use crate::jobmanager::scheduler::Scheduler;
use crate::jobmanager::state::Cluster;
use crate::orchestrator::{Orchestrator, OrchestratorSettings};
use crate::registry::TaskManagerPool;
use actix::{ActorFutureExt, WrapFuture};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest time from a change of the cluster state to the next comparison.
const REACTION_TIME: Duration = Duration::from_millis(50);

/// The time between two comparisons while the cluster state stays the same.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

/// The actor that starts and stops TaskManagers while this JobManager leads.
pub(in crate::jobmanager) struct Pool {
    cluster: Arc<Cluster>,
    /// `None` without an orchestrator, and while a round has it.
    reconciler: Option<Reconciler>,
    /// The end of the latest comparison, and the desire that it began with.
    compared: Option<(Instant, Desire)>,
    problems: Vec<PoolProblem>,
}

/// The part of the cluster state on which a comparison depends.
#[derive(PartialEq)]
struct Desire {
    leads: bool,
    pool: TaskManagerPool,
    lacks_slots: bool,
}

/// Asks for the reasons why desired TaskManagers are missing.
pub(in crate::jobmanager) struct GetProblems;

messages!(Pool {
    GetProblems => problems -> Vec<PoolProblem>,
});

impl Pool {
    pub fn new(
        cluster: Arc<Cluster>,
        scheduler: Mailbox<Scheduler>,
        orchestrator: Option<(OrchestratorSettings, Box<dyn Orchestrator>)>,
    ) -> Self {
        let reconciler = orchestrator.map(|one| Reconciler::new(cluster.clone(), scheduler, one));
        Pool { cluster, reconciler, compared: None, problems: Vec::new() }
    }

    fn problems(&mut self, _: GetProblems) -> Vec<PoolProblem> {
        let mut problems = self.problems.clone();
        self.cluster
            .replica
            .read(|state| problems.retain(|problem| !state.pool.is_leaving(&problem.instance)));
        problems
    }

    /// Replaces the problems, and logs new ones.
    fn set_problems(&mut self, problems: Vec<PoolProblem>) {
        let new = problems.iter().filter(|problem| !self.problems.contains(problem));
        for PoolProblem { instance, reason, is_lasting } in new {
            match (instance.as_str(), is_lasting) {
                ("", _) => tracing::warn!("could not manage TaskManagers, retrying: {reason}"),
                (_, true) => tracing::warn!("TaskManager {instance}: {reason}"),
                (_, false) => tracing::info!("TaskManager {instance}: {reason}"),
            }
        }
        self.problems = problems;
    }
}

start_rounds!(Pool);

impl Rounds for Pool {
    fn news(&self) -> News {
        self.cluster.replica.news(REACTION_TIME)
    }

    fn round(&mut self) -> Round<Self> {
        let leads = self.cluster.replica.leadership().leads;
        let desire = self.cluster.replica.read(|state| Desire {
            leads,
            pool: state.pool.clone(),
            lacks_slots: state.lacks_slots(),
        });

        // Most changes of the cluster state are checkpoints, which must not each cause a request to the platform.
        if let Some((at, known)) = &self.compared
            && *known == desire
            && at.elapsed() < LIST_INTERVAL
        {
            return Self::pause(Some(LIST_INTERVAL.saturating_sub(at.elapsed())));
        }
        let Some(mut reconciler) = self.reconciler.take() else {
            return Self::pause(None);
        };

        let comparison = async move { (reconciler.reconcile().await, reconciler) };
        Box::pin(comparison.into_actor(self).map(|(problems, reconciler), pool, _| {
            pool.set_problems(problems);
            pool.reconciler = Some(reconciler);
            pool.compared = Some((Instant::now(), desire));
            Some(LIST_INTERVAL)
        }))
    }
}
