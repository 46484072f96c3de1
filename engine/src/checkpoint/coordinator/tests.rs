//! Tests each rule of the checkpoint protocol.

mod progress;
mod savepoints;

use super::*;
use crate::checkpoint::protocol::{Outcome, Phase, Publication};
use crate::checkpoint::{AlignmentType, Barrier, Notice, Timing};
use std::time::Duration;

type Actions = Vec<Action<u64>>;

/// A coordinator of two subtasks with a checkpoint interval of 100 ms, and the current time.
struct Rig {
    coordinator: Coordinator<u64>,
    now: i64,
}

fn id(n: u64) -> CheckpointId {
    CheckpointId(n)
}

fn who(subtask: u32) -> SubtaskRef {
    SubtaskRef { task: 0, subtask }
}

fn every_100_ms() -> CheckpointSettings {
    CheckpointSettings {
        timeout: Duration::from_millis(1_000),
        ..CheckpointSettings::every(Duration::from_millis(100))
    }
}

impl Rig {
    fn new(settings: CheckpointSettings) -> Self {
        let subtasks = vec![who(0), who(1)];
        let coordinator = Coordinator::new(settings, subtasks, id(1), Timestamp(0));
        Rig { coordinator, now: 0 }
    }

    fn at(&mut self, now: i64, event: Event<u64>) -> Actions {
        self.now = now;
        self.coordinator.handle(event, Timestamp(now))
    }

    fn tick(&mut self, now: i64) -> Actions {
        self.at(now, Event::Tick)
    }

    fn acknowledge(&mut self, n: u64, subtask: u32) -> Actions {
        let event = Event::SnapshotAcknowledged {
            id: id(n),
            subtask: who(subtask),
            file: n * 10 + u64::from(subtask),
            bytes: 100,
            timing: Timing::default(),
        };
        self.at(self.now, event)
    }

    fn outcome(&mut self, n: u64, outcome: Outcome) -> Actions {
        self.at(self.now, Event::MetadataPublished { id: id(n), outcome })
    }

    fn decline(&mut self, n: u64, phase: Phase) -> Actions {
        let (subtask, reason) = (who(1), "no space left".to_owned());
        let event = Event::SnapshotDeclined { id: id(n), subtask, reason, phase };
        self.at(self.now, event)
    }

    fn request(&mut self, n: u64, kind: SavepointKind) -> Actions {
        let request = RequestId(n);
        self.at(self.now, Event::SavepointRequested { request, kind })
    }

    fn drain(&mut self) -> Actions {
        let first = self.at(self.now, Event::Drained { subtask: who(0) });
        assert_eq!(first, []);
        self.at(self.now, Event::Drained { subtask: who(1) })
    }

    /// Acknowledges the snapshots of all subtasks and publishes the checkpoint.
    fn complete(&mut self, n: u64) -> Actions {
        self.acknowledge(n, 0);
        assert!(matches!(self.acknowledge(n, 1)[..], [Action::Publish(_)]));
        self.outcome(n, Outcome::Published)
    }
}

fn trigger(n: u64, kind: BarrierKind) -> Action<u64> {
    let passing = AlignmentType::Aligned;
    let id = id(n);
    Action::Trigger(Barrier { id, kind, alignment: passing })
}

fn completed(n: u64, last: bool) -> Action<u64> {
    Action::Notify(Notice::Completed { id: id(n), last })
}

fn unknown() -> Outcome {
    Outcome::Unknown("no space left".to_owned())
}

fn aborted(n: u64) -> Action<u64> {
    Action::Notify(Notice::Aborted { id: id(n) })
}

fn reply(request: u64, result: Result<u64, &str>) -> Action<u64> {
    Action::ReplySavepoint {
        request: RequestId(request),
        result: result.map(id).map_err(str::to_owned),
    }
}

use BarrierKind::{Checkpoint, Savepoint, Stop};

