//! Decisions about regions, from a record and the silence of each region.

use super::*;
use crate::registry::{Command, Refused, WorkerSite};
use std::collections::BTreeSet;
use tidegate_actors::cluster_client::{
    CheckpointEntry, CopyEnd, CopyOrder, CopyReport, CopyTask, JOB_REGION_VARIABLE, JobEnd,
    JobSpec, JobTraits, OrderAnswer, ProtectionSettings, RegionMove, RegionsStatus, epoch_folder,
};
use tidegate_actors::journal::JobStatus;

/// The regions. In the tests here, the last one has no TaskManager.
pub(super) const NAMES: [&str; 3] = ["east", "west", "eu"];

/// The slots of each region's TaskManager.
pub(super) const SLOTS: u32 = 4;

/// A leader with its record. Its clock and its contacts are set by hand.
pub(crate) struct Leader {
    pub settings: RegionSettings,
    pub cluster_state: ClusterState,
    pub contacts: Contacts,
    pub planner: Planner,
    pub copies: Copies,
    pub now: i64,
}

impl Leader {
    /// Creates a leader to which no region has reported yet.
    pub fn without_reports() -> Self {
        let settings = RegionSettings {
            primary: NAMES[0].to_owned(),
            known: NAMES.map(str::to_owned).into(),
            auto_failover: true,
            auto_fail_back: false,
            failover_delay: Duration::from_secs(5),
            region_timeout: Duration::from_secs(300),
            replication_interval: Duration::from_secs(60),
            replication_rate: None,
            copy_retention: Duration::from_secs(3600),
            health_check_interval: Duration::from_secs(30),
            endpoints: BTreeMap::new(),
            health_check_paths: BTreeMap::new(),
        };
        let cluster_state = ClusterState { version: 6, ..ClusterState::default() };
        Leader {
            settings,
            cluster_state,
            contacts: Contacts::default(),
            planner: Planner::default(),
            copies: Copies::new(1, Duration::from_secs(2)),
            now: 1_000_000,
        }
    }

    /// Creates a leader to which all regions report. Job `a` runs in the first one, and the second has its checkpoint 1.
    pub fn with_job() -> Self {
        let mut leader = Leader::without_reports();
        leader.contacts.has_all_reports = true;
        NAMES.iter().for_each(|region| leader.silence(region, 0));
        leader.decide();
        leader.decide();
        leader.submit("a", None, None);
        leader.checkpoint("a", 1);
        leader.copy("a", "west", 1);
        leader
    }

