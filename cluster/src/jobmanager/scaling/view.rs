//! Collects the autoscaler's view from the cluster state and from the latest reports.

use super::Change;
use crate::autoscaler::{AutoscalerSettings, ClusterView, InstanceView, JobView, PoolView};
use crate::jobmanager::state::{Cluster, MasterSupport, Sessions, master_key};
use crate::jobmanager::taskmanagers::{TaskManagerStatus, taskmanager_statuses};
use crate::registry::{ClusterState, JobRecord, TaskManagerPool};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Instant;
use tidegate_actors::journal::JobStatus;

/// Remembers the processor time of TaskManagers from one check to the next.
#[derive(Default)]
pub(super) struct Observer {
    cpu_ms: HashMap<String, (Instant, u64)>,
}

/// The cluster at one moment.
struct Moment<'a> {
    cluster: &'a Cluster,
    sessions: &'a Sessions,
    cluster_state: &'a ClusterState,
    taskmanagers: &'a [TaskManagerStatus],
    changes: &'a HashMap<String, Change>,
    /// `true` if the leader has just been elected.
    is_new: bool,
}

fn share(used: u64, total: u64) -> f64 {
    if total == 0 { 0.0 } else { used as f64 / total as f64 }
}

impl Observer {
    /// Returns the view. `changes` are the rescales in progress, and `is_new` is `true` for a leader that has just been elected.
    pub fn observe(
        &mut self,
        cluster: &Cluster,
        sessions: &Sessions,
        changes: &HashMap<String, Change>,
        is_new: bool,
    ) -> ClusterView {
        let taskmanagers = &taskmanager_statuses(cluster, sessions);
        let before = std::mem::take(&mut self.cpu_ms);
        let mut cpu = HashMap::new();
        for status in taskmanagers {
            self.cpu_ms.insert(status.id.clone(), (Instant::now(), status.cpu_ms));
            if let Some((at, used)) = before.get(&status.id) {
                let available =
                    at.elapsed().as_millis() as u64 * u64::from(status.cores.min(status.slots));
                cpu.insert(
                    status.id.as_str(),
                    share(status.cpu_ms.saturating_sub(*used), available),
                );
            }
        }

        cluster.replica.read(|cluster_state| {
            Moment { cluster, sessions, cluster_state, taskmanagers, changes, is_new }.view(&cpu)
        })
    }
}

