//! The region of a job and its copies in others, and the commands that move it.

use super::{Activation, ClusterState, JobRecord, Leftover, Protection, Refused};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate_actors::cluster_client::{
    CheckpointEntry, JobTraits, RegionMove, epoch_folder, storage_in,
};

/// The region of a job, and what it needs to resume in another one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// The region of all its processes; empty on a cluster without regions.
    pub region: String,
    /// The number of its moves so far. Each epoch has its own folder of checkpoints.
    pub epoch: u32,
    /// The highest number of a checkpoint in earlier epochs. It never falls, as sinks remember it.
    pub last_checkpoint: u64,
    /// The copy from which runs start, until the job has a checkpoint in this epoch.
    pub restore_from: Option<CheckpointEntry>,
    /// The newest whole copy in each other region.
    pub copies: BTreeMap<String, CheckpointEntry>,
    /// The move that was ordered, until it has happened.
    pub target: Option<MoveTarget>,
    /// The latest move.
    pub last_move: Option<RegionMove>,
    /// The properties that its program has reported.
    pub traits: Option<JobTraits>,
    /// The last checkpoint of the job's previous program. The upgrade has checked that the present one can resume from it.
    #[serde(skip_serializing_if = "is_zero")]
    pub upgraded_after: u64,
    /// The last checkpoint of the program before that. Copies up to it may not fit the present program.
    #[serde(skip_serializing_if = "is_zero")]
    pub unfit_until: u64,
    /// The state of its protection, if its program asks for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<Protection>,
}

pub(super) fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The order to move to another region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveTarget {
    /// The region.
    pub region: String,
    /// Time of the order.
    pub since: i64,
    /// `true` if the user accepts that a failover repeats output of a protected job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_repeats: bool,
}

impl Placement {
    pub(super) fn is_unused(&self) -> bool {
        *self == Placement::default()
    }

    /// Returns the parent of the job's folders, with `{region}`; `None` unless its program can send checkpoints.
    pub fn storage(&self) -> Option<&str> {
        let traits = self.traits.as_ref()?;
        Some(traits.storage.as_str()).filter(|storage| !storage.is_empty())
    }

    /// Records that another program follows this checkpoint, and forgets the copies that it may not fit.
    pub(crate) fn upgrade_after(&mut self, checkpoint: u64) {
        self.unfit_until = std::mem::replace(&mut self.upgraded_after, checkpoint);
        self.copies.retain(|_, copy| copy.id > self.unfit_until);
    }
}

impl JobRecord {
    /// Returns the number of the newest recorded checkpoint; 0 if there is none.
    pub fn newest_checkpoint(&self) -> u64 {
        self.checkpoints.last().map_or(0, |newest| newest.id)
    }

    /// Returns the highest number of a recorded checkpoint, including those that a failover has dropped.
    pub fn highest_checkpoint(&self) -> u64 {
        self.newest_checkpoint().max(self.placement.last_checkpoint)
    }

    /// Returns `true` if no attempt has started, so the job can start anywhere without a copy.
    pub fn has_never_started(&self) -> bool {
        self.checkpoints.is_empty() && self.earlier_attempts + self.attempt == 0
    }

    /// Returns `true` if the cluster state still is as the decision about a move has seen it.
    fn allows(&self, change: &RegionMove) -> bool {
        let copy = self.placement.copies.get(&change.to);
        let has_state = match copy {
            // Only this makes a planned move exact: no output after the checkpoint is committed.
            Some(copy) if !change.is_failover && copy.id != self.newest_checkpoint() => false,
            Some(copy) if change.is_failover && !self.can_fail_over_from(copy.id) => false,
            Some(copy) => copy.id == change.checkpoint,
            None => self.has_never_started(),
        };
        has_state
            && change.from == self.placement.region
            && change.last_checkpoint == self.highest_checkpoint()
    }

    /// Starts the next epoch, in another region.
    fn enter_region(&mut self, change: RegionMove) {
        if let Some(history) = self.history_mut() {
            history.add_move(&change);
        }

        let placement = &mut self.placement;
        placement.restore_from = placement.copies.remove(&change.to);
        if let Some(copy) = &placement.restore_from {
            // Later checkpoints belong to a history that the job leaves.
            placement.copies.retain(|_, other| other.id <= copy.id);
            // The region that the job leaves keeps its checkpoint as a copy. Not after a failover: the master of a lost
            // region may still run, and delete it.
            if !change.is_failover
                && let Some(newest) = self.checkpoints.last()
                && newest.id == copy.id
            {
                let original = CheckpointEntry { created: copy.created, ..newest.clone() };
                placement.copies.insert(change.from.clone(), original);
            }
            self.checkpoints.retain(|known| known.id < copy.id);
            self.checkpoints.push(copy.clone());
        }

        // The user's consent holds for one move, and a suspension for one standby.
        if let Some(target) = &mut placement.target {
            target.allows_repeats = false;
        }
        if let Some(protection) = &mut placement.protection {
            protection.is_suspended = false;
        }

        placement.region.clone_from(&change.to);
        placement.epoch += 1;
        placement.last_checkpoint = change.last_checkpoint;
        placement.target = placement.target.take().filter(|to| to.region != change.to);
        placement.last_move = Some(change);
        // The master has not failed, so the next run needs no back-off.
        self.is_replaced = true;
    }
}

