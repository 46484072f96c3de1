//! Starts of jobs after others with the same state or name.

use super::*;
use tidegate_actors::cluster_client::{CheckpointEntry, JobEnd, SETTINGS_VARIABLE};
use tidegate_actors::journal::JobStatus;

fn orders(arguments: &str) -> JobSpec {
    JobSpec {
        name: "orders".to_owned(),
        arguments: arguments.split_whitespace().map(str::to_owned).collect(),
        ..JobSpec::default()
    }
}

/// Returns a record in which the job `a` was started by its name, and has failed after a checkpoint.
fn after_a_failure(spec: JobSpec) -> ClusterState {
    let mut state = ClusterState { version: 5, ..ClusterState::default() };
    state.start("a", spec, Origin::Name).unwrap();
    state.checkpoint("a");
    state.end("a", JobStatus::Failed);
    state
}

impl ClusterState {
    fn command(&self, id: &str, spec: JobSpec, origin: Origin<'_>) -> Result<Command, String> {
        Ok(self.start_command(id.to_owned(), self.plan_start(spec, origin)?, 0))
    }

    /// Starts a job, and returns its arguments.
    fn start(&mut self, id: &str, spec: JobSpec, origin: Origin<'_>) -> Result<String, String> {
        self.apply(self.command(id, spec, origin)?).unwrap();
        Ok(self.jobs[id].spec.arguments.join(" "))
    }

    fn resume(&mut self, id: &str, earlier: &str) -> Result<String, String> {
        self.start(id, self.jobs[earlier].spec.clone(), Origin::Job(earlier))
    }

    fn checkpoint(&mut self, job: &str) {
        let checkpoint =
            CheckpointEntry { run: 0, id: 7, location: format!("/{job}/chk-7"), created: 0 };
        self.complete_checkpoint(job, checkpoint).unwrap();
    }

    fn end(&mut self, job: &str, status: JobStatus) {
        self.end_job(job, 0, JobEnd::without_result(status, None), 0).unwrap();
    }
}

#[test]
fn of_two_starts_at_the_same_time_one_wins_and_the_other_names_it() {
    let ways = [
        ("", Origin::Job("a")),
        ("", Origin::Name),
        ("--restore=file:///a/chk-7/", Origin::Arguments),
    ];
    for (arguments, origin) in ways {
        for (other_arguments, other_origin) in ways {
            let mut state = after_a_failure(orders(""));
            let first = state.command("b", orders(arguments), origin).unwrap();
            let second = state.command("c", orders(other_arguments), other_origin).unwrap();

            assert_eq!(state.apply(first.clone()), Ok(()));
            assert_eq!(state.apply(first), Ok(()), "a repetition is harmless");
            assert_eq!(state.apply(second), Err(Refused::Outdated("b".to_owned())));

            let refusal = state.start("c", orders(other_arguments), other_origin).unwrap_err();
            assert!(refusal.starts_with("job b "), "{refusal}");
        }
    }
}

#[test]
fn a_job_without_a_checkpoint_of_its_own_resumes_where_it_started() {
    let mut state = after_a_failure(orders(""));
    for (id, earlier) in [("b", "a"), ("c", "b"), ("d", "a")] {
        assert_eq!(state.resume(id, earlier).unwrap(), "--restore /a/chk-7");
        if id == "d" {
            state.checkpoint(id);
        }
        state.end(id, JobStatus::Failed);
    }

    for earlier in ["a", "b", "c"] {
        assert!(state.resume("e", earlier).unwrap_err().starts_with("job d has continued"));
    }
}

#[test]
fn a_start_by_name_keeps_the_newest_state_unless_the_user_asks_for_other_state() {
    for (arguments, origin, expected) in [
        ("--fixed", Origin::Name, "--fixed --restore /a/chk-7"),
        ("--restore /first", Origin::Name, "--restore /a/chk-7"),
        ("--restore /other", Origin::Name, "--restore /other"),
        ("--fixed", Origin::NameWithoutState, "--fixed"),
    ] {
        let mut state = after_a_failure(orders("--restore /first"));
        assert!(state.is_awaited("a", &state.jobs["a"]));

        assert_eq!(state.start("b", orders(arguments), origin).unwrap(), expected);
        state.checkpoint("b");
        assert!(!state.is_awaited("a", &state.jobs["a"]));
    }
}

#[test]
fn deleted_checkpoints_are_refused_with_the_setting() {
    let settings =
        r#"{"execution.checkpointing.externalized-checkpoint-retention":"DELETE_ON_CANCELLATION"}"#;
    let environment = vec![(SETTINGS_VARIABLE.to_owned(), settings.to_owned())];
    let mut state = after_a_failure(JobSpec { environment, ..orders("") });
    state.resume("b", "a").unwrap();
    state.checkpoint("b");
    state.end("b", JobStatus::Canceled);

    let refusal = state.resume("c", "b").unwrap_err();
    assert!(
        refusal.ends_with("externalized-checkpoint-retention is DELETE_ON_CANCELLATION"),
        "{refusal}"
    );
    let refusal = state.start("c", orders(""), Origin::Name).unwrap_err();
    assert!(
        refusal.contains("--restore PATH") && refusal.contains("--job-without-state"),
        "{refusal}"
    );
}

#[test]
fn a_copy_with_another_name_runs_beside_the_line() {
    let mut state = after_a_failure(orders(""));
    state.resume("b", "a").unwrap();

    let copy = JobSpec { name: "trial".to_owned(), ..orders("--restore /a/chk-7") };
    state.start("c", copy, Origin::Arguments).unwrap();
    state.end("b", JobStatus::Canceled);
    assert!(state.resume("d", "b").is_ok());
}

/// The released JobManager wrote this log for a job that was upgraded and stopped.
#[test]
fn a_job_in_a_record_of_version_4_is_resumed_once() {
    for version in [4, 5] {
        let mut state = ClusterState::default();
        for line in include_str!("../version-4.jsonl").lines() {
            assert_eq!(state.apply(serde_json::from_str(line).unwrap()), Ok(()), "{line}");
        }
        let stopped = state.jobs.keys().next().unwrap().clone();
        state.apply(Command::Upgrade { version }).unwrap();

        assert!(state.start("b", orders(""), Origin::Name).unwrap().contains("/savepoint-8-"));
        assert!(state.resume("c", &stopped).unwrap_err().starts_with("job b "));

        let stored = serde_json::to_string(&state).unwrap();
        assert_eq!(
            stored.contains("lineage"),
            version == 5,
            "older JobManagers have the same record"
        );
        assert_eq!(
            serde_json::from_str::<ClusterState>(&stored).unwrap().jobs["b"],
            state.jobs["b"]
        );
    }
}