#[test]
fn a_checkpoint_is_triggered_published_and_only_then_complete() {
    let mut rig = Rig::new(every_100_ms());
    assert_eq!(rig.tick(99), []);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(100));
    assert_eq!(rig.tick(100), [trigger(1, Checkpoint)]);
    assert_eq!(rig.acknowledge(1, 1), []);
    let published = rig.acknowledge(1, 0);
    let expected = Publication {
        id: id(1),
        kind: Checkpoint,
        request: None,
        last: false,
        recovery_point: true,
        triggered: Timestamp(100),
        files: vec![(who(0), 10), (who(1), 11)],
    };
    assert_eq!(published, [Action::Publish(expected)]);
    assert_eq!(rig.tick(5_000), [], "no timeout while it is published");
    assert_eq!(rig.outcome(1, Outcome::Published), [completed(1, false)]);
    assert_eq!(rig.outcome(1, Outcome::Published), [], "sent twice");
    assert_eq!(rig.coordinator.ignored().outcome, 1);
}

#[test]
fn the_minimum_pause_is_kept_and_missed_checkpoints_are_skipped() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    rig.now = 480;
    assert_eq!(rig.complete(1), [completed(1, false)]);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(530));
    assert_eq!(rig.tick(530), [trigger(2, Checkpoint)]);
    rig.now = 535;
    rig.complete(2);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(630));
}

#[test]
fn late_duplicate_and_unknown_acknowledgements_are_counted_and_ignored() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    assert_eq!(rig.acknowledge(7, 0), []);
    assert_eq!(rig.acknowledge(1, 0), []);
    assert_eq!(rig.acknowledge(1, 0), [], "the same subtask twice");
    assert_eq!(rig.acknowledge(1, 9), [], "no such subtask");
    rig.acknowledge(1, 1);
    rig.outcome(1, Outcome::Published);
    assert_eq!(rig.acknowledge(1, 1), [], "its files are in use");
    rig.tick(200);
    assert_eq!(rig.tick(1_200), [aborted(2)]);
    let discard = Action::Discard { id: id(2), files: vec![(who(0), 20)] };
    assert_eq!(rig.acknowledge(2, 0), [discard]);
    let ignored = rig.coordinator.ignored();
    assert_eq!((ignored.late, ignored.duplicate, ignored.stranger), (3, 1, 1));
}

#[test]
fn an_unknown_outcome_is_looked_up_until_it_is_known() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    let look = Action::Resolve { id: id(1) };
    assert_eq!(rig.outcome(1, unknown()), std::slice::from_ref(&look));
    assert_eq!(rig.outcome(1, unknown()), []);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(200));
    assert_eq!(rig.tick(200), std::slice::from_ref(&look));
    assert_eq!(rig.outcome(1, unknown()), []);
    assert_eq!(rig.tick(399), []);
    assert_eq!(rig.decline(1, Phase::Async), [], "too late to decline");
    assert_eq!(rig.tick(400), [look]);
    assert_eq!(rig.outcome(1, Outcome::Published), [completed(1, false)]);
}

/// Returns the reason for which the latest checkpoint has failed.
fn last_failure(rig: &Rig) -> String {
    rig.coordinator.history().latest.failed.clone().unwrap().failure_message.unwrap()
}

#[test]
fn a_failure_after_an_unknown_outcome_has_the_first_error() {
    let mut rig = Rig::new(CheckpointSettings { tolerable_failures: 0, ..every_100_ms() });
    rig.tick(100);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    rig.outcome(1, unknown());
    rig.outcome(1, Outcome::Unknown("the lookup has failed".to_owned()));
    rig.tick(200);

    let actions = rig.outcome(1, Outcome::Failed("it is missing".to_owned()));
    let reason = "1 checkpoints failed in a row and 0 are tolerated; the last one: it is missing, after this error: no space left";
    assert!(actions.contains(&Action::FailJob(reason.to_owned())), "{actions:?}");
}

