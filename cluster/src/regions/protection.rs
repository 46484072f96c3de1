//! Decides when the output of a protected job stops waiting for a standby that is away.

use super::RegionView;
use crate::registry::{ClusterState, Command, JobRecord};
use std::collections::BTreeMap;

/// The wait of a run for the copy that follows checkpoint `released`.
#[derive(Debug)]
struct Wait {
    run: u64,
    released: u64,
    since: i64,
}

/// The jobs whose output waits for a copy. A new leader counts their time anew.
#[derive(Debug, Default)]
pub(super) struct OutputWaits(BTreeMap<String, Wait>);

impl OutputWaits {
    /// Suspends the protection of jobs that have waited for their standby timeout, or have lost their standby in a failover.
    pub fn suspend_overdue(&mut self, view: &RegionView<'_>, commands: &mut Vec<Command>) {
        let mut earlier = std::mem::take(&mut self.0);
        for (id, job) in view.placed_jobs() {
            let is_in_force = job.placement.protection.is_some_and(|known| !known.is_suspended);
            // Without a master, the standby is not the reason for a missing copy.
            if !is_in_force || job.address.is_none() || view.is_lost(&job.placement.region) {
                continue;
            }

            let run = job.run;
            let released = job.released_checkpoint();
            let mut is_overdue = false;
            if released < job.newest_checkpoint() {
                let since = earlier
                    .remove(id)
                    .filter(|wait| wait.run == run && wait.released == released)
                    .map_or(view.now, |wait| wait.since.min(view.now));
                self.0.insert(id.clone(), Wait { run, released, since });
                is_overdue =
                    standby_timeout_ms(job).is_some_and(|ms| view.now.abs_diff(since) >= ms);
            }

            if is_overdue || view.has_failed_over_to_last_region(job) {
                commands.push(Command::SuspendProtection { job: id.clone(), run, released });
            }
        }
    }
}

/// Returns the suspensions of a leader whose settings have no regions. It orders no copies, so each timeout would pass.
pub(crate) fn suspend_without_regions(state: &ClusterState) -> impl Iterator<Item = Command> {
    let limited = state.open_jobs().filter(|(_, job)| standby_timeout_ms(job).is_some());
    limited.filter_map(|(id, job)| {
        let released = job.placement.protection.filter(|known| !known.is_suspended)?.released;
        Some(Command::SuspendProtection { job: id.clone(), run: job.run, released })
    })
}

fn standby_timeout_ms(job: &JobRecord) -> Option<u64> {
    job.placement.traits.as_ref()?.protection?.standby_timeout_ms
}

impl<'a> RegionView<'a> {
    /// Returns `true` if a job's first output after a failover would wait for the very region that was lost.
    fn has_failed_over_to_last_region(&self, job: &'a JobRecord) -> bool {
        let placement = &job.placement;
        placement.last_move.as_ref().is_some_and(|change| change.is_failover)
            && job.released_checkpoint() <= placement.last_checkpoint
            && self.contacts.has_all_reports
            && self.standby_for(job).is_none()
    }

    /// Returns `true` if a live region has a copy that covers all visible output; `None` if the job doesn't ask for that.
    pub(super) fn is_protected(&self, job: &JobRecord) -> Option<bool> {
        let protection = job.placement.protection?;
        let mut copies = job.placement.copies.iter();
        let is_covered =
            copies.any(|(region, copy)| copy.id >= protection.released && self.is_live(region));
        Some(is_covered && !protection.is_suspended)
    }
}
