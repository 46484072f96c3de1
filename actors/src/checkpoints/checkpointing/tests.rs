//! Tests publications with an unknown outcome, and attempts that start before the ledger has recorded a checkpoint.

use super::*;
use crate::checkpoints::fencing::FencingToken;
use crate::checkpoints::ledger::Recording;
use std::collections::VecDeque;
use tidegate_engine::checkpoint::storage::publish;
use tidegate_engine::checkpoint::{CheckpointMetadata, Outcome};
use tidegate_engine::testing::MemoryStorage;

/// A ledger that gives these answers, and the last one again and again.
struct Answers {
    answers: Mutex<VecDeque<Recording>>,
    requests: Mutex<Vec<(u64, String)>>,
}

impl CheckpointLedger for Answers {
    fn record(&self, id: CheckpointId, location: &str) -> Recording {
        let request = (id.0, location.to_owned());
        self.requests.lock().push(request);
        let mut answers = self.answers.lock();
        match answers.len() {
            1 => answers[0],
            _ => answers.pop_front().expect("an answer"),
        }
    }
}

fn metadata(id: u64) -> CheckpointMetadata {
    CheckpointMetadata::new(CheckpointId(id), BarrierKind::Checkpoint, "job")
}

/// Returns a job that began with checkpoint 1, and its ledger.
fn job(answers: &[Recording]) -> (Checkpointing, Arc<Answers>, FirstAttempt) {
    let storage: Arc<dyn CheckpointStorage> = Arc::new(MemoryStorage::default());
    publish(&*storage, &metadata(1)).expect("publishes");
    let ledger = Arc::new(Answers {
        answers: Mutex::new(answers.iter().copied().collect()),
        requests: Mutex::default(),
    });
    let mut checkpointing = Checkpointing::new(storage.clone());
    checkpointing.ledger = Some(ledger.clone());
    let first = FirstAttempt {
        next_id: CheckpointId(2),
        restored: Some(CheckpointLocation { storage, folder: "chk-1".to_owned() }),
        renames: Default::default(),
    };
    (checkpointing, ledger, first)
}

fn restored_id(checkpointing: &Checkpointing, first: &FirstAttempt) -> Result<u64, Error> {
    let restored = checkpointing.restore_again(first, Readers::Workers)?;
    Ok(restored.expect("there is a checkpoint").job.id.0)
}

#[test]
fn an_attempt_waits_until_its_checkpoint_is_recorded() {
    let (checkpointing, ledger, first) = job(&[Recording::Unknown, Recording::Recorded]);
    assert_eq!(restored_id(&checkpointing, &first).expect("restores"), 1);
    assert!(ledger.requests.lock().is_empty());
    // Stored, and never recorded: this process died or lost the answer.
    publish(&*checkpointing.storage, &metadata(2)).expect("publishes");
    assert_eq!(restored_id(&checkpointing, &first).expect("restores"), 2);
    let asked = ledger.requests.lock().clone();
    let asked_for = (2, "memory:chk-2".to_owned());
    assert_eq!(asked, [asked_for.clone(), asked_for], "until it is known");
}

#[test]
fn a_job_starts_no_attempt_after_it_has_moved_to_another_region() {
    for newest in [1, 2] {
        let answers = [Recording::Recorded, Recording::Unknown, Recording::TakenOver];
        let (checkpointing, _, first) = job(&answers);
        if newest == 2 {
            publish(&*checkpointing.storage, &metadata(2)).expect("publishes");
        }
        checkpointing.ledger_progress.set_recorded(CheckpointId(newest));

        assert_eq!(restored_id(&checkpointing, &first).expect("restores"), newest);
        let error = restored_id(&checkpointing, &first).expect_err("taken over");
        assert!(error.to_string().contains("another run"), "{error}");
    }
}

#[test]
fn an_attempt_stops_waiting_when_the_job_is_cancelled_or_taken_over() {
    for cancels in [true, false] {
        let (checkpointing, ledger, first) = job(&[Recording::Unknown]);
        publish(&*checkpointing.storage, &metadata(2)).expect("publishes");
        let error = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| restored_id(&checkpointing, &first));
            while ledger.requests.lock().is_empty() {
                std::thread::yield_now();
            }
            if cancels {
                checkpointing.stop_waiting();
            } else {
                FencingToken::acquire(checkpointing.storage.clone()).expect("a token");
            }
            waiting.join().expect("no panic").expect_err("it ends")
        });
        let expected = if cancels {
            "the job was cancelled before checkpoint 2 was recorded"
        } else {
            "another run of this job has begun"
        };
        assert!(error.to_string().contains(expected), "{error}");
    }
    let (checkpointing, _, first) = job(&[Recording::TakenOver]);
    publish(&*checkpointing.storage, &metadata(2)).expect("publishes");
    let error = restored_id(&checkpointing, &first).expect_err("taken over");
    assert!(error.to_string().contains("another run"), "{error}");
}