impl ClusterState {
    pub(super) fn place_job(&mut self, job: &str, region: String) -> Result<(), Refused> {
        let record = self.running_job(job)?;
        if record.run == 0 || record.placement.region.is_empty() {
            record.placement.region = region;
        }
        Ok(())
    }

    pub(super) fn describe_job(
        &mut self,
        job: &str,
        run: u64,
        traits: JobTraits,
    ) -> Result<(), Refused> {
        let record = self.job_in_run(job, run)?;
        // An upgrade may protect a job that has committed output already.
        let protection = Protection { released: record.released_checkpoint(), is_suspended: false };
        record.placement.protection = traits.protection.map(|_| protection);
        record.placement.traits = Some(traits);
        Ok(())
    }

    pub(super) fn record_copy(
        &mut self,
        job: &str,
        epoch: u32,
        region: String,
        checkpoint: CheckpointEntry,
    ) -> Result<(), Refused> {
        let record = self.running_job(job)?;
        let is_usable = (record.placement.unfit_until + 1..=record.newest_checkpoint())
            .contains(&checkpoint.id);
        let placement = &mut record.placement;
        if epoch != placement.epoch || region == placement.region || !is_usable {
            return Err(Refused::Outdated(job.to_owned()));
        }
        if let Some(newer) = placement.copies.get(&region).filter(|copy| copy.id > checkpoint.id) {
            return Err(Refused::Older(newer.id));
        }

        if let Some(protection) = &mut placement.protection {
            protection.note_copy(checkpoint.id);
        }

        // The folders of earlier epochs are deleted once no copy in them is needed.
        let last = placement.last_checkpoint;
        placement.copies.retain(|_, copy| copy.id > last);
        placement.copies.insert(region, checkpoint);
        Ok(())
    }

    pub(super) fn move_jobs(
        &mut self,
        jobs: &[String],
        target: MoveTarget,
        activation: Option<Activation>,
    ) {
        for job in jobs {
            if let Ok(JobRecord { placement, .. }) = self.running_job(job) {
                let moves = placement.region != target.region;
                placement.target = moves.then(|| target.clone());
            }
        }

        if activation.is_some() {
            self.regions.active = target.region;
            self.regions.activation = activation;
        }
    }

    /// Moves a job to another region, before its next run starts there.
    pub(super) fn change_region(
        &mut self,
        job: &str,
        run: u64,
        change: RegionMove,
    ) -> Result<(), Refused> {
        let record = self.running_job(job)?;
        if run != record.next_run() {
            return Err(Refused::OtherRun(run));
        }
        if !record.allows(&change) {
            return Err(Refused::Outdated(job.to_owned()));
        }

        let leftovers = self.folders_of(job, change.at);
        self.regions.add_leftovers(leftovers);
        if change.is_failover {
            self.regions.failovers += 1;
        } else {
            self.regions.planned_moves += 1;
        }

        self.running_job(job)?.enter_region(change);
        Ok(())
    }

    /// Marks the copies of a job that has ended for deletion. Its own checkpoints follow its settings.
    pub(super) fn leave_copies(&mut self, job: &str, at: i64) {
        let mut leftovers = self.folders_of(job, at);
        leftovers.retain(|folder| folder.only_copies);
        self.regions.add_leftovers(leftovers);
    }

    /// Returns the folders of a job's present epoch in all regions. One without a recorded copy may have a part of one.
    fn folders_of(&self, job: &str, since: i64) -> Vec<Leftover> {
        let Some(record) = self.jobs.get(job).filter(|job| job.newest_checkpoint() > 0) else {
            return Vec::new();
        };
        let placement = &record.placement;
        let Some(storage) = placement.storage() else {
            return Vec::new();
        };

        self.regions
            .states
            .iter()
            .filter(|(_, region)| region.has_reported)
            .map(|(region, _)| Leftover {
                job: job.to_owned(),
                region: region.clone(),
                storage: storage_in(storage, region),
                folder: epoch_folder(job, placement.epoch),
                only_copies: *region != placement.region,
                since,
            })
            .collect()
    }
}
