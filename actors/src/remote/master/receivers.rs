//! The actors of an attempt that receive the reports of workers.

use crate::checkpoints::coordinator::CheckpointCoordinator;
use crate::execution::supervisor::Supervisor;
use crate::monitoring::ranges::SubtaskRanges;
use crate::monitoring::telemetry::Telemetry;
use crate::protocol::{ExitStatus, Exited, FailJob};
use actix::prelude::*;
use std::collections::{HashMap, HashSet};
use tidegate_engine::error::Error;
use tidegate_engine::time::Timestamp;

/// The receivers of the workers' reports, and what the master knows about the attempt.
pub(crate) struct Receivers {
    /// The latest attempt of the whole job.
    pub attempt: u32,
    /// The latest attempt of each task. Pipelined regions restart alone.
    pub(super) attempts: Vec<u32>,
    pub supervisor: Addr<Supervisor>,
    pub coordinator: Option<Addr<CheckpointCoordinator>>,
    pub telemetry: Telemetry,
    /// The subtasks that have not ended, by task and number.
    pub(super) alive: HashSet<(u32, u32)>,
    /// The lowest watermark of each alignment group, by worker.
    pub(super) alignment: HashMap<u32, Vec<(String, Timestamp)>>,
    /// The number of lost workers whose exit status is not known yet.
    pub(super) closing: u32,
}

impl Receivers {
    pub fn new(
        attempt: u32,
        supervisor: Addr<Supervisor>,
        coordinator: Option<Addr<CheckpointCoordinator>>,
        telemetry: Telemetry,
    ) -> Self {
        Receivers {
            attempt,
            attempts: vec![attempt; telemetry.job.tasks.len()],
            supervisor,
            coordinator,
            telemetry,
            alive: HashSet::new(),
            alignment: HashMap::new(),
            closing: 0,
        }
    }

    /// Reports the remaining subtasks of a lost worker as failed.
    pub(super) fn fail_worker(&mut self, worker: u32, ranges: &SubtaskRanges, error: &Error) {
        let lost: Vec<_> =
            self.alive.extract_if(|(_, subtask)| ranges.worker_of(*subtask) == worker).collect();

        if !lost.is_empty() {
            // No pipelined region can restart alone, as its subtasks need a worker.
            self.supervisor.do_send(FailJob(error.clone()));
        }
        for (task, subtask) in lost {
            self.supervisor.do_send(Exited {
                task,
                subtask,
                status: ExitStatus::Failed(error.clone()),
            });
        }
    }
}