#[test]
fn a_checkpoint_that_fails_because_of_another_one_has_its_cause() {
    let two_at_once = || {
        let mut rig = Rig::new(CheckpointSettings { max_concurrent: 2, ..every_100_ms() });
        rig.tick(100);
        rig.tick(200);
        rig
    };

    let mut rig = two_at_once();
    for (n, subtask) in [(1, 0), (1, 1), (2, 0), (2, 1)] {
        rig.acknowledge(n, subtask);
    }
    rig.outcome(1, unknown());
    rig.tick(1_200);
    assert!(last_failure(&rig).ends_with("an earlier one, after this error: no space left"));

    let mut rig = two_at_once();
    rig.decline(2, Phase::Async);
    let first = rig.coordinator.history().history.iter().find(|figures| figures.id == id(1));
    assert!(first.unwrap().failure_message.as_ref().unwrap().ends_with("no space left"));
}

#[test]
fn failures_in_a_row_are_tolerated_up_to_the_limit() {
    let mut rig = Rig::new(every_100_ms());
    let mut now = 0;
    for n in 1..=3 {
        now += 200;
        assert_eq!(rig.tick(now), [trigger(n, Checkpoint)]);
        assert_eq!(rig.decline(n, Phase::Async), [aborted(n)]);
    }
    assert_eq!(rig.tick(800), [trigger(4, Checkpoint)]);
    assert_eq!(rig.complete(4), [completed(4, false)]);
    assert_eq!(rig.coordinator.consecutive_failures(), 0);
    now = 800;
    for n in 5..=8 {
        now += 200;
        rig.tick(now);
        rig.acknowledge(n, 0);
        rig.acknowledge(n, 1);
        let actions = rig.outcome(n, Outcome::Failed("disk full".into()));
        assert_eq!(actions[0], aborted(n));
        assert!(matches!(actions[1], Action::Discard { .. }));
        if n == 8 {
            let Action::FailJob(reason) = &actions[2] else {
                panic!("{actions:?}");
            };
            assert!(reason.contains("disk full") && reason.contains("4 checkpoints"));
            assert_eq!(actions[3..], [Action::PublicationsFinished]);
        } else {
            assert_eq!(actions.len(), 2);
        }
    }
    assert_eq!(rig.tick(9_000), [], "the job has failed");
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp::MAX);
}

#[test]
fn a_snapshot_that_fails_in_its_sync_phase_fails_the_job() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    let actions = rig.decline(1, Phase::Sync);
    assert!(matches!(&actions[..], [Action::FailJob(_), Action::PublicationsFinished]));
}

#[test]
fn lost_subtasks_are_replaced_after_the_publication_and_nothing_is_triggered_meanwhile() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    rig.at(110, Event::Drained { subtask: who(0) });
    let lost = || Event::SubtasksLost { subtasks: vec![who(0)], reason: "it panicked".to_owned() };
    assert_eq!(rig.at(120, lost()), [], "checkpoint 1 may still count");
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp::MAX);
    let actions = rig.outcome(1, Outcome::Published);
    assert_eq!(actions, [completed(1, false), Action::PublicationsFinished]);
    assert_eq!(rig.tick(900), [], "a subtask is missing");
    // The one that replaces it reads its input again.
    rig.at(910, Event::Drained { subtask: who(1) });
    assert_eq!(rig.at(920, Event::SubtasksReplaced), [], "it has read nothing");
    assert_eq!(rig.tick(1_020).len(), 1);
    assert_eq!(rig.coordinator.consecutive_failures(), 0);
    // Another failure aborts the checkpoint that has begun.
    let actions = rig.at(1_030, lost());
    assert_eq!(actions, [aborted(2), Action::PublicationsFinished]);
}

