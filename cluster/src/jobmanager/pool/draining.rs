//! Moves jobs off TaskManagers that are about to stop. A job never stops in order to move: it waits for room elsewhere.

use crate::actor::{News, Round, Rounds, start_rounds};
use crate::jobmanager::jobs::rescale::{Rescaler, restart_elsewhere};
use crate::jobmanager::scheduler::runs_on;
use crate::jobmanager::state::{Cluster, Sessions};
use crate::jobmanager::taskmanagers::taskmanager_statuses;
use actix::{ActorFutureExt, AsyncContext, Context, WrapFuture};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::journal::JobStatus;

/// The time between two searches for jobs that can move.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The actor that restarts jobs on other TaskManagers, from a fresh checkpoint, while this JobManager leads.
pub(in crate::jobmanager) struct Drainer {
    rescaler: Arc<Rescaler>,
    /// The jobs that are moving.
    moves: HashSet<String>,
}

impl Drainer {
    pub fn new(rescaler: Arc<Rescaler>) -> Self {
        Drainer { rescaler, moves: HashSet::new() }
    }

    fn start_move(&mut self, job: String, context: &mut Context<Self>) {
        if !self.moves.insert(job.clone()) {
            return;
        }

        tracing::info!(job, "moving the job off a TaskManager that stops");
        let rescaler = self.rescaler.clone();
        let moved = async move { (restart_elsewhere(&rescaler, &job).await, job) };
        context.spawn(moved.into_actor(self).map(|(moved, job), drainer, _| {
            drainer.moves.remove(&job);
            if let Err(error) = moved {
                tracing::warn!(job, "could not move the job: {error}");
            }
        }));
    }
}

start_rounds!(Drainer);

impl Rounds for Drainer {
    fn news(&self) -> News {
        self.rescaler.cluster.replica.news(CHECK_INTERVAL)
    }

    fn round(&mut self) -> Round<Self> {
        let replica = &self.rescaler.cluster.replica;
        let drains = replica.read(|state| state.pool.kept().count() < state.pool.instances.len());
        if !drains || !replica.leadership().leads {
            return Self::pause(None);
        }

        let scheduler = self.rescaler.orders.scheduler.clone();
        let sessions = async move { scheduler.sessions().await }.into_actor(self);
        Box::pin(sessions.map(|sessions, drainer, context| {
            let jobs = sessions.map(|all| find_movable_jobs(&drainer.rescaler.cluster, &all));
            for job in jobs.unwrap_or_default() {
                drainer.start_move(job, context);
            }
            Some(CHECK_INTERVAL)
        }))
    }
}

/// Returns jobs on draining TaskManagers that fit on the others together.
fn find_movable_jobs(cluster: &Cluster, sessions: &Sessions) -> Vec<String> {
    let pool = cluster.replica.read(|state| state.pool.clone());
    let (draining, others): (Vec<_>, Vec<_>) = taskmanager_statuses(cluster, sessions)
        .into_iter()
        .partition(|taskmanager| pool.is_leaving(&taskmanager.instance));
    let mut free: u32 = others.iter().map(|taskmanager| taskmanager.free).sum();

    let mut movable = Vec::new();
    cluster.replica.read(|state| {
        for (id, job) in &state.jobs {
            let is_affected = draining.iter().any(|taskmanager| runs_on(job, &taskmanager.id));
            let stays = job
                .workers
                .iter()
                .filter(|site| others.iter().any(|taskmanager| taskmanager.id == site.taskmanager));
            let needed = job.spec.slots.saturating_sub(stays.map(|site| site.slots).sum());
            if is_affected && job.spec.checkpoints && needed <= free {
                free -= needed;
                if !job.is_replaced && job.status == JobStatus::Running {
                    movable.push(id.clone());
                }
            }
        }
    });
    movable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::tests::with_clock;
    use crate::jobmanager::scheduler::MasterHeartbeat;
    use crate::jobmanager::tests::{JobManager, Setup, TIMEOUT, heartbeat};
    use crate::registry::Command;
    use tidegate_actors::cluster_client::{OrderAction, OrderAnswer};
    use tokio::time::Instant;

    /// Records that the job runs, and that its master has carried out all orders.
    async fn report_success(leader: &JobManager) {
        let orders = leader.job().orders.into_iter();
        let report = Command::Report {
            job: "a".to_owned(),
            run: 1,
            status: JobStatus::Running,
            attempt: 1,
            checkpoints: true,
            address: None,
            call: None,
            answers: orders
                .map(|asked| OrderAnswer {
                    id: asked.order.id,
                    result: Ok("1".to_owned()),
                    bytes: None,
                })
                .collect(),
            restart: None,
            at: 1,
        };
        leader.parts.cluster.change(report).await.unwrap();
    }

    /// Moves the clock, while these TaskManagers and the job's master go on reporting.
    async fn run(leader: &JobManager, taskmanagers: &[&str]) {
        for _ in 0..4 {
            let heartbeat = heartbeat(Instant::now());
            let heard = MasterHeartbeat { job: "a".to_owned(), run: 1, heartbeat, pace: None };
            leader.parts.scheduler.tell(heard).unwrap();
            leader.pass(TIMEOUT / 2, taskmanagers).await;
        }
    }

    #[test]
    fn a_job_leaves_a_draining_taskmanager_when_another_has_room_and_after_one_checkpoint() {
        with_clock(async {
            let leader = Setup::new().lead().await;
            let resize = async |last_instance, add, drain| {
                let resize = Command::Resize { last_instance, add, drain, at: 1 };
                leader.parts.cluster.change(resize).await.unwrap();
            };
            let orders =
                || Vec::from_iter(leader.job().orders.into_iter().map(|one| one.order.action));

            resize(0, 2, Vec::new()).await;
            leader.submit().await;
            run(&leader, &["tm-1"]).await;
            report_success(&leader).await;

            resize(2, 0, vec!["tm-1".to_owned()]).await;
            run(&leader, &["tm-1"]).await;
            assert_eq!(orders(), [], "there is no room elsewhere");

            run(&leader, &["tm-1", "tm-2"]).await;
            assert_eq!((orders(), leader.job().run), (vec![OrderAction::Checkpoint], 1));

            report_success(&leader).await;
            run(&leader, &["tm-1", "tm-2"]).await;
            assert_eq!((leader.job().run, leader.job().master.as_deref()), (2, Some("tm-2")));
        });
    }
}
