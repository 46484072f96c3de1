//! Commands that arrive late, twice, or from a run that was replaced.

mod stored;

use super::jobs::MAX_ENDED_JOBS;
use super::*;
use tidegate_actors::cluster_client::{CheckpointEntry, JobEnd, JobOrder, JobSpec, OrderAction};
use tidegate_actors::journal::JobStatus;

fn submitted() -> ClusterState {
    let mut state = ClusterState::default();
    let (job, spec) = ("a".to_owned(), JobSpec::default());
    state.apply(Command::Submit { job, spec, at: 1 }).expect("it is new");
    state
}

fn start(run: u64) -> Command {
    Command::Begin {
        job: "a".to_owned(),
        run,
        master: "tm".to_owned(),
        workers: Vec::new(),
        loss: None,
        region: None,
        at: 2,
    }
}

fn end(run: u64) -> Command {
    let end = JobEnd { status: JobStatus::Finished, error: None, result: None, last: None };
    Command::End { job: "a".to_owned(), run, end: Box::new(end), at: 9 }
}

#[test]
fn a_run_that_was_replaced_changes_nothing() {
    let mut state = submitted();
    assert_eq!(state.apply(start(1)), Ok(()));
    assert_eq!(state.apply(start(1)), Err(Refused::OtherRun(1)), "sent twice");
    assert_eq!(state.apply(start(2)), Ok(()));
    assert_eq!(state.apply(end(1)), Err(Refused::OtherRun(1)));
    assert_eq!(state.apply(end(2)), Ok(()));
    assert_eq!(state.apply(start(3)), Err(Refused::Ended("a".to_owned())));
    assert_eq!(state.jobs["a"].status, JobStatus::Finished);
}

#[test]
fn only_the_latest_run_completes_checkpoints_and_their_numbers_never_go_back() {
    let mut state = submitted();
    let complete = |run, id| Command::Complete {
        job: "a".to_owned(),
        checkpoint: CheckpointEntry { run, id, location: format!("/checkpoints/{id}"), created: 0 },
    };
    state.apply(start(1)).expect("it is the first run");
    assert_eq!(state.apply(complete(1, 0)), Ok(()), "it starts without one");
    assert_eq!(state.apply(complete(1, 3)), Ok(()));
    assert_eq!(state.apply(complete(1, 3)), Ok(()), "sent twice");
    state.apply(start(2)).expect("the master was lost");
    assert_eq!(state.apply(complete(1, 4)), Err(Refused::OtherRun(1)));
    assert_eq!(state.apply(complete(2, 0)), Err(Refused::Older(3)));
    assert_eq!(state.apply(complete(2, 3)), Ok(()), "it resumes from 3");
    assert_eq!(state.apply(complete(2, 5)), Ok(()));
    let ids = state.jobs["a"].checkpoints.iter().map(|entry| entry.id);
    assert_eq!(ids.collect::<Vec<_>>(), [3, 5]);
}

#[test]
fn the_delay_before_the_next_run_grows_with_each_quick_loss_of_a_master() {
    let mut state = submitted();
    let delay = |state: &ClusterState| {
        let job = &state.jobs["a"];
        (2..200_000).take_while(|now| job.must_back_off(*now)).count()
    };
    let mut delays = Vec::new();
    for run in 1..=9 {
        state.apply(start(run)).expect("it is the next run");
        delays.push(delay(&state));
    }
    let expected = [0, 1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000];
    assert_eq!(delays, expected);
    let hour_ago = 2 - 3_600_000;
    assert!(!state.jobs["a"].must_back_off(hour_ago), "a clock was set back");
}

#[test]
fn a_token_keeps_its_name_until_it_is_removed() {
    let mut state = ClusterState::default();
    let grant = |hash: &str| Command::Grant {
        name: "ci".to_owned(),
        token: Token { role: Role::Submit, hash: hash.to_owned(), created: 1 },
    };
    assert_eq!(state.apply(grant("a")), Ok(()));
    assert_eq!(state.apply(grant("a")), Ok(()), "sent twice");
    let used = Refused::UsedName("ci".to_owned());
    assert_eq!(state.apply(grant("b")), Err(used));
    let name = "ci".to_owned();
    assert_eq!(state.apply(Command::Revoke { name }), Ok(()));
    assert_eq!(state.apply(grant("b")), Ok(()));
}