#[test]
fn subtasks_that_fail_after_the_last_checkpoint_end_the_attempt() {
    let mut rig = Rig::new(every_100_ms());
    rig.request(7, SavepointKind::Stop);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    let lost = Event::SubtasksLost { subtasks: vec![who(0)], reason: "it panicked".to_owned() };
    assert_eq!(rig.at(120, lost), [Action::FailAttempt]);
    let actions = rig.outcome(1, Outcome::Published);
    assert_eq!(actions, [reply(7, Ok(1)), Action::PublicationsFinished]);
}

#[test]
fn a_failed_attempt_ends_only_after_its_publication() {
    let mut rig = Rig::new(every_100_ms());
    rig.tick(100);
    rig.acknowledge(1, 0);
    rig.acknowledge(1, 1);
    let gone = Event::SubtaskGone { subtask: who(0) };
    assert_eq!(rig.at(120, gone), []);
    assert_eq!(rig.outcome(1, unknown()), [Action::Resolve { id: id(1) }]);
    assert_eq!(rig.outcome(1, Outcome::Published), [Action::PublicationsFinished]);
    assert!(rig.coordinator.retained().eq([id(1)]));
}

#[test]
fn a_checkpoint_subsumes_the_oldest_one_and_a_savepoint_does_not() {
    let mut rig = Rig::new(every_100_ms());
    rig.coordinator = rig.coordinator.retaining([id(0)]);
    for n in 1..=2 {
        rig.tick(n as i64 * 200);
        assert_eq!(rig.complete(n), [completed(n, false)]);
    }
    assert_eq!(rig.request(1, SavepointKind::Savepoint), [trigger(3, Savepoint)]);
    assert_eq!(rig.complete(3), [reply(1, Ok(3))], "a savepoint commits and subsumes nothing");
    rig.tick(600);
    let superfluous = Action::Subsumed(vec![id(0)]);
    assert_eq!(rig.complete(4), [completed(4, false), superfluous]);
    assert!(rig.coordinator.retained().eq([id(1), id(2), id(4)]));
}

#[test]
fn a_complete_checkpoint_ends_older_concurrent_ones() {
    let mut rig = Rig::new(CheckpointSettings { max_concurrent: 3, ..every_100_ms() });
    for n in 1..=3 {
        assert_eq!(rig.tick(n as i64 * 100), [trigger(n, Checkpoint)]);
    }
    assert_eq!(rig.tick(400), [], "three are enough");
    rig.acknowledge(1, 0);
    rig.acknowledge(2, 0);
    assert!(matches!(rig.acknowledge(2, 1)[..], [Action::Publish(_)]));
    assert_eq!(rig.acknowledge(1, 1), [], "one publication at a time");
    rig.acknowledge(3, 0);
    assert_eq!(rig.acknowledge(3, 1), []);
    let actions = rig.outcome(2, Outcome::Published);
    assert_eq!(actions[0], completed(2, false));
    assert!(matches!(actions[1], Action::Discard { id: CheckpointId(1), .. }));
    assert!(matches!(&actions[2], Action::Publish(p) if p.id == id(3)));
    assert_eq!(actions.len(), 3);
}

#[test]
fn an_aborted_checkpoint_ends_older_concurrent_ones_and_counts_once() {
    let mut rig = Rig::new(CheckpointSettings { max_concurrent: 3, ..every_100_ms() });
    for n in 1..=3 {
        rig.tick(n as i64 * 100);
    }
    rig.acknowledge(1, 0);
    let discard = Action::Discard { id: id(1), files: vec![(who(0), 10)] };
    assert_eq!(rig.decline(2, Phase::Async), [aborted(2), discard]);
    let pending: Vec<_> = rig.coordinator.under_way().collect();
    assert_eq!(pending, [(id(3), Checkpoint)]);
    assert_eq!(rig.coordinator.consecutive_failures(), 1);
}

