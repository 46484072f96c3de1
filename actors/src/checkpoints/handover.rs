//! The steps of a handover, in which the next run of a job loads the state while the present one works, and then takes over.
//!
//! The cluster state has the step, and both masters receive it with their orders. The master whose turn it is
//! carries it out, and reports the step that follows. A [`HandoverBoard`] connects a master's session with its job's thread.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Instant;
use tidegate_engine::checkpoint::{CheckpointId, Rehearsal};
use tidegate_engine::sync::Mutex;
use tokio::sync::watch;

/// A step of a handover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HandoverStep {
    /// The processes of the next run start and connect.
    Start,
    /// The present run takes a checkpoint for this rehearsal, and tracks its changes from then on. If the next run has
    /// loaded one already, this one has only the changes since then.
    Copy(Rehearsal),
    /// The next run checks that checkpoint, and tries or loads it.
    Rehearse {
        /// The rehearsal.
        rehearsal: Rehearsal,
        /// The number of the checkpoint.
        checkpoint: u64,
        /// Its folder or address.
        location: String,
        /// The records per second that the present run reads. Older versions send 0 for a load, and can't be asked for the
        /// changes since then.
        rate: u64,
    },
    /// The present run pauses its sources, and saves the changes.
    Pause,
    /// The next run has taken over from this checkpoint. Until it has completed one itself, the job can go back.
    Switched(u64),
    /// The check has found nothing, and no more was requested.
    Checked,
}

impl fmt::Display for HandoverStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HandoverStep::Start => f.write_str("starting the next run"),
            HandoverStep::Copy(_) => f.write_str("taking a checkpoint"),
            HandoverStep::Rehearse { rehearsal, checkpoint, .. } => match rehearsal {
                Rehearsal::Check => write!(f, "checking the state of checkpoint {checkpoint}"),
                Rehearsal::Trial => write!(f, "trying the program from checkpoint {checkpoint}"),
                Rehearsal::Preload => write!(f, "loading checkpoint {checkpoint}"),
            },
            HandoverStep::Pause => f.write_str("pausing to save the changes"),
            HandoverStep::Switched(checkpoint) => write!(
                f,
                "switched after checkpoint {checkpoint}; waiting for the first checkpoint of the new run"
            ),
            HandoverStep::Checked => f.write_str("checked"),
        }
    }
}

/// The choices of the user who has requested a handover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HandoverOptions {
    /// `true` if the handover ends after the check.
    pub check: bool,
    /// `true` or `false` overrides whether there is a trial run. By default, only jobs with asynchronous calls have none.
    pub trial: Option<bool>,
    /// `true` if the next run may be slower than its input in the trial.
    pub allow_slower: bool,
    /// `true` if sources that can't be replayed may lose records.
    pub not_replayable: bool,
    /// `true` if a handover in progress is aborted.
    pub replace: bool,
}

/// The ability of a program to hand its job over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverSupport {
    /// The names of the sources that can't be replayed.
    pub forgetful: Vec<String>,
}

/// The handover in progress, for the masters of both runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverOrder {
    /// The next run.
    pub run: u64,
    /// The step.
    pub step: HandoverStep,
    /// The user's choices.
    pub options: HandoverOptions,
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverReport {
    /// The next run.
    pub run: u64,
    /// The step that was carried out.
    pub step: HandoverStep,
    /// The step that follows, or the reason why the handover must be aborted.
    pub next: Result<HandoverStep, String>,
    /// The results that the next run would drop or start late, if it has only checked the state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
}

/// The latest order and result of a master.
#[derive(Default)]
pub(crate) struct HandoverBoard {
    order: watch::Sender<Option<HandoverOrder>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    report: Option<HandoverReport>,
    notices: Vec<String>,
    /// `true` until the job is switched to this run.
    is_next_run: bool,
    /// The checkpoint from which this run must start, although the storage may have newer ones that were never recorded.
    start: Option<CheckpointId>,
    /// The time from which the interval before this run's first checkpoint counts, until that is scheduled.
    interval_start: Option<Instant>,
}

impl HandoverBoard {
    /// Publishes the order of the JobManagers.
    pub fn set_order(&self, order: Option<HandoverOrder>) {
        if *self.order.borrow() != order {
            // A step may come again, and must then be carried out again.
            self.state.lock().report = None;
            self.order.send_replace(order);
        }
    }

    /// Returns a receiver of the orders. The present one counts as new.
    pub fn orders(&self) -> watch::Receiver<Option<HandoverOrder>> {
        let mut orders = self.order.subscribe();
        orders.mark_changed();
        orders
    }

    /// Returns `true` while the job waits for a step of the JobManagers, or soon will.
    pub fn is_urgent(&self) -> bool {
        let order = self.order.borrow();
        match order.as_ref().map(|order| &order.step) {
            None => false,
            Some(HandoverStep::Switched(_)) => self.is_next_run(),
            Some(_) => true,
        }
    }

    /// Sets the result of an order.
    pub fn set_result(&self, order: &HandoverOrder, next: Result<HandoverStep, String>) {
        let mut state = self.state.lock();
        let notices = std::mem::take(&mut state.notices);
        state.report =
            Some(HandoverReport { run: order.run, step: order.step.clone(), next, notices });
    }

    /// Sets the notices that go with the next result.
    pub fn set_notices(&self, notices: Vec<String>) {
        self.state.lock().notices = notices;
    }

    /// Returns the result of the present order, if it has one.
    pub fn report(&self) -> Option<HandoverReport> {
        let order = self.order.borrow().clone()?;
        let report = self.state.lock().report.clone();
        report.filter(|report| report.run == order.run && report.step == order.step)
    }

    /// Returns `true` while another run still does the job's work.
    pub fn is_next_run(&self) -> bool {
        self.state.lock().is_next_run
    }

    /// Makes this run wait for the job, if `is_next_run`, and start from checkpoint `start`.
    pub fn set_start(&self, is_next_run: bool, start: Option<u64>) {
        let mut state = self.state.lock();
        state.is_next_run = is_next_run;
        state.start = start.map(CheckpointId);
    }

    /// Returns the checkpoint from which this run must start, if the JobManagers have named one.
    pub fn start(&self) -> Option<CheckpointId> {
        self.state.lock().start
    }

    /// Sets the time from which the interval before this run's first checkpoint counts.
    pub fn set_interval_start(&self, start: Instant) {
        self.state.lock().interval_start = Some(start);
    }

    /// Returns the time that [`HandoverBoard::set_interval_start`] has set; `None` at later calls.
    pub fn take_interval_start(&self) -> Option<Instant> {
        self.state.lock().interval_start.take()
    }
}
