//! Schedules a cluster with regions: each region like a separate cluster, and then the moves between them.

use super::history::ClusterView;
use super::{View, place_workers, running_jobs, wait};
use crate::jobmanager::region_monitor::{Pass, Signs};
use crate::regions::{Contacts, Plan, Planner, RegionSettings, RegionView};
use crate::registry::{ClusterState, Command, JobRecord};
use std::collections::{BTreeMap, HashMap};
use tidegate_actors::cluster_client::RegionMove;
use tokio::time::Instant;

/// The state that the passes of one leader share.
#[derive(Default)]
pub(super) struct RegionScheduler {
    planner: Planner,
    /// The time since which this JobManager leads, and that from which it counts the silence of regions.
    start: Option<(Instant, Instant)>,
}

impl RegionScheduler {
    /// Returns the commands of one pass, and its view for the requests until the next one.
    pub fn decide(
        &mut self,
        signs: Signs,
        settings: &RegionSettings,
        view: &View<'_>,
        cluster: &ClusterView<'_>,
        cluster_state: &ClusterState,
        leads_since: Instant,
    ) -> (Vec<Command>, Pass) {
        let (me, term) = cluster.leader;
        let start = match self.start {
            Some((since, start)) if since == leads_since => start,
            _ => signs.start_of_silence(settings.failover_delay),
        };
        self.start = Some((leads_since, start));

        let mut contacts = Contacts {
            regions: signs.contacts(settings, cluster_state, me, start),
            has_all_reports: view.has_all_reports,
        };
        let regions = cluster
            .alive
            .iter()
            .map(|(id, (_, report))| (id.as_str(), settings.of_taskmanager(&report.region)))
            .collect();
        let round = Round { view, settings, cluster_state, regions };
        let plan = round.decide(&mut self.planner, &mut contacts);

        (plan.commands, Pass { term, contacts, held: plan.held, overtaken: plan.overtaken })
    }
}

/// One pass over all regions.
struct Round<'a> {
    /// The view of all TaskManagers.
    view: &'a View<'a>,
    settings: &'a RegionSettings,
    cluster_state: &'a ClusterState,
    /// The region of each TaskManager that reports.
    regions: HashMap<&'a str, &'a str>,
}

/// The TaskManagers and the jobs of one region.
struct Site<'a> {
    view: View<'a>,
    jobs: Vec<(&'a String, &'a JobRecord)>,
    free: BTreeMap<&'a str, u32>,
}

impl<'a> Round<'a> {
    /// Returns a plan with all commands, including those that start runs. Adds the slots of each region to `contacts`.
    fn decide(&self, planner: &mut Planner, contacts: &mut Contacts) -> Plan {
        let mut sites = self.sites();

        // Free slots go to the region's own jobs, then to those that move there, and then to new ones.
        let mut commands = Vec::new();
        for (region, site) in &mut sites {
            self.place_running(region, site, &mut commands);
            site.view.resume_jobs(&site.jobs, &mut site.free, &mut commands);
            let contact = contacts.regions.entry((*region).to_owned()).or_default();
            contact.taskmanagers = site.free.keys().map(|id| (*id).to_owned()).collect();
            contact.slots = site.view.slots.values().sum();
            contact.free = site.free.values().sum();
        }

        let mut plan = planner.plan(&RegionView {
            settings: self.settings,
            cluster_state: self.cluster_state,
            contacts,
            now: self.view.now,
        });
        for (id, reason) in std::mem::take(&mut plan.waits) {
            commands.retain(|command| !matches!(command, Command::Wait { job, .. } if *job == id));
            wait(&id, &self.cluster_state.jobs[&id], Some(reason), &mut commands);
        }
        for (id, change) in std::mem::take(&mut plan.moves) {
            if let Some(site) = sites.get_mut(change.to.as_str()) {
                self.move_job(id, change, site, &mut commands);
            }
        }

        for (region, site) in &mut sites {
            self.start_new(region, site, &mut commands);
        }
        plan.commands.extend(commands);
        plan
    }

    /// Divides TaskManagers and jobs into their regions.
    fn sites(&self) -> BTreeMap<&'a str, Site<'a>> {
        let running = running_jobs(self.cluster_state);
        let free = self.view.free_slots(&running);
        let create = |region: &'a str| {
            let is_here = |id: &str| self.regions.get(id) == Some(&region);
            let mut view = self.view.clone();
            view.slots.retain(|id, _| is_here(id));
            view.region = Some(region);
            let mut free = free.clone();
            free.retain(|id, _| is_here(id));
            Site { view, jobs: Vec::new(), free }
        };