#[test]
fn the_history_holds_the_outcome_of_each_checkpoint() {
    use crate::checkpoint::history::CheckpointStatus::{Completed, Failed, InProgress};
    let mut rig = Rig::new(CheckpointSettings { retained: 1, history: 3, ..every_100_ms() });
    rig.coordinator = rig.coordinator.restored(id(0));
    for n in 1..=2 {
        rig.tick(n as i64 * 200);
        rig.now += 10;
        rig.complete(n);
    }
    rig.tick(600);
    rig.decline(3, Phase::Async);
    rig.request(1, SavepointKind::Savepoint);
    rig.now += 5;
    rig.acknowledge(4, 1);
    let history = rig.coordinator.history();
    let all = history.history.iter().map(|f| (f.id.0, f.status, f.discarded));
    let expected = [(4, InProgress, false), (3, Failed, false), (2, Completed, false)];
    assert!(all.eq(expected), "{history:?}");
    let newest = &history.history[0];
    assert_eq!((newest.num_acknowledged_subtasks, newest.state_size), (1, 100));
    assert_eq!((newest.end_to_end_duration, newest.is_savepoint), (5, true));
    let failed = history.latest.failed.as_ref().unwrap();
    assert!(failed.failure_message.as_ref().unwrap().contains("no space left"));
    assert_eq!(history.summary().state_size.avg, 200);
    assert_eq!(history.summary().end_to_end_duration.max, 10);
    let json = serde_json::to_value(history).unwrap();
    let counts = r#"{"restored":1,"total":4,"in_progress":1,"completed":2,"failed":1}"#;
    assert_eq!(json["counts"], serde_json::from_str::<serde_json::Value>(counts).unwrap());
    assert_eq!(json["history"][0]["checkpoint_type"], "SAVEPOINT");
    assert_eq!(json["history"][2]["subtasks"][1]["task"], 0);
    assert_eq!(json["latest"]["completed"]["id"], 2);
    let again: CheckpointHistory = serde_json::from_value(json).unwrap();
    assert_eq!(&again, history);
}

#[test]
fn a_checkpoint_becomes_unaligned_when_its_alignment_times_out() {
    let passing = |passing| Barrier { alignment: passing, ..Barrier::checkpoint(1) };
    let mut rig = Rig::new(CheckpointSettings {
        unaligned: true,
        aligned_timeout: Duration::from_millis(30),
        ..every_100_ms()
    });
    let at_first = passing(AlignmentType::AlignedWithTimeout);
    assert_eq!(rig.tick(100), [Action::Trigger(at_first)]);
    assert_eq!(rig.coordinator.next_wakeup(), Timestamp(130));
    let then = passing(AlignmentType::Unaligned);
    assert_eq!(rig.tick(130), [Action::Trigger(then)]);
    assert_eq!(rig.tick(500), [], "sent only twice");
    assert_eq!(rig.complete(1), [completed(1, false)]);
    let owned = rig.request(1, SavepointKind::Savepoint);
    assert_eq!(owned, [trigger(2, Savepoint)], "savepoints are aligned");
}

#[test]
fn a_requested_checkpoint_waits_for_no_interval() {
    let mut rig =
        Rig::new(CheckpointSettings { min_pause: Some(Duration::from_secs(60)), ..every_100_ms() });
    assert!(rig.tick(10).is_empty());
    let triggered = rig.at(20, Event::CheckpointRequested);
    assert!(matches!(triggered[..], [Action::Trigger(_)]), "{triggered:?}");
    assert!(rig.tick(30).is_empty(), "the interval begins anew");
}

#[test]
fn a_checkpoint_that_is_requested_during_another_one_follows_at_once() {
    let mut rig =
        Rig::new(CheckpointSettings { min_pause: Some(Duration::from_secs(60)), ..every_100_ms() });
    assert_eq!(rig.tick(100), [trigger(1, Checkpoint)]);
    assert_eq!(rig.at(110, Event::CheckpointRequested), []);
    let next = trigger(2, Checkpoint);
    assert_eq!(rig.complete(1), [completed(1, false), next]);
    assert_eq!(rig.complete(2), [completed(2, false)], "requested once");
}
