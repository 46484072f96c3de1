//! The checkpoints of one subtask: writes its snapshots, acknowledges them, and delays the end of the subtask until the
//! last one is complete.

use super::snapshot_progress::SnapshotProgress;
use crate::checkpoint_storage::CheckpointLocation;
use crate::protocol::{CheckpointEvent, TriggerCheckpoint};
use crate::system::failpoints::failpoint;
use crate::system::overlap::overlap;
use actix::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::embedded::embed_snapshot;
use tidegate_engine::checkpoint::incremental::{
    EarlyUpload, delete_files, forget_uploads, upload_files,
};
use tidegate_engine::checkpoint::log::name_log_files;
use tidegate_engine::checkpoint::progress::{self, Evidence, Listening};
use tidegate_engine::checkpoint::retention::delete_aborted;
use tidegate_engine::checkpoint::{
    self as checkpoint, BarrierKind, CheckpointId, CheckpointStorage, Event, Notice, Phase,
    PrefixStorage, SubtaskFile, SubtaskRef, TaskStateSnapshot, write_snapshot_to,
};
use tidegate_engine::clock::Clock;
use tidegate_engine::constants::DEFAULT_CHECKPOINT_TIMEOUT;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::{Counter, Histogram};
use tidegate_engine::task::Subtask;

/// The time after which a subtask asks for a checkpoint again. Checkpoints that fail must not follow each other at once.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);

/// Writes a subtask's snapshots and acknowledges them to the job's coordinator.
pub struct SubtaskCheckpointCoordinator {
    coordinator: Recipient<CheckpointEvent>,
    me: SubtaskRef,
    clock: Clock,
    /// Pending checkpoints.
    triggered: BTreeMap<CheckpointId, Triggered>,
    /// Snapshots without a trigger yet: barriers from other subtasks may arrive before it.
    early: Vec<TaskStateSnapshot>,
    figures: Figures,
    progress: Arc<SnapshotProgress>,
    /// The time at which the subtask asked for a checkpoint, until one is complete.
    requested: Option<Instant>,
    drained: bool,
    last: bool,
    released: bool,
}

/// Metrics of a subtask's checkpoints.
pub struct Figures {
    /// Durations of the turns in which a barrier arrived, in microseconds.
    pub pauses: Histogram,
    /// Bytes of in-flight data that became part of a checkpoint.
    pub persisted: Counter,
}

struct Triggered {
    order: TriggerCheckpoint,
    /// Milliseconds from the trigger to its arrival at the subtask.
    delay: i64,
    /// The longest turn in which a barrier arrived.
    pause: Duration,
    barrier_at: Instant,
}

impl SubtaskCheckpointCoordinator {
    /// Creates the checkpoint coordinator of subtask `me`.
    pub fn new(
        coordinator: Recipient<CheckpointEvent>,
        me: SubtaskRef,
        clock: Clock,
        figures: Figures,
    ) -> Self {
        SubtaskCheckpointCoordinator {
            progress: Arc::new(SnapshotProgress::new(
                coordinator.clone(),
                me,
                DEFAULT_CHECKPOINT_TIMEOUT,
            )),
            coordinator,
            me,
            clock,
            triggered: BTreeMap::new(),
            early: Vec::new(),
            figures,
            requested: None,
            drained: false,
            last: false,
            released: false,
        }
    }

    /// Sets the timeout of the job's checkpoints, within which the subtask must report its progress.
    pub(super) fn with_timeout(mut self, timeout: Duration) -> Self {
        self.progress = Arc::new(SnapshotProgress::new(self.coordinator.clone(), self.me, timeout));
        self
    }