#[test]
fn a_job_without_a_run_is_cancelled_immediately() {
    let mut state = submitted();
    let order = JobOrder { id: "1".to_owned(), action: OrderAction::Cancel };
    let job = "a".to_owned();
    let cancel = Command::Order { job, order, at: 5 };
    assert_eq!(state.apply(cancel), Ok(()));
    let record = &state.jobs["a"];
    assert_eq!((record.status, record.ended), (JobStatus::Canceled, Some(5)));
}

#[test]
fn the_record_survives_as_json() {
    let mut state = submitted();
    state.apply(start(1)).expect("it is the first run");
    let text = serde_json::to_vec(&state).expect("it is encoded");
    assert_eq!(serde_json::from_slice::<ClusterState>(&text).expect("it is read"), state);
}

#[test]
fn the_oldest_of_many_ended_jobs_are_forgotten() {
    let mut state = ClusterState::default();
    for n in 0..MAX_ENDED_JOBS as i64 + 5 {
        let job = format!("{n:05}");
        let spec = JobSpec::default();
        let submit = Command::Submit { job: job.clone(), spec, at: n };
        state.apply(submit).expect("it is new");
        let order = JobOrder { id: "1".to_owned(), action: OrderAction::Cancel };
        state.apply(Command::Order { job, order, at: n }).expect("it waits");
    }
    state.forget_ended_jobs();
    assert_eq!(state.jobs.len(), MAX_ENDED_JOBS);
    assert!(!state.jobs.contains_key("00004") && state.jobs.contains_key("00005"));
}

#[test]
fn an_attempt_counts_once_even_if_several_processes_crash_and_a_checkpoint_resets_the_count() {
    let mut state = submitted();
    let crash = |run, attempt| Command::CountCrash { job: "a".to_owned(), run, attempt };
    let count = |state: &ClusterState| state.jobs["a"].crashes.count;
    state.apply(start(1)).expect("it is the first run");
    for (attempt, expected) in [(0, 1), (0, 1), (2, 2), (1, 2)] {
        assert_eq!(state.apply(crash(1, attempt)), Ok(()));
        assert_eq!(count(&state), expected, "attempt {attempt}");
    }
    state.apply(start(2)).expect("the master was lost");
    assert_eq!(state.apply(crash(1, 3)), Err(Refused::OtherRun(1)));
    assert_eq!(state.apply(crash(2, 0)), Ok(()));
    assert_eq!(count(&state), 3, "it outlives the master");
    let checkpoint = |id| Command::Complete {
        job: "a".to_owned(),
        checkpoint: CheckpointEntry { run: 2, id, location: String::new(), created: 0 },
    };
    assert_eq!(state.apply(checkpoint(0)), Ok(()), "it starts without one");
    assert_eq!(count(&state), 3);
    assert_eq!(state.apply(checkpoint(1)), Ok(()));
    assert_eq!(state.apply(crash(2, 0)), Ok(()), "seen again");
    assert_eq!(count(&state), 0);
}

#[test]
fn a_record_without_crashes_can_be_read_and_upgraded() {
    let mut state = submitted();
    state.apply(start(1)).expect("it is the first run");
    let mut older = serde_json::to_value(&state).expect("it is encoded");
    let job = older["jobs"]["a"].as_object_mut();
    job.expect("it is there").remove("crashes");
    let mut read: ClusterState = serde_json::from_value(older).expect("it is read");
    assert_eq!(read, state);
    assert!(!read.counts_crashes(), "an older JobManager may share it");
    assert_eq!(read.apply(Command::Upgrade { version: 2 }), Ok(()));
    assert!(read.counts_crashes());
}
