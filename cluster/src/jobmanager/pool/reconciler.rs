//! Creates and deletes TaskManagers. A new leader needs only the cluster state to continue that.

use super::plan::{MAX_ATTEMPTS, Step, View};
use super::{PoolProblem, used_slots};
use crate::actor::Mailbox;
use crate::jobmanager::members::member_status::statuses;
use crate::jobmanager::scheduler::{Scheduler, runs_on};
use crate::jobmanager::state::{Cluster, Sessions};
use crate::orchestrator::{
    InstancePhase, InstanceSpec, InstanceStatus, Orchestrator, OrchestratorError,
    OrchestratorSettings,
};
use crate::registry::{Command, Eviction, JobAttempt, TaskManagerPool, TaskManagerRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::clock::Clock;
use tokio::time::Instant;

/// The delay after the platform has rejected a TaskManager, for example because of a quota.
const REJECTION_DELAY: Duration = Duration::from_secs(60);

/// The time for which new TaskManagers avoid a machine that has lost one.
const AVOIDANCE_TIME: Duration = Duration::from_secs(120);

fn problem(instance: &str, error: &OrchestratorError) -> PoolProblem {
    PoolProblem {
        instance: instance.to_owned(),
        reason: error.to_string(),
        is_lasting: matches!(error, OrchestratorError::Rejected(_)),
    }
}

/// The observations of a leader that the cluster state doesn't have.
#[derive(Default)]
struct Memory {
    /// The time since which each instance runs without a report.
    silent: BTreeMap<String, Instant>,
    /// The failed attempts before each instance.
    failures: BTreeMap<String, u32>,
    /// The instance that replaces each draining one.
    successors: BTreeMap<String, String>,
    /// The attempts that each instance ran before it was drained.
    attempts: BTreeMap<String, Vec<JobAttempt>>,
    /// The latest rejection of each instance.
    rejections: BTreeMap<String, (Instant, OrchestratorError)>,
    /// The last time at which each machine had a lost instance.
    lost_machines: BTreeMap<String, Instant>,
}

/// The orchestrator, and the leader's observations of it.
pub(super) struct Reconciler {
    cluster: Arc<Cluster>,
    scheduler: Mailbox<Scheduler>,
    settings: OrchestratorSettings,
    orchestrator: Box<dyn Orchestrator>,
    memory: Memory,
}

impl Reconciler {
    pub fn new(
        cluster: Arc<Cluster>,
        scheduler: Mailbox<Scheduler>,
        (settings, orchestrator): (OrchestratorSettings, Box<dyn Orchestrator>),
    ) -> Self {
        Reconciler { cluster, scheduler, settings, orchestrator, memory: Memory::default() }
    }

    /// Performs the next steps. Returns the reasons why TaskManagers are missing.
    pub async fn reconcile(&mut self) -> Vec<PoolProblem> {
        self.try_steps().await.unwrap_or_else(|error| vec![problem("", &error)])
    }

    async fn try_steps(&mut self) -> Result<Vec<PoolProblem>, OrchestratorError> {
        let replica = &self.cluster.replica;
        // Followers need it, too: the leader compares the hashes of all JobManagers.
        if self.cluster.template_hash.get().is_none() {
            let _ = self.cluster.template_hash.set(self.orchestrator.template_hash().await?);
        }

        // A leader that was replaced unnoticed must not start or stop TaskManagers.
        let may_act = replica.leadership().leads && replica.read(|state| state.keeps_history());
        if !may_act || replica.confirm().await.is_err() {
            self.memory = Memory::default();
            return Ok(Vec::new());
        }

        let actual = self.orchestrator.list_instances().await?;
        let sessions = self.scheduler.sessions().await;
        let sessions = sessions.map_err(|busy| OrchestratorError::Unavailable(busy.to_string()))?;
        let mut view = self.observe(actual, &sessions);
        view.template_hash = self.agreed_template(&view).await;
        self.note_attempts(&view);

        let mut problems = describe_problems(&view);
        let mut last_instance = view.pool.last_instance;
        for step in view.next_steps() {
            match (self.perform(&step, &view, &mut last_instance).await, &step) {
                (
                    Err(error @ OrchestratorError::Rejected(_)),
                    Step::Create(name) | Step::Delete(name),
                ) => problems.push(problem(name, &error)),
                (done, _) => done?,
            }
        }
        Ok(problems)
    }

    fn observe(&mut self, actual: Vec<InstanceStatus>, sessions: &Sessions) -> View {
        let reporting = used_slots(&self.cluster, sessions);
        let (pool, lacks_slots, lost) = self.cluster.replica.read(|state| {
            let lost: BTreeSet<String> = state
                .taskmanagers
                .values()
                .filter(|known| known.lost.is_some() && !reporting.contains_key(&known.instance))
                .map(|known| known.instance.clone())
                .collect();
            (state.pool.clone(), state.lacks_slots(), lost)
        });

        let memory = &mut self.memory;
        let silent_before = std::mem::take(&mut memory.silent);
        let is_silent = |status: &&InstanceStatus| {
            status.phase == InstancePhase::Running && !reporting.contains_key(&status.name)
        };
        for status in actual.iter().filter(is_silent) {
            let since = silent_before.get(&status.name).copied();
            memory.silent.insert(status.name.clone(), since.unwrap_or_else(Instant::now));
            if lost.contains(&status.name) && !status.machine.is_empty() {
                memory.lost_machines.insert(status.machine.clone(), Instant::now());
            }
        }

        memory.lost_machines.retain(|_, at| at.elapsed() < AVOIDANCE_TIME);
        memory.rejections.retain(|_, (at, _)| at.elapsed() < REJECTION_DELAY);
        memory.failures.retain(|name, _| pool.instances.contains_key(name));

        let timeout = self.cluster.settings.availability.instance_timeout;
        let abandoned = memory.silent.iter().filter(|(_, since)| since.elapsed() > timeout);
        let reports = sessions.alive().into_values();
        View {
            min: self.settings.min_instances as usize,
            max: self.settings.max_instances as usize,
            stopping: reports
                .filter(|(_, report)| report.is_stopping)
                .map(|(_, report)| report.instance.clone())
                .collect(),
            abandoned: abandoned.map(|(name, _)| name.clone()).collect(),
            actual: actual.into_iter().map(|status| (status.name.clone(), status)).collect(),
            failures: memory.failures.clone(),
            template_hash: None,
            now: Clock::System.now().0,
            pool,
            reporting,
            lost,
            lacks_slots,
        }
    }

    /// Returns the hash of the template if an instance has another one, and no JobManager has. During a rolling update, each
    /// change of the leader would otherwise replace all TaskManagers.
    async fn agreed_template(&self, view: &View) -> Option<String> {
        let hash = self.cluster.template_hash.get()?;
        if view.actual.values().all(|status| status.template_hash == *hash) {
            return None;
        }

        let members = statuses(&self.cluster).await;
        let all_agree = members.iter().all(|member| member.template_hash.as_ref() == Some(hash));
        all_agree.then(|| hash.clone())
    }

    /// Performs a step. If the cluster state doesn't accept a change, the next comparison finds the same difference.
    async fn perform(
        &mut self,
        step: &Step,
        view: &View,
        last_instance: &mut u64,
    ) -> Result<(), OrchestratorError> {
        let (add, drain) = match step {
            Step::Create(name) => return self.create(name).await,
            Step::Delete(name) => {
                // Its resources may be enough for one that was rejected.
                self.memory.rejections.clear();
                return self.orchestrator.delete_instance(name).await;
            }
            Step::Dismiss(name) => {
                self.dismiss(name, view).await;
                return Ok(());
            }
            Step::Replace { name, reason } => {
                let next = TaskManagerPool::name_of(*last_instance + 1);
                tracing::warn!("replacing TaskManager {name} with {next}: {reason}");
                self.memory.successors.insert(name.clone(), next.clone());
                self.memory.failures.insert(next, view.failed_attempts(name));
                (1, vec![name.clone()])
            }
            Step::Add(count) => (*count, Vec::new()),
            Step::Drain(names) => (0, names.clone()),
        };

        let at = Clock::System.now().0;
        let resize = Command::Resize { last_instance: *last_instance, add, drain, at };
        if self.cluster.change(resize).await.is_ok() {
            *last_instance += u64::from(add);
        }
        Ok(())
    }

    /// Remembers the attempts that each instance runs. When the platform reports an eviction, the jobs have already moved.
    fn note_attempts(&mut self, view: &View) {
        self.cluster.replica.read(|state| {
            for (taskmanager, TaskManagerRecord { instance, .. }) in &state.taskmanagers {
                if view.reporting.contains_key(instance) && !state.pool.is_leaving(instance) {
                    let jobs = state.jobs.iter().filter(|(_, job)| runs_on(job, taskmanager));
                    let attempts = jobs.map(|(id, job)| JobAttempt {
                        job: id.clone(),
                        run: job.run,
                        attempt: job.attempt,
                    });
                    self.memory.attempts.insert(instance.clone(), attempts.collect());
                }
            }
        });
    }

    /// Removes an instance from the cluster state. Stores the reason for an eviction, which is lost when the pod is deleted.
    async fn dismiss(&mut self, name: &str, view: &View) {
        let failed = view.actual.get(name).filter(|status| status.phase == InstancePhase::Failed);
        match failed {
            Some(status) => tracing::warn!("removing TaskManager {name}: {}", status.message),
            None => tracing::info!("removing TaskManager {name}"),
        }

        // It may have been replaced at its SIGTERM, before that was known to be a failure.
        if let Some(successor) = self.memory.successors.remove(name)
            && failed.is_some()
        {
            self.memory.failures.insert(successor, view.failed_attempts(name));
        }

        let attempts = self.memory.attempts.remove(name).unwrap_or_default();
        let eviction = failed.filter(|status| status.is_evicted).map(|status| Eviction {
            message: status.message.clone(),
            attempts,
            at: Clock::System.now().0,
        });
        let _ = self.cluster.change(Command::Dismiss { instance: name.to_owned(), eviction }).await;
    }

    async fn create(&mut self, name: &str) -> Result<(), OrchestratorError> {
        if let Some((_, error)) = self.memory.rejections.get(name) {
            return Err(error.clone());
        }

        let spec = InstanceSpec {
            name: name.to_owned(),
            jobmanagers: self.cluster.urls(),
            avoided_machines: self.memory.lost_machines.keys().cloned().collect(),
        };
        let created = self.orchestrator.create_instance(&spec).await;
        match &created {
            Ok(()) => tracing::info!("created TaskManager {name}"),
            Err(error @ OrchestratorError::Rejected(_)) => {
                self.memory.rejections.insert(spec.name, (Instant::now(), error.clone()));
            }
            Err(OrchestratorError::Unavailable(_)) => {}
        }
        created
    }
}

/// Returns the reasons why instances that exist are not as desired.
fn describe_problems(view: &View) -> Vec<PoolProblem> {
    let kept = view.pool.kept().filter_map(|name| view.actual.get(name));
    let problems = kept.filter_map(|InstanceStatus { name, phase, message, .. }| {
        let is_lasting = view.must_back_off(name);
        let reason = match phase {
            _ if is_lasting => {
                let cause = if *phase == InstancePhase::Failed {
                    message
                } else {
                    "it runs, and does not report"
                };
                format!(
                    "{MAX_ATTEMPTS} attempts have failed, and the next one follows after 5 min: {cause}"
                )
            }
            InstancePhase::Pending if !message.is_empty() && !view.reporting.contains_key(name) => {
                format!("it has not started yet: {message}")
            }
            _ if view.is_outdated(name) && view.pool.kept().count() >= view.max => {
                "it is outdated, and its replacement needs room; raise taskmanager.instances.max".to_owned()
            }
            _ => return None,
        };
        Some(PoolProblem { instance: name.clone(), reason, is_lasting })
    });
    problems.collect()
}
