//! Decides about orders to move the jobs to a region.

use super::{RegionView, millis};
use crate::registry::{Activation, Command, JobRecord};

/// The orders that change the active region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switch {
    /// Moves the jobs of the active region and of lost ones, at any time.
    Failover,
    /// Does the same, even if protected jobs repeat output.
    FailoverWithRepeats,
    /// Moves jobs back to a region that has proved to be stable.
    FailBack,
}

impl RegionView<'_> {
    /// Returns the command that moves jobs to `region`, or the reason why they can't move there.
    pub fn switch(&self, switch: Switch, region: &str) -> Result<Command, String> {
        if !self.is_live(region) {
            return Err(format!(
                "{region} has no TaskManager that reports; start one there with --region {region}"
            ));
        }
        if switch == Switch::FailBack {
            self.check_stable(region)?;
        }

        let is_away =
            |job: &JobRecord| job.spec.region() == Some(region) && job.placement.region != region;
        // If only the jobs that name this region return, the active one stays.
        let takes_only_own = switch == Switch::FailBack
            && region != self.settings.primary
            && region != self.active()
            && self.placed_jobs().any(|(_, job)| is_away(job));
        let follows = |job: &JobRecord| {
            let placement = &job.placement;
            let is_stranded = self.is_lost(&placement.region);
            match (switch, job.spec.region()) {
                (_, Some(chosen)) if chosen == region => true,
                _ if takes_only_own => false,
                (_, None) => true,
                _ if switch != Switch::FailBack && placement.region == self.active() => true,
                _ => is_stranded || placement.target.is_some(),
            }
        };
        let changes =
            |job: &JobRecord| job.placement.region != region || job.placement.target.is_some();

        let jobs: Vec<String> = self
            .placed_jobs()
            .filter(|(_, job)| follows(job) && changes(job))
            .map(|(id, _)| id.clone())
            .collect();
        if jobs.is_empty() && region == self.active() {
            return Err(format!("{region} is the active region already"));
        }

        Ok(Command::MoveJobs {
            jobs,
            region: region.to_owned(),
            activation: (!takes_only_own).then_some(Activation::Planned),
            allows_repeats: switch == Switch::FailoverWithRepeats
                && self.cluster_state.knows_protection(),
            at: self.now,
        })
    }

    /// Fails if a region was lost, and has not answered for the region timeout since.
    fn check_stable(&self, region: &str) -> Result<(), String> {
        let returned = self.state(region).and_then(|state| match state.lost {
            Some(_) => Some(self.now),
            None => state.returned,
        });

        let timeout = self.settings.region_timeout;
        match returned.map(|returned| self.now - returned) {
            Some(answered) if answered < millis(timeout) => Err(format!(
                "{region} has answered for {} s, and must for {} s before jobs return; wait, or move them now with \
                 `tidegate region failover {region}`",
                answered.max(0) / 1000,
                timeout.as_secs()
            )),
            _ => Ok(()),
        }
    }
}