#[test]
fn a_publication_on_a_full_disk_names_the_path_the_cause_and_the_remedy() {
    let storage = Arc::new(MemoryStorage::default());
    let checkpointing = Checkpointing::new(storage.clone());
    let token = FencingToken::acquire(storage.clone()).expect("a token");
    storage.set_room(0);
    let target = CheckpointLocation { storage, folder: "chk-1".to_owned() };

    let published = checkpointing.publish(&target, &metadata(1), &token);
    let Ok(Outcome::Unknown(error)) = published else { panic!("{published:?}") };
    for part in ["chk-1/_metadata", "no room is left", "call set_room"] {
        assert!(error.contains(part), "{error}");
    }
    let found = checkpointing.look_up(&target, &metadata(1), &token);
    assert!(matches!(found, Ok(Outcome::Failed(_))), "{found:?}");
}

#[cfg(feature = "s3")]
mod in_a_store {
    use super::*;
    use crate::checkpoint_storage::s3_mock::{MockS3, Reaction};
    use crate::checkpoint_storage::{Storage, open_mock};
    use std::time::Duration;

    /// Publishes a checkpoint, and looks it up until its outcome is known.
    fn publish_until_known(
        checkpointing: &Checkpointing,
        target: &CheckpointLocation,
        metadata: &CheckpointMetadata,
    ) -> Outcome {
        let token = FencingToken::acquire(checkpointing.storage.clone()).expect("a token");
        let mut published = checkpointing.publish(target, metadata, &token);
        for _ in 0..100 {
            match published {
                Ok(Outcome::Unknown(_)) => {
                    published = checkpointing.look_up(target, metadata, &token);
                }
                Ok(known) => return known,
                Err(_) => panic!("no other process took over"),
            }
        }
        panic!("unknown for ever");
    }

    fn job(server: &MockS3) -> Checkpointing {
        let storage: Storage = Arc::new(open_mock(server));
        publish(&*storage, &metadata(1)).expect("publishes");
        storage.write("chk-2/state", &[b"2"]).expect("writes");
        Checkpointing::new(storage)
    }

    #[test]
    fn a_checkpoint_does_not_fail_while_the_store_may_still_publish_it() {
        let server = MockS3::start();
        let checkpointing = job(&server);
        let target = CheckpointLocation {
            storage: checkpointing.storage.clone(),
            folder: "chk-2".to_owned(),
        };
        let late = Reaction::Late(Duration::from_millis(500));
        server.react("PUT", "chk-2/_metadata", 1, late);
        let outcome = publish_until_known(&checkpointing, &target, &metadata(2));
        assert_eq!(outcome, Outcome::Published);
        // The record of a savepoint that stops the job may be late, too.
        let target = CheckpointLocation { folder: "savepoint-3-ab".to_owned(), ..target };
        server.react("PUT", "job/stopped-3", 1, late);
        let mut stop = metadata(3);
        stop.kind = BarrierKind::Stop;
        let outcome = publish_until_known(&checkpointing, &target, &stop);
        assert_eq!(outcome, Outcome::Published);
        let newest = checkpointing.newest(Readers::Workers).expect("loads").expect("there is one");
        assert_eq!(newest.metadata.id, CheckpointId(3));
    }

    #[test]
    fn a_checkpoint_that_arrives_after_the_next_run_has_begun_does_not_count() {
        let server = MockS3::start();
        let checkpointing = job(&server);
        let late = Reaction::Late(Duration::from_millis(500));
        server.react("PUT", "chk-2/_metadata", 1, late);
        publish(&*checkpointing.storage, &metadata(2)).expect_err("no answer");
        // This process dies. The next one starts from checkpoint 1, and its sinks delete what checkpoint 2 covers.
        let newest =
            || checkpointing.newest(Readers::Workers).expect("loads").expect("there is one");
        FencingToken::acquire(checkpointing.storage.clone()).expect("a token");
        assert_eq!(newest().metadata.id, CheckpointId(1));
        while server.object("job/chk-2/_metadata").is_none() {
            std::thread::yield_now();
        }
        assert_eq!(newest().metadata.id, CheckpointId(1), "for all later runs");
        let (next, complete) = checkpointing.numbers().expect("lists");
        assert_eq!((next, complete), (CheckpointId(3), vec![CheckpointId(1)]));
    }
}
