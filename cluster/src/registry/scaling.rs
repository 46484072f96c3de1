//! The latest decisions of the autoscaler. Its cooldowns follow from them, so they survive a change of leader.

use super::{ClusterState, Refused};
use tidegate_actors::cluster_client::ScalingDecision;

/// The latest decisions that are kept for each job, and for the TaskManagers.
const MAX_DECISIONS: usize = 20;

impl ClusterState {
    /// Adds a decision about a job, or about the TaskManagers.
    pub(super) fn add_decision(
        &mut self,
        job: Option<&str>,
        decision: ScalingDecision,
    ) -> Result<(), Refused> {
        let decisions = match job {
            Some(job) => &mut self.running_job(job)?.decisions,
            None => &mut self.decisions,
        };

        if decisions.iter().all(|known| (known.at, known.action) != (decision.at, decision.action))
        {
            decisions.push(decision);
        }

        if decisions.len() > MAX_DECISIONS {
            // Decisions that have changed nothing go first, unless they are recent.
            let older = &decisions[..MAX_DECISIONS / 2];
            let index = older.iter().position(|decision| !decision.action.is_change()).unwrap_or(0);
            decisions.remove(index);
        }
        Ok(())
    }
}