impl Moment<'_> {
    fn region_of_job(&self, job: &JobRecord) -> String {
        let regions = self.cluster.settings.regions.as_ref();
        regions.map_or("", |regions| regions.of_job(self.cluster_state, job)).to_owned()
    }

    fn region_of_taskmanager(&self, reported: &str) -> String {
        let regions = self.cluster.settings.regions.as_ref();
        regions.map_or("", |regions| regions.of_taskmanager(reported)).to_owned()
    }

    fn view(&self, cpu: &HashMap<&str, f64>) -> ClusterView {
        let mut pool = self.pool(cpu);
        // In a dry run, the pool doesn't grow: a job that turns the dry run off can only use existing TaskManagers.
        let growing_pool = pool.as_ref().filter(|pool| !pool.settings.is_dry_run);
        let mut capacity = BTreeMap::<String, u32>::new();
        for status in self
            .taskmanagers
            .iter()
            .filter(|status| !self.cluster_state.pool.is_leaving(&status.instance))
        {
            if growing_pool.is_none() || status.instance.is_empty() {
                *capacity.entry(self.region_of_taskmanager(&status.region)).or_default() +=
                    status.slots;
            }
        }
        if let Some(pool) = growing_pool {
            *capacity.entry(pool.region.clone()).or_default() +=
                pool.max.saturating_mul(pool.slots);
        }

        let mut room = capacity.clone();
        for (id, job) in self.cluster_state.open_jobs() {
            let region = self.region_of_job(job);
            let slots = self.demand_of(id, job);
            let pool = pool.as_mut().filter(|pool| pool.region == region);
            let most = pool
                .as_ref()
                .map(|pool| pool.other_slots.saturating_add(pool.max.saturating_mul(pool.slots)));
            // More TaskManagers can't help a job that is too large for all of them.
            if job.run == 0 && job.spec.slots > most.or(capacity.get(&region).copied()).unwrap_or(0)
            {
                continue;
            }
            if let Some(pool) = pool {
                pool.demand = pool.demand.saturating_add(slots);
            }
            room.entry(region).and_modify(|room| *room = room.saturating_sub(slots));
        }

        let jobs = self.cluster_state.open_jobs().map(|(id, job)| self.job(id, job)).collect();
        ClusterView { jobs, room, pool }
    }

    /// Returns the slots that a job needs now, with those of its next run.
    fn demand_of(&self, id: &str, job: &JobRecord) -> u32 {
        let next = job
            .handovers
            .current
            .as_ref()
            .filter(|handover| handover.switched_at().is_none() && !handover.options.check);
        let recorded = job.spec.slots.saturating_add(next.map_or(0, |next| next.spec.slots));
        recorded.max(self.changes.get(id).map_or(0, |change| change.slots))
    }

    fn pool(&self, cpu: &HashMap<&str, f64>) -> Option<PoolView> {
        let settings = self.cluster.settings.autoscaler;
        if !settings.is_enabled {
            return None;
        }
        let orchestrator = self.cluster.settings.orchestrator.as_ref()?;

        let region = self.region_of_taskmanager("");
        let is_other = |status: &&TaskManagerStatus| {
            status.instance.is_empty() && self.region_of_taskmanager(&status.region) == region
        };
        let mut instances: Vec<_> =
            self.cluster_state.pool.kept().map(|name| self.instance(name, cpu)).collect();
        instances.sort_by_key(|instance| Reverse(TaskManagerPool::number_of(&instance.name)));

        Some(PoolView {
            settings,
            min: orchestrator.min_instances,
            max: orchestrator.max_instances,
            slots: orchestrator.instance.slots,
            demand: 0,
            other_slots: self.taskmanagers.iter().filter(is_other).map(|status| status.slots).sum(),
            instances,
            last_decision: self.cluster_state.decisions.last().cloned(),
            region,
        })
    }

    fn instance(&self, name: &str, cpu: &HashMap<&str, f64>) -> InstanceView {
        let name = name.to_owned();
        let Some(status) = self.taskmanagers.iter().find(|status| status.instance == name) else {
            return InstanceView { name, ..InstanceView::default() };
        };

        let (used, total) = (status.memory_parts_used, status.memory_parts_total);
        let shares = [
            share(status.memory_used, status.memory_total),
            share(used.state, total.state),
            share(used.network, total.network),
        ];
        let runs_here =
            |job: &JobRecord| job.workers.iter().any(|site| site.taskmanager == status.id);

        InstanceView {
            name,
            used_slots: status.slots - status.free,
            is_movable: self
                .cluster_state
                .open_jobs()
                .all(|(_, job)| job.spec.checkpoints || !runs_here(job)),
            cpu: cpu.get(status.id.as_str()).copied().unwrap_or(0.0),
            memory: shares.into_iter().fold(0.0, f64::max),
        }
    }

    fn job(&self, id: &str, job: &JobRecord) -> JobView {
        let of_cluster = self.cluster.settings.autoscaler;
        let (settings, hindrance) = match of_cluster.of_job(&job.spec) {
            Ok(settings) => (settings, self.find_hindrance(id, job, &settings)),
            Err(reason) => (of_cluster, Some(format!("The job keeps its size: {reason}."))),
        };

        let mut cores = HashMap::new();
        let mut used = 0.0;
        let mut total = 0.0;
        for site in &job.workers {
            if let Some(status) =
                self.taskmanagers.iter().find(|status| status.id == site.taskmanager)
            {
                cores.insert(status.host, status.cores);
                // Caches and buffers adapt to the memory that they get.
                let caches = status.memory_parts_used;
                let fixed =
                    status.memory_used.saturating_sub(caches.state.saturating_add(caches.network));
                used +=
                    fixed as f64 * share(site.slots.into(), (status.slots - status.free).into());
                total += status.memory_total as f64 * share(site.slots.into(), status.slots.into());
            }
        }

        JobView {
            id: id.to_owned(),
            name: job.spec.name.clone(),
            region: self.region_of_job(job),
            settings,
            slots: job.spec.slots,
            load: self.sessions.load_of(&master_key(id, job.run)),
            hindrance,
            cores: cores.values().sum(),
            memory: if total > 0.0 { used / total } else { 0.0 },
            decisions: job.decisions.clone(),
        }
    }

    /// Returns the reason why the size of a job can't be decided now.
    fn find_hindrance(
        &self,
        id: &str,
        job: &JobRecord,
        settings: &AutoscalerSettings,
    ) -> Option<String> {
        let support = self.sessions.support_of(&master_key(id, job.run));
        let text = if !settings.is_enabled {
            return None;
        } else if self.changes.contains_key(id)
            || job.handovers.current.is_some()
            || job.is_replaced
        {
            "The job is being rescaled or upgraded."
        } else if job.status != JobStatus::Running || job.placement.target.is_some() {
            "The job is not running, or is about to move."
        } else if self.is_new {
            "A new leader is measuring the load."
        } else if matches!(support, MasterSupport::Unsupported) {
            "The job keeps its size, because its program is older than the autoscaler."
        } else if settings.is_dry_run {
            return None;
        } else if !job.spec.checkpoints {
            "The job keeps its size, because it takes no checkpoints."
        } else if let MasterSupport::Supported(support) = &support
            && !support.forgetful.is_empty()
        {
            "The job keeps its size, because a source that can't be replayed would lose records."
        } else {
            return None;
        };
        Some(text.to_owned())
    }
}
