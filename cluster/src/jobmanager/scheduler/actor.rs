//! The actor of the scheduler. It owns the reports of TaskManagers and masters, and each of its rounds is one pass over all jobs.

#[cfg(test)]
mod tests;

use super::View;
use super::decision_log::{DecisionLog, log_decision};
use super::errands::{Errands, has_log};
use super::history::ClusterView;
use super::orders::{must_exit, orders_for};
use super::regions::RegionScheduler;
use super::timelines::{TimelinePoint, Timelines};
use crate::actor::{Busy, Mailbox, News, Round, Rounds, messages, start_rounds};
use crate::jobmanager::http::{Failure, part};
use crate::jobmanager::region_monitor::{GetSigns, RegionMonitor, Signs};
use crate::jobmanager::state::{Cluster, Heartbeat, Sessions, master_key};
use crate::raft::{Leadership, Replica, Unconfirmed};
use crate::regions::suspend_without_regions;
use crate::registry::Command;
use actix::{ActorFutureExt, WrapFuture};
use actix_web::{FromRequest, HttpRequest, dev::Payload};
use futures_util::future::{LocalBoxFuture, join_all};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tidegate_actors::cluster_client::{
    ProcessEnd, ProcessOrder, TaskManagerOrders, TaskManagerReport,
};
use tidegate_actors::pace::Pace;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// The time between two comparisons of desired and actual state.
const SCHEDULE_INTERVAL: Duration = Duration::from_millis(50);

/// The actor that decides where jobs run, while this JobManager leads.
pub(in crate::jobmanager) struct Scheduler {
    cluster: Arc<Cluster>,
    monitor: Mailbox<RegionMonitor>,
    sessions: Sessions,
    errands: Errands,
    timelines: Timelines,
    /// The time since which all processes could report to this leader.
    leads_since: Option<Instant>,
    last_pass: Instant,
    /// `false` if a decision has had no answer.
    is_confirmed: bool,
    decision_log: DecisionLog,
    regions: RegionScheduler,
}

/// The report of a TaskManager. The answer has its orders; `None` if this JobManager doesn't lead.
pub(in crate::jobmanager) struct TaskManagerHeartbeat {
    pub id: String,
    pub report: TaskManagerReport,
    /// The time at which it has arrived.
    pub seen: Instant,
}

/// The part of a master's report that isn't recorded.
pub(in crate::jobmanager) struct MasterHeartbeat {
    pub job: String,
    pub run: u64,
    pub heartbeat: Heartbeat,
    /// The attempt of the job's present run, and its pace.
    pub pace: Option<(u32, Pace)>,
}

pub(in crate::jobmanager) struct GetSessions;

/// Asks for the recent pace of the job with this id.
pub(in crate::jobmanager) struct GetTimeline(pub String);

/// Asks for the log of the process with this key. The answer is `None` if no TaskManager that reports has it.
pub(in crate::jobmanager) struct FetchLog(pub String);

/// Orders a process without a job. The answer is `None` if no TaskManager reports.
pub(in crate::jobmanager) struct RunErrand(pub ProcessOrder);

messages!(Scheduler {
    TaskManagerHeartbeat => hear_taskmanager -> Option<TaskManagerOrders>,
    MasterHeartbeat => hear_master,
    GetSessions => sessions -> Sessions,
    GetTimeline => timeline -> VecDeque<TimelinePoint>,
    FetchLog => fetch_log -> Option<oneshot::Receiver<String>>,
    RunErrand => run_errand -> Option<watch::Receiver<Option<ProcessEnd>>>,
});

impl Mailbox<Scheduler> {
    /// Returns the reports of TaskManagers and masters at this moment.
    pub(in crate::jobmanager) async fn sessions(&self) -> Result<Sessions, Busy> {
        self.ask(GetSessions).await
    }