    /// Registers a pending checkpoint. If its alignment times out, it is triggered again, which changes nothing.
    pub fn trigger(&mut self, order: TriggerCheckpoint) {
        failpoint!("snapshots::before_barrier");
        // The clock of the coordinator's machine may be ahead.
        let delay = (self.clock.now().0 - order.at.0).max(0);
        if self.triggered.is_empty() {
            self.progress.begin();
        }

        let id = order.barrier.id;
        self.triggered.entry(id).or_insert(Triggered {
            order,
            delay,
            pause: Duration::ZERO,
            barrier_at: Instant::now(),
        });
    }

    /// Forgets a checkpoint that is complete or aborted, and all earlier ones.
    pub fn notify_checkpoint(&mut self, notice: Notice) {
        let id = match notice {
            Notice::Completed { id, last } => {
                self.last |= last;
                self.requested = None;
                id
            }
            Notice::Aborted { id } => id,
        };

        self.triggered.retain(|known, _| *known > id);
        self.early.retain(|snapshot| snapshot.barrier.id > id);
    }

    /// Lets the subtask end as soon as its output is committed.
    pub fn release(&mut self) {
        self.released = true;
    }

    /// Records the time of a turn in which a barrier arrived, and writes snapshots that are complete.
    pub fn after_turn(&mut self, subtask: &mut Subtask, took: Duration) {
        if subtask.take_checkpoint_request() {
            self.request_checkpoint();
        }
        if let Some(mark) = subtask.take_mark() {
            self.coordinator.do_send(CheckpointEvent(Event::MarkSent { subtask: self.me, mark }));
        }

        if subtask.take_save_progress() {
            self.progress.advance(Evidence::Seen);
        }

        if subtask.take_barrier_seen() {
            failpoint!("snapshots::after_barrier");
            self.figures.pauses.record(took.as_micros() as u64);
            // The barrier may belong to any of the pending checkpoints.
            for triggered in self.triggered.values_mut() {
                triggered.pause = triggered.pause.max(took);
                triggered.barrier_at = Instant::now();
            }
        }

        while let Some(snapshot) = subtask.take_snapshot(self.me.task) {
            self.early.push(snapshot);
        }
        // Only the trigger names the location of the file, so a snapshot waits for it.
        for snapshot in std::mem::take(&mut self.early) {
            match self.triggered.get(&snapshot.barrier.id) {
                Some(triggered) => self.write(snapshot, triggered),
                None => self.early.push(snapshot),
            }
        }
    }

    fn request_checkpoint(&mut self) {
        if self.requested.is_none_or(|at| at.elapsed() >= REQUEST_INTERVAL) {
            self.requested = Some(Instant::now());
            self.coordinator.do_send(CheckpointEvent(Event::CheckpointRequested));
        }
    }

    fn write(&self, mut snapshot: TaskStateSnapshot, triggered: &Triggered) {
        self.figures.persisted.add(snapshot.timing.persisted);
        snapshot.timing.start_delay = triggered.delay;
        snapshot.timing.sync_micros = triggered.pause.as_micros() as u64;

        let order = triggered.order.clone();
        let subtask = self.me;
        let coordinator = self.coordinator.clone();
        let barrier_at = triggered.barrier_at;
        let progress = self.progress.clone();
        // The subtask processes records while its snapshot is written.
        tokio::task::spawn_blocking(move || {
            let listening =
                Listening::start(Some(Arc::new(move |evidence| progress.advance(evidence))));
            let id = snapshot.barrier.id;
            failpoint!("snapshots::before_write");
            let written = write(&order, &mut snapshot, barrier_at);
            failpoint!("snapshots::after_write");

            let event = match written {
                Ok((file, shared)) => Event::SnapshotAcknowledged {
                    id,
                    subtask,
                    bytes: file.file.length + shared,
                    file,
                    timing: snapshot.timing,
                },
                Err(error) => Event::SnapshotDeclined {
                    id,
                    subtask,
                    reason: error.to_string(),
                    phase: Phase::Async,
                },
            };
            coordinator.do_send(CheckpointEvent(event));

            // What follows is no progress of a pending checkpoint.
            drop(listening);
            upload_early(&*order.target.storage, snapshot);
        });
    }

