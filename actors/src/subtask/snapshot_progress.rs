//! Tells the checkpoint coordinator that a subtask's snapshot advances, so that a large one doesn't time out.

use crate::protocol::CheckpointEvent;
use actix::Recipient;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::progress::Evidence;
use tidegate_engine::checkpoint::{Event, SubtaskRef};
use tidegate_engine::sync::Mutex;

/// The most reports within one timeout of a checkpoint.
const REPORTS_PER_TIMEOUT: u32 = 10;

/// The longest time between two reports. The pause of a handover has a timeout of a few seconds.
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// Reports progress at intervals. The subtask and the threads that write its files share it.
pub struct SnapshotProgress {
    coordinator: Recipient<CheckpointEvent>,
    subtask: SubtaskRef,
    interval: Duration,
    /// The last time at which the coordinator has started the timeout, for each kind of [`Evidence`].
    reported: Mutex<[Instant; 2]>,
}

impl SnapshotProgress {
    pub fn new(
        coordinator: Recipient<CheckpointEvent>,
        subtask: SubtaskRef,
        timeout: Duration,
    ) -> Self {
        let interval = MAX_INTERVAL.min(timeout / REPORTS_PER_TIMEOUT);
        SnapshotProgress {
            coordinator,
            subtask,
            interval,
            reported: Mutex::new([Instant::now(); 2]),
        }
    }

    /// Notes that a checkpoint has begun while no other one was pending. A quick one needs no report.
    pub fn begin(&self) {
        *self.reported.lock() = [Instant::now(); 2];
    }

    /// Notes that more was saved or uploaded.
    pub fn advance(&self, evidence: Evidence) {
        let reported = &mut self.reported.lock()[evidence as usize];
        if reported.elapsed() >= self.interval {
            *reported = Instant::now();
            let subtask = self.subtask;
            self.coordinator
                .do_send(CheckpointEvent(Event::SnapshotAdvanced { subtask, evidence }));
        }
    }
}