    /// Returns the reports once they are complete, or else after `timeout`. A new leader has none at first.
    pub(in crate::jobmanager) async fn wait_for_sessions(
        &self,
        timeout: Duration,
        is_complete: impl Fn(&Sessions) -> bool,
    ) -> Result<Sessions, Busy> {
        let began = Instant::now();
        loop {
            let sessions = self.sessions().await?;
            if is_complete(&sessions) || began.elapsed() >= timeout {
                return Ok(sessions);
            }
            tokio::time::sleep(SCHEDULE_INTERVAL).await;
        }
    }
}

/// A handler that only reads the reports takes them as an argument.
impl FromRequest for Sessions {
    type Error = Failure;
    type Future = LocalBoxFuture<'static, Result<Self, Failure>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let scheduler = part::<Mailbox<Scheduler>>(request);
        Box::pin(async move { Ok(scheduler.sessions().await?) })
    }
}

impl Scheduler {
    pub fn new(cluster: Arc<Cluster>, monitor: Mailbox<RegionMonitor>) -> Self {
        Scheduler {
            sessions: Sessions::new(cluster.settings.taskmanager_timeout),
            cluster,
            monitor,
            errands: Errands::default(),
            timelines: Timelines::default(),
            leads_since: None,
            last_pass: Instant::now(),
            is_confirmed: true,
            decision_log: DecisionLog::default(),
            regions: RegionScheduler::default(),
        }
    }

    fn hear_taskmanager(&mut self, heard: TaskManagerHeartbeat) -> Option<TaskManagerOrders> {
        // Read the term first: an outdated cluster state must not be sent with the term of a newer leader.
        let Leadership { term, leads, .. } = self.cluster.replica.leadership();
        if !leads {
            return None;
        }

        let TaskManagerHeartbeat { id, mut report, seen } = heard;
        let settings = &self.cluster.settings;
        let logs = self.errands.exchange_logs(&id, &mut report);
        let errands = self.errands.exchange_processes(&id, &report);
        let region = settings.regions.as_ref().map(|all| all.of_taskmanager(&report.region));
        let orders = self.cluster.replica.read(|state| {
            let urls = self.cluster.urls_for(state, region.unwrap_or_default());
            let mut processes = orders_for(&id, region, &report, state, &urls, &settings.token);
            processes.extend(errands);
            TaskManagerOrders {
                term,
                processes,
                logs,
                jobmanagers: urls,
                exit: must_exit(settings, state, &id, &report),
                copies: Vec::new(),
                programs: Vec::new(),
            }
        });

        self.sessions.report(id, report, seen);
        Some(orders)
    }

    fn hear_master(&mut self, heard: MasterHeartbeat) {
        let MasterHeartbeat { job, run, heartbeat, pace } = heard;
        self.sessions.record_heartbeat(master_key(&job, run), heartbeat);

        self.cluster.replica.read(|state| {
            let record = state.jobs.get(&job).filter(|record| record.run == run);
            if let Some((record, (attempt, pace))) = record.zip(pace) {
                self.timelines.add(&job, record, attempt, pace);
            }
        });
    }

    fn sessions(&mut self, _: GetSessions) -> Sessions {
        self.sessions.advance_to(Instant::now());
        self.sessions.clone()
    }

    fn timeline(&mut self, job: GetTimeline) -> VecDeque<TimelinePoint> {
        self.timelines.of(&job.0)
    }

    fn fetch_log(&mut self, FetchLog(key): FetchLog) -> Option<oneshot::Receiver<String>> {
        self.sessions.advance_to(Instant::now());
        let alive = self.sessions.alive();
        let is_known = alive.iter().any(|(id, (_, report))| has_log(id, report, &key));
        is_known.then(|| self.errands.request_log(key))
    }

    fn run_errand(&mut self, errand: RunErrand) -> Option<watch::Receiver<Option<ProcessEnd>>> {
        self.sessions.advance_to(Instant::now());
        let taskmanager = self.sessions.alive().into_keys().min()?.clone();
        Some(self.errands.order_process(taskmanager, errand.0))
    }