    pub fn view(&self) -> RegionView<'_> {
        RegionView {
            settings: &self.settings,
            cluster_state: &self.cluster_state,
            contacts: &self.contacts,
            now: self.now,
        }
    }

    pub fn plan(&mut self) -> Plan {
        let mut planner = std::mem::take(&mut self.planner);
        let plan = planner.plan(&self.view());
        self.planner = planner;
        plan
    }

    /// Answers the report of a region's TaskManager.
    pub fn exchange(
        &mut self,
        region: &str,
        reports: &[CopyReport],
    ) -> (Vec<CopyOrder>, Vec<Command>) {
        let copier =
            Copier { id: region, region, reports, urls_for: &|region| vec![region.to_owned()] };
        let mut copies = std::mem::take(&mut self.copies);
        let exchanged = copies.exchange(&self.view(), copier);
        self.copies = copies;
        exchanged
    }

    /// Returns the command that starts the next run of a job in a region.
    pub fn begin(&self, job: &str, region: &str, change: Option<RegionMove>) -> Command {
        let record = &self.cluster_state.jobs[job];
        Command::Begin {
            job: job.to_owned(),
            run: record.run + 1,
            master: region.to_owned(),
            workers: vec![WorkerSite { taskmanager: region.to_owned(), slots: record.spec.slots }],
            loss: None,
            region: change.map(Box::new),
            at: self.now,
        }
    }

    /// Returns the report of a master that runs, and has carried out all orders.
    pub fn report(&self, job: &str) -> Command {
        let record = &self.cluster_state.jobs[job];
        let answers = record.orders.iter().map(|known| OrderAnswer {
            id: known.order.id.clone(),
            result: Ok(String::new()),
            bytes: None,
        });
        Command::Report {
            job: job.to_owned(),
            run: record.run,
            status: JobStatus::Running,
            attempt: 1,
            checkpoints: true,
            address: Some(([127, 0, 0, 1], 7000).into()),
            call: None,
            answers: answers.collect(),
            restart: None,
            at: self.now,
        }
    }

    /// Returns the entry of a checkpoint of a job's present epoch, in a region.
    pub fn entry(&self, job: &str, region: &str, id: u64) -> CheckpointEntry {
        let record = &self.cluster_state.jobs[job];
        let folder = epoch_folder(job, record.placement.epoch);
        CheckpointEntry {
            run: record.run,
            id,
            location: format!("/{region}/{folder}/chk-{id}"),
            created: self.now,
        }
    }

    /// Starts a job with one slot, in the region that it names or in the active one.
    pub fn submit(&mut self, id: &str, region: Option<&str>, bound: Option<&str>) {
        let variable = region.map(|region| (JOB_REGION_VARIABLE.to_owned(), region.to_owned()));
        let spec = JobSpec {
            name: id.to_owned(),
            environment: variable.into_iter().collect(),
            slots: 1,
            checkpoints: true,
            ..JobSpec::default()
        };
        let (job, at) = (id.to_owned(), self.now);
        self.apply(Command::Submit { job, spec, at });
        let region = region.unwrap_or(self.view().active()).to_owned();
        let begin = self.begin(id, &region, None);
        let job = id.to_owned();
        self.apply(Command::PlaceJob { job, region });
        self.apply(begin);
        self.apply(self.report(id));
        let traits = JobTraits {
            storage: "/{region}".to_owned(),
            bound: bound.map(str::to_owned),
            protection: None,
        };
        let (job, run) = (id.to_owned(), 1);
        self.apply(Command::DescribeJob { job, run, traits });
    }

    /// Lets the output of a job wait for its copies.
    fn protect(&mut self, id: &str, standby_timeout_ms: Option<u64>) {
        let record = &self.cluster_state.jobs[id];
        let mut traits = record.placement.traits.clone().expect("it has started");
        traits.protection = Some(ProtectionSettings { standby_timeout_ms });
        self.apply(Command::DescribeJob { job: id.to_owned(), run: record.run, traits });
    }

    fn apply(&mut self, command: Command) {
        let applied = self.cluster_state.apply(command.clone());
        assert_eq!(applied, Ok(()), "{command:?}");
        self.copies.note_answer(&command, true, self.now);
    }

    /// Lets all processes of a region be silent for some seconds.
    pub fn silence(&mut self, region: &str, seconds: u64) {
        let (silence, has_taskmanager) = (Duration::from_secs(seconds), region != NAMES[2]);
        let is_live = has_taskmanager && seconds < 2;
        let contact = Contact {
            silence: if has_taskmanager { silence } else { Duration::MAX },
            has_reported: has_taskmanager,
            member_silence: silence,
            live_members: u32::from(seconds < 2),
            taskmanagers: is_live.then(|| region.to_owned()).into_iter().collect(),
            slots: SLOTS,
            free: if is_live { SLOTS } else { 0 },
        };
        self.contacts.regions.insert(region.to_owned(), contact);
    }

    /// Applies the decisions of one pass, and returns them.
    fn decide(&mut self) -> Plan {
        let plan = self.plan();
        for command in plan.commands.clone() {
            self.apply(command);
        }
        for (job, change) in plan.moves.clone() {
            self.apply(self.begin(&job, &change.to.clone(), Some(change)));
        }
        plan
    }

    fn checkpoint(&mut self, job: &str, id: u64) {
        let checkpoint = self.entry(job, &self.cluster_state.jobs[job].placement.region, id);
        let job = job.to_owned();
        self.apply(Command::Complete { job, checkpoint });
    }

    fn copy(&mut self, job: &str, region: &str, id: u64) {
        self.apply(Command::RecordCopy {
            job: job.to_owned(),
            epoch: self.cluster_state.jobs[job].placement.epoch,
            region: region.to_owned(),
            checkpoint: self.entry(job, region, id),
        });
    }

    fn switch(&mut self, switch: Switch, region: &str) -> Result<(), String> {
        let command = self.view().switch(switch, region)?;
        self.apply(command);
        Ok(())
    }

    fn region_of(&self, job: &str) -> &str {
        &self.cluster_state.jobs[job].placement.region
    }

    fn status(&self) -> RegionsStatus {
        self.view().status(&StatusDetails {
            copies: &self.copies,
            overtaken: &BTreeSet::new(),
            endpoints: &BTreeMap::new(),
            differing_members: &[],
        })
    }

    /// Ends the only order of a region's TaskManager like this. Returns its next orders.
    fn end_order(&mut self, region: &str, end: CopyEnd) -> Vec<CopyOrder> {
        let report = CopyReport {
            key: self.exchange(region, &[]).0[0].key.clone(),
            end: Some(end),
            ..CopyReport::default()
        };
        let (orders, commands) = self.exchange(region, &[report]);
        commands.into_iter().for_each(|command| self.apply(command));
        orders
    }

    /// Returns the checkpoints that a region's TaskManager is ordered to fetch.
    fn fetched(&mut self, region: &str) -> Vec<u64> {
        let orders = self.exchange(region, &[]).0.into_iter();
        let fetches = orders.filter_map(|order| match order.task {
            CopyTask::Fetch(task) => Some(task.checkpoint),
            CopyTask::Delete { .. } => None,
        });
        fetches.collect()
    }
}

mod copying;
mod moving;
mod protecting;
mod simulation;