    /// Reports that the input was processed and the output was sent. The coordinator then takes the last checkpoint.
    pub fn drained(&mut self) {
        if !std::mem::replace(&mut self.drained, true) {
            failpoint!("snapshots::before_drained");
            self.coordinator.do_send(CheckpointEvent(Event::Drained { subtask: self.me }));
            failpoint!("snapshots::after_drained");
        }
    }

    /// Returns `true` if the subtask may end now.
    pub fn may_end(&self, subtask: &mut Subtask) -> Result<bool> {
        Ok(self.released && (!self.last || subtask.committed()?))
    }
}

/// Uploads the exports that later checkpoints will name.
fn upload_early(storage: &dyn CheckpointStorage, snapshot: TaskStateSnapshot) {
    let id = snapshot.barrier.id;
    let uploads = EarlyUpload::all_of(&snapshot);
    drop(snapshot);

    for upload in uploads {
        if let Err(error) = upload.run(storage, id) {
            tracing::warn!("the next checkpoint must upload the files of a state itself: {error}");
        }
    }
}

/// Writes a snapshot and its new shared files. Returns the snapshot's file, and the bytes of the shared files. The
/// snapshot also contains the time since `barrier_at`, when its last barrier arrived.
fn write(
    order: &TriggerCheckpoint,
    snapshot: &mut TaskStateSnapshot,
    barrier_at: Instant,
) -> Result<(SubtaskFile, u64), checkpoint::CheckpointError> {
    let target = &order.target;
    let storage = &*target.storage;
    // A savepoint is self-contained, so that users can move its folder.
    let savepoint_files = PrefixStorage::new(target.storage.clone(), target.folder.as_str());
    let files: &dyn CheckpointStorage = match snapshot.barrier.kind {
        BarrierKind::Checkpoint => storage,
        BarrierKind::Savepoint | BarrierKind::Stop => &savepoint_files,
    };

    forget_uploads(snapshot, &order.lost_files);
    failpoint!("snapshots::before_shared");
    let fresh = upload_files(files, snapshot.barrier.id, snapshot)?;
    failpoint!("snapshots::after_shared");

    snapshot.timing.save = barrier_at.elapsed().as_millis() as i64;
    match write_with_logs(order, snapshot) {
        Ok((file, logged)) => {
            Ok((file, logged + fresh.iter().map(|file| file.length).sum::<u64>()))
        }
        Err(error) => {
            // Those of a checkpoint stay for the next one.
            if snapshot.barrier.kind != BarrierKind::Checkpoint {
                delete_files(files, &fresh);
            }
            Err(error)
        }
    }
}

/// Writes or embeds a snapshot's file, and meanwhile the new pieces of its logs: the checkpoint waits for one sync instead of
/// several in a row. Returns the file, and the bytes of the pieces.
fn write_with_logs(
    order: &TriggerCheckpoint,
    snapshot: &mut TaskStateSnapshot,
) -> Result<(SubtaskFile, u64), checkpoint::CheckpointError> {
    let CheckpointLocation { storage, folder } = &order.target;
    let storage = &**storage;
    let logs = name_log_files(storage, snapshot);
    let listener = progress::listener();

    let (logged, file) = overlap(
        &logs,
        |log| {
            let _listening = Listening::start(listener.clone());
            log.store(storage)
        },
        || match embed_snapshot(storage, snapshot, order.max_embedded_bytes) {
            Some(file) => Ok(file),
            None => write_snapshot_to(storage, folder, snapshot),
        },
    );

    let file = file?;
    match logged.into_iter().sum() {
        Ok(bytes) => Ok((file, bytes)),
        Err(error) => {
            // If this fails too, the file is deleted as an orphan later.
            drop(delete_aborted(storage, folder, [&file]));
            Err(error)
        }
    }
}