    /// Returns the commands of one pass; `None` if this JobManager no longer leads.
    fn decide(&mut self, signs: Signs) -> Option<Vec<Command>> {
        let Leadership { leader, term, leads } = self.cluster.replica.leadership();
        if !leads {
            return None;
        }

        let now = Instant::now();
        let timeout = self.sessions.timeout();
        // After a suspension of this process, all others seem to have been silent for as long.
        if now - std::mem::replace(&mut self.last_pass, now) > timeout / 2 {
            self.leads_since = None;
        }
        let since = *self.leads_since.get_or_insert(now);
        self.sessions.advance_to(now);

        let settings = &self.cluster.settings;
        let alive = self.sessions.alive();
        self.cluster.replica.read(|state| {
            let view = View::new(&self.sessions, &alive, state, now - since > timeout);
            self.decision_log.log_changes(&view, state);

            let cluster = ClusterView {
                leader: (leader, term),
                alive: &alive,
                has_all_reports: view.has_all_reports,
                timeout,
                job_retention: settings.job_retention,
                now: view.now,
            };
            let mut commands = match &settings.regions {
                Some(regions) => {
                    let (commands, pass) =
                        self.regions.decide(signs, regions, &view, &cluster, state, since);
                    // The next pass replaces one that is lost.
                    let _ = self.monitor.tell(pass);
                    commands
                }
                None => suspend_without_regions(state).chain(view.decide(state)).collect(),
            };
            commands.extend(cluster.missing_history(state));
            Some(commands)
        })
    }
}

start_rounds!(Scheduler);

impl Rounds for Scheduler {
    fn news(&self) -> News {
        self.cluster.replica.news(SCHEDULE_INTERVAL)
    }

    fn round(&mut self) -> Round<Self> {
        if !self.cluster.replica.leadership().leads {
            self.leads_since = None;
            return Self::pause(None);
        }

        let prepared = prepare(self.cluster.clone(), self.monitor.clone(), self.is_confirmed);
        // actix empties the mailbox before it goes on with a round, so no pass overlooks a heartbeat that waits there.
        let pass = prepared.into_actor(self).then(|signs, scheduler, _| {
            let commands = signs.and_then(|signs| scheduler.decide(signs));
            let replica = scheduler.cluster.replica.clone();
            async move { Some(propose_all(&replica, commands?).await) }.into_actor(scheduler)
        });
        Box::pin(pass.map(|is_confirmed, scheduler, _| {
            scheduler.is_confirmed = is_confirmed.unwrap_or(scheduler.is_confirmed);
            Some(SCHEDULE_INTERVAL)
        }))
    }
}

/// Returns the signs of life of the regions, once a pass can begin; `None` if it can't.
async fn prepare(
    cluster: Arc<Cluster>,
    monitor: Mailbox<RegionMonitor>,
    is_confirmed: bool,
) -> Option<Signs> {
    // Decisions without an answer may still be applied. Once a later command is, the cluster state shows which of them were,
    // and the next decisions are based on it.
    if !is_confirmed && !propose_all(&cluster.replica, vec![Command::Nothing]).await {
        return None;
    }

    match cluster.settings.regions {
        Some(_) => monitor.ask(GetSigns).await.ok(),
        None => Some(Signs::default()),
    }
}

/// Proposes commands together, and waits for all answers: a quorum may be far away. Returns `false` if one has no answer, so
/// it may still be applied.
pub(super) async fn propose_all(replica: &Replica, commands: Vec<Command>) -> bool {
    // All are sent in this order before the first answer is awaited.
    let proposals = commands.into_iter().map(|command| {
        log_decision(&command);
        replica.propose(command)
    });
    let answers = join_all(proposals).await;

    let failed: Vec<Unconfirmed> = answers.into_iter().filter_map(Result::err).collect();
    if let Some(error) = failed.first() {
        let count = failed.len();
        tracing::warn!("could not record {count} decisions: {error}");
    }
    failed.is_empty()
}
