//! Tests for savepoints, and for the last checkpoint of a job.

use super::*;

#[test]
fn savepoints_run_one_at_a_time_and_ignore_the_minimum_pause() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    assert_eq!(rig.request(1, SavepointKind::Savepoint), []);
    assert_eq!(rig.request(1, SavepointKind::Savepoint), [], "sent twice");
    assert_eq!(rig.request(2, SavepointKind::Savepoint), []);
    let next = trigger(2, Savepoint);
    assert_eq!(rig.complete(1), [completed(1, false), next]);
    assert_eq!(rig.tick(500), [], "nothing beside a savepoint");
    let next = trigger(3, Savepoint);
    assert_eq!(rig.complete(2), [reply(1, Ok(2)), next]);
    let withdrawn = Event::AbortRequested { request: RequestId(2) };
    let answer = reply(2, Err("the request was withdrawn"));
    let next = trigger(4, Checkpoint);
    assert_eq!(rig.at(510, withdrawn), [aborted(3), answer, next]);
    assert_eq!(rig.coordinator.consecutive_failures(), 0);
}

#[test]
fn a_last_checkpoint_commits_the_end_of_all_input_and_is_retried() {
    let mut rig = Rig::new(CheckpointSettings::default());
    rig.coordinator = rig.coordinator.two_phase_sinks(true);
    assert_eq!(rig.tick(1_000_000), [], "no interval is set");
    assert_eq!(rig.drain(), [trigger(1, Checkpoint)]);
    assert_eq!(rig.decline(1, Phase::Async), [aborted(1)]);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(1_000_100));
    assert_eq!(rig.tick(1_000_100), [trigger(2, Checkpoint)]);
    assert_eq!(rig.complete(2), [completed(2, true), Action::Finish]);
    let answer = reply(1, Err("the job has ended"));
    assert_eq!(rig.request(1, SavepointKind::Savepoint), [answer]);
}

#[test]
fn the_last_checkpoint_waits_for_a_pending_one() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    assert_eq!(rig.drain(), []);
    assert_eq!(rig.complete(1), [completed(1, false), trigger(2, Checkpoint)]);
    for n in 2..=4 {
        rig.decline(n, Phase::Async);
        rig.tick(rig.now + 10_000);
    }
    let last = rig.decline(5, Phase::Async);
    assert!(matches!(last[1], Action::FailJob(_)), "retries are limited");
}

#[test]
fn without_checkpoints_and_two_phase_sinks_the_job_ends_at_once() {
    let mut rig = Rig::new(CheckpointSettings::default());
    assert_eq!(rig.drain(), [Action::Finish]);
}

#[test]
fn a_stop_savepoint_ends_the_job_and_a_failed_one_does_not() {
    let mut rig = Rig::new(every_100_ms());
    assert_eq!(rig.request(1, SavepointKind::Stop), [trigger(1, Stop)]);
    let refused = reply(2, Err("the job is being stopped already"));
    assert_eq!(rig.request(2, SavepointKind::Drain), [refused]);
    assert_eq!(rig.tick(900), [], "nothing beside it");
    let answer = reply(1, Err("task 0, subtask 1: no space left"));
    let goes_on = trigger(2, Checkpoint);
    assert_eq!(rig.decline(1, Phase::Async), [aborted(1), answer, goes_on]);
    assert_eq!(rig.request(3, SavepointKind::Stop), []);
    rig.acknowledge(2, 0);
    rig.acknowledge(2, 1);
    let actions = rig.outcome(2, Outcome::Published);
    assert_eq!(actions, [completed(2, false), trigger(3, Stop)]);
    let end = [completed(3, true), reply(3, Ok(3)), Action::Finish];
    assert_eq!(rig.complete(3), end);
    assert!(rig.coordinator.retained().eq([id(2)]), "savepoints don't count");
    let gone = Event::SubtaskGone { subtask: who(0) };
    assert_eq!(rig.at(rig.now, gone), [Action::PublicationsFinished], "before its last commit");
}

#[test]
fn a_job_stays_stopped_if_a_subtask_fails_while_the_savepoint_is_published() {
    let mut rig = Rig::new(every_100_ms());
    rig.request(1, SavepointKind::Stop);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    let gone = Event::SubtaskGone { subtask: who(0) };
    assert_eq!(rig.at(10, gone), []);
    assert!(!rig.coordinator.has_stopped(), "it may still fail");
    let answered = [reply(1, Ok(1)), Action::PublicationsFinished];
    assert_eq!(rig.outcome(1, Outcome::Published), answered);
    assert!(rig.coordinator.has_stopped());
}

#[test]
fn a_drain_ends_the_input_and_its_savepoint_is_the_last_checkpoint() {
    let mut rig = Rig::new(every_100_ms());
    assert_eq!(rig.request(1, SavepointKind::Drain), [Action::EndInput]);
    assert_eq!(rig.tick(900), [], "no checkpoint half way to the end");
    assert_eq!(rig.drain(), [trigger(1, Stop)]);
    assert_eq!(rig.decline(1, Phase::Async), [aborted(1)], "no answer yet");
    assert_eq!(rig.tick(1_000), [trigger(2, Stop)]);
    let gone = Event::SubtaskGone { subtask: who(0) };
    let answer = reply(1, Err("task 0, subtask 0 is gone"));
    assert_eq!(rig.at(1_000, gone), [answer, Action::PublicationsFinished]);
}