        let mut sites = BTreeMap::new();
        for region in self.regions.values() {
            sites.entry(*region).or_insert_with(|| create(region));
        }
        for (id, job) in running {
            let region = match self.region_of_master(job) {
                // A job without a recorded region belongs to that of its master.
                Some(region) if job.placement.region.is_empty() => region,
                _ => self.settings.of_job(self.cluster_state, job),
            };
            let site = sites.entry(region).or_insert_with(|| create(region));
            site.jobs.push((id, job));
        }
        sites
    }

    fn region_of_master(&self, job: &JobRecord) -> Option<&'a str> {
        self.regions.get(job.master.as_deref()?).copied()
    }

    /// Records the region of jobs that have started before the cluster state had regions.
    fn place_running(&self, region: &str, site: &Site<'_>, commands: &mut Vec<Command>) {
        for (id, job) in &site.jobs {
            let is_known = self.view.has_all_reports || self.region_of_master(job).is_some();
            if job.run > 0 && job.placement.region.is_empty() && is_known {
                commands.extend(self.record_region(id, region));
            }
        }
    }

    fn record_region(&self, job: &str, region: &str) -> Option<Command> {
        self.cluster_state
            .knows_regions()
            .then(|| Command::PlaceJob { job: job.to_owned(), region: region.to_owned() })
    }

    /// Starts the next run of a job in another region, unless the job ends or restarts in its own.
    fn move_job(
        &self,
        id: String,
        change: RegionMove,
        site: &mut Site<'_>,
        commands: &mut Vec<Command>,
    ) {
        let is_decided = commands.iter().any(|command| match command {
            Command::End { job, .. } | Command::Begin { job, .. } => *job == id,
            _ => false,
        });
        if is_decided {
            return;
        }

        let workers = place_workers(self.cluster_state.jobs[&id].spec.slots.max(1), &mut site.free);
        let Some(master) = workers.first().map(|site| site.taskmanager.clone()) else {
            return;
        };

        commands.retain(|command| !matches!(command, Command::Wait { job, .. } if *job == id));
        commands.push(Command::Begin {
            job: id,
            run: change.run,
            master,
            workers,
            loss: change.is_failover.then(|| change.text.clone()),
            region: Some(Box::new(change)),
            at: self.view.now,
        });
    }

    /// Starts the new jobs of a region, and records that they are there.
    fn start_new(&self, region: &str, site: &mut Site<'_>, commands: &mut Vec<Command>) {
        let mut decided = Vec::new();
        site.view.start_jobs(&site.jobs, &mut site.free, &mut decided);
        for command in decided {
            if let Command::Begin { job, .. } = &command {
                commands.extend(self.record_region(job, region));
            }
            commands.push(command);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobmanager::state::Sessions;
    use crate::regions::tests::Leader;
    use std::time::Duration;
    use tidegate_actors::cluster_client::{JOB_REGION_VARIABLE, JobSpec};

    /// Applies the decisions of one pass. A TaskManager's name is that of its region, or that and a number.
    fn schedule(leader: &mut Leader, slots: &[(&str, u32)]) {
        let sessions = Sessions::new(Duration::from_secs(2));
        let view = View {
            slots: slots.iter().copied().collect(),
            has_all_reports: true,
            sessions: &sessions,
            crashed: sessions.crashed(),
            counts_crashes: true,
            taskmanagers: &leader.cluster_state.taskmanagers,
            region: None,
            now: leader.now,
        };
        let regions = slots.iter().map(|(id, _)| (*id, id.trim_end_matches(char::is_numeric)));
        let round = Round {
            view: &view,
            settings: &leader.settings,
            cluster_state: &leader.cluster_state,
            regions: regions.collect(),
        };
        let plan = round.decide(&mut leader.planner, &mut leader.contacts.clone());
        for command in plan.commands {
            assert_eq!(leader.cluster_state.apply(command), Ok(()));
        }
    }

    fn submit(leader: &mut Leader, job: &str, region: &str, slots: u32) {
        let spec = JobSpec {
            slots,
            environment: vec![(JOB_REGION_VARIABLE.to_owned(), region.to_owned())],
            ..JobSpec::default()
        };
        let (job, at) = (job.to_owned(), leader.now);
        assert_eq!(leader.cluster_state.apply(Command::Submit { job, spec, at }), Ok(()));
    }

    #[test]
    fn a_job_gets_only_the_slots_of_its_region() {
        let mut leader = Leader::with_job();
        submit(&mut leader, "b", "", 3);
        submit(&mut leader, "c", "west", 5);
        schedule(&mut leader, &[("east", 3), ("west", 4), ("west2", 4)]);
        let jobs = &leader.cluster_state.jobs;
        let reason = "it needs 3 slots, and 2 are free on 1 TaskManagers in east";
        assert_eq!(jobs["b"].waits.as_deref(), Some(reason));
        assert_eq!((&*jobs["c"].placement.region, jobs["c"].workers.len()), ("west", 2));
    }

    #[test]
    fn a_job_that_fails_over_gets_free_slots_before_a_new_one() {
        let mut leader = Leader::with_job();
        submit(&mut leader, "b", "west", 1);
        leader.silence("east", 5);
        schedule(&mut leader, &[("west", 1)]);
        let (moved, new) = (&leader.cluster_state.jobs["a"], &leader.cluster_state.jobs["b"]);
        assert_eq!((moved.run, moved.master.as_deref(), new.run), (2, Some("west"), 0));
        assert!(moved.restarts[0].reason.contains("from checkpoint 1"));
    }

    #[test]
    fn a_job_that_has_started_without_a_region_belongs_to_that_of_its_master() {
        let mut leader = Leader::with_job();
        let job = leader.cluster_state.jobs.get_mut("a").expect("it runs");
        (job.placement, job.master) = (Default::default(), Some("west".to_owned()));
        job.workers[0].taskmanager = "west".to_owned();
        schedule(&mut leader, &[("east", 4), ("west", 4)]);
        let job = &leader.cluster_state.jobs["a"];
        assert_eq!((job.run, &*job.placement.region), (1, "west"));
    }
}
