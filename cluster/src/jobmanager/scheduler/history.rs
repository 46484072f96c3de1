//! Keeps the history in the cluster state: the leaders, the TaskManagers, and the jobs that have ended.

use crate::jobmanager::state::Alive;
use crate::registry::{ClusterState, Command};
use std::time::Duration;

/// The most jobs that one command removes from the cluster state.
const MAX_FORGOTTEN: usize = 100;

/// The leader's view of the cluster.
pub(super) struct ClusterView<'a> {
    /// The number and the term of this leader.
    pub leader: (u64, u64),
    pub alive: &'a Alive<'a>,
    /// `true` once all live TaskManagers have had the time to report to this leader.
    pub has_all_reports: bool,
    /// The time without a report after which a TaskManager is lost.
    pub timeout: Duration,
    /// The time for which the cluster state keeps jobs that have ended.
    pub job_retention: Duration,
    pub now: i64,
}

impl ClusterView<'_> {
    /// Returns the commands that complete the history in the cluster state. If nothing is missing, there are none.
    pub fn missing_history(&self, state: &ClusterState) -> Vec<Command> {
        if !state.keeps_history() {
            return Vec::new();
        }

        let (member, term) = self.leader;
        let mut commands = Vec::new();
        if state.leaders.last().is_none_or(|latest| latest.term < term) {
            commands.push(Command::Lead { member, term, at: self.now });
        }
        self.list_taskmanagers(state, &mut commands);
        self.forget_old_jobs(state, &mut commands);
        commands
    }

    fn list_taskmanagers(&self, state: &ClusterState, commands: &mut Vec<Command>) {
        let is_listed =
            |id: &String| state.taskmanagers.get(id).is_some_and(|known| known.lost.is_none());

        // A TaskManager without slots is leaving.
        let new = self.alive.iter().filter(|(id, (_, report))| report.slots > 0 && !is_listed(id));
        commands.extend(new.map(|(id, (_, report))| Command::Enlist {
            taskmanager: (*id).clone(),
            host: report.host,
            folder: report.folder.clone(),
            instance: report.instance.clone(),
            at: self.now,
        }));

        for id in state.taskmanagers.keys().filter(|id| is_listed(id)) {
            let loss = match self.alive.get(id) {
                Some((_, report)) if report.slots > 0 => continue,
                Some(_) => None,
                None if !self.has_all_reports => continue,
                None => Some(format!("it has not reported for {} s", self.timeout.as_secs_f64())),
            };
            commands.push(Command::Release { taskmanager: id.clone(), loss, at: self.now });
        }
    }

    fn forget_old_jobs(&self, state: &ClusterState, commands: &mut Vec<Command>) {
        let retention = i64::try_from(self.job_retention.as_millis()).unwrap_or(i64::MAX);
        let limit = self.now.saturating_sub(retention);
        let jobs: Vec<String> = state
            .jobs
            .iter()
            .filter(|(_, job)| job.ended.is_some_and(|ended| ended < limit))
            .filter(|(id, job)| !state.is_awaited(id, job))
            .take(MAX_FORGOTTEN)
            .map(|(id, _)| id.clone())
            .collect();

        if !jobs.is_empty() {
            commands.push(Command::Forget { jobs });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobmanager::tests::report;
    use tidegate_actors::cluster_client::TaskManagerReport;
    use tidegate_actors::cluster_client::{JobOrder, JobSpec, OrderAction};

    const RETENTION: Duration = Duration::from_secs(1);

    fn state() -> ClusterState {
        let mut state = ClusterState::default();
        let upgraded = state.apply(Command::Upgrade { version: 3 });
        assert_eq!(upgraded, Ok(()));
        state
    }

    /// Applies what is missing for TaskManagers with these slots. Each uses the folder of its first letter.
    fn update(state: &mut ClusterState, alive: &[(&str, u32)], now: i64) -> usize {
        let report = |(id, slots): &(&str, u32)| {
            let report =
                TaskManagerReport { slots: *slots, folder: id[..1].to_owned(), ..report(&[]) };
            ((*id).to_owned(), report)
        };
        let reports: Vec<_> = alive.iter().map(report).collect();
        let view = ClusterView {
            leader: (1, 5),
            alive: &reports.iter().map(|(id, report)| (id, (Duration::ZERO, report))).collect(),
            has_all_reports: true,
            timeout: Duration::from_secs(5),
            job_retention: RETENTION,
            now,
        };
        let commands = view.missing_history(state);
        let count = commands.len();
        for command in commands {
            assert_eq!(state.apply(command), Ok(()));
        }
        count
    }

    fn lost(state: &ClusterState) -> Vec<&str> {
        let all = state.taskmanagers.iter();
        let lost = all.filter(|(_, known)| known.lost.is_some());
        lost.map(|(id, _)| id.as_str()).collect()
    }

    #[test]
    fn lost_taskmanagers_stay_in_the_record_until_they_return() {
        let mut state = state();
        update(&mut state, &[("a1", 1), ("b1", 1), ("c1", 1)], 1);
        assert_eq!(state.leaders.len(), 1);
        let same = [("a1", 1), ("b1", 1), ("c1", 1)];
        assert_eq!(update(&mut state, &same, 2), 0, "nothing has changed");
        update(&mut state, &[("a1", 1), ("c1", 0)], 3);
        assert_eq!(lost(&state), ["b1"], "somebody stopped c1");
        update(&mut state, &[("a1", 1), ("b2", 1)], 4);
        assert_eq!(lost(&state), Vec::<&str>::new(), "b1 was started again");
        update(&mut state, &[("a2", 1), ("b2", 1)], 5);
        assert_eq!(lost(&state), Vec::<&str>::new(), "a1 was replaced at once");
        assert_eq!(state.taskmanagers.len(), 2);
    }

    #[test]
    fn jobs_are_forgotten_some_time_after_their_end() {
        let mut state = state();
        for (job, at) in [("a", 10), ("b", 900)] {
            let (job, spec) = (job.to_owned(), JobSpec::default());
            let submit = Command::Submit { job: job.clone(), spec, at };
            assert_eq!(state.apply(submit), Ok(()));
            let order = JobOrder { id: "1".to_owned(), action: OrderAction::Cancel };
            assert_eq!(state.apply(Command::Order { job, order, at }), Ok(()));
        }
        update(&mut state, &[], 1_010);
        assert_eq!(state.jobs.len(), 2, "not yet");
        update(&mut state, &[], 1_011);
        assert_eq!(state.jobs.keys().collect::<Vec<_>>(), ["b"]);
    }
}
