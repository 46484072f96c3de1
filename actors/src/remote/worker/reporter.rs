//! Forwards the reports of a worker's subtasks to the master.

use super::metrics::samples;
use super::send;
use crate::network::frame::Link;
use crate::network::protocol::{ToMaster, WorkerReport};
use crate::protocol::{CheckpointEvent, Exited, Opened};
use crate::state_backend::StateBoard;
use actix::prelude::*;
use tidegate_engine::error::Error;
use tidegate_engine::metrics::MetricRegistry;

/// The actor to which the subtasks of an attempt report.
pub(super) struct Reporter<F> {
    pub attempt: u32,
    pub master: Link,
    /// Returns the present metrics of the attempt.
    pub report: F,
    pub metrics: MetricRegistry,
    /// The number of subtasks that have not ended.
    pub alive: usize,
}

impl<F: Fn() -> WorkerReport + Unpin + 'static> Actor for Reporter<F> {
    type Context = Context<Self>;
}

impl<F: Fn() -> WorkerReport + Unpin + 'static> Handler<Opened> for Reporter<F> {
    type Result = ();

    fn handle(&mut self, _: Opened, _: &mut Self::Context) {
        send(&self.master, &ToMaster::Opened { attempt: self.attempt });
    }
}

impl<F: Fn() -> WorkerReport + Unpin + 'static> Handler<Exited> for Reporter<F> {
    type Result = ();

    fn handle(&mut self, exited: Exited, _: &mut Self::Context) {
        self.alive = self.alive.saturating_sub(1);
        if self.alive == 0 {
            // The next message may end the job, whose result needs the final metrics.
            send(&self.master, &ToMaster::Report((self.report)()));
            let samples = samples(&self.metrics, &StateBoard::default());
            send(&self.master, &ToMaster::Metrics(samples));
        }

        let Exited { task, subtask, status } = exited;
        send(&self.master, &ToMaster::Exited { attempt: self.attempt, task, subtask, status });
    }
}

impl<F: Fn() -> WorkerReport + Unpin + 'static> Handler<CheckpointEvent> for Reporter<F> {
    type Result = ();

    fn handle(&mut self, CheckpointEvent(event): CheckpointEvent, _: &mut Self::Context) {
        let attempt = self.attempt;
        match serde_json::to_string(&event) {
            Ok(event) => send(&self.master, &ToMaster::Checkpoint { attempt, event }),
            Err(error) => {
                let error = Error::internal(error);
                send(&self.master, &ToMaster::Failed { attempt, error });
            }
        }
    }
}
