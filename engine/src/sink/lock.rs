//! Output locks: only one sink may write to an output at a time.

use crate::graph::{JobGraph, OperatorId};
use std::any::Any;

/// Keeps other sinks from an output until it is dropped.
pub type OutputLock = Box<dyn Any + Send>;

/// One run of a job, as seen by other runs that want the same output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobRun {
    /// A number that is unique among all runs.
    pub id: u64,
    /// The location of the job's checkpoints; `None` if it takes none. Runs with the same location are runs of one job,
    /// and the newest takes over.
    pub checkpoints: Option<String>,
    /// The id of the job, which stays the same if the folder of its checkpoints is moved or mounted elsewhere. `None` if
    /// it takes no checkpoints, or if their storage can't be read.
    pub job_id: Option<String>,
    /// `true` if it starts without a checkpoint, so its outputs start from scratch, too.
    pub begins_anew: bool,
}

/// The sink that locks its output, and its run.
pub struct LockContext<'a> {
    job: &'a JobGraph,
    operator: OperatorId,
    run: &'a JobRun,
    misses_checkpoint: bool,
    is_mirror: bool,
}

impl<'a> LockContext<'a> {
    /// Creates the context for a sink of a job.
    pub fn new(job: &'a JobGraph, operator: OperatorId, run: &'a JobRun) -> Self {
        LockContext { job, operator, run, misses_checkpoint: false, is_mirror: false }
    }

    /// Returns the context with another answer of [`LockContext::misses_checkpoint`].
    #[doc(hidden)]
    pub fn missing_checkpoint(&self, misses_checkpoint: bool) -> Self {
        LockContext { misses_checkpoint, ..*self }
    }

    /// Says whether the sink keeps a copy for a source that follows tables.
    pub(crate) fn of_mirror(self, is_mirror: bool) -> Self {
        LockContext { is_mirror, ..self }
    }

    /// Returns `true` if a source will ask for the [description](super::Sink::mirror) of the sink's table.
    #[doc(hidden)]
    pub fn is_mirror(&self) -> bool {
        self.is_mirror
    }

    /// Returns `true` if the run was told to resume, and has found no checkpoint. If the sink's target has committed output,
    /// the job's checkpoints are lost, and the sink should fail before it changes anything.
    pub fn misses_checkpoint(&self) -> bool {
        self.misses_checkpoint
    }

    /// Returns the job's name.
    pub fn job(&self) -> &str {
        &self.job.name
    }

    /// Returns the sink's name.
    pub fn name(&self) -> &str {
        &self.job.operators[self.operator.0 as usize].name
    }

    /// Returns the sink's stable id.
    pub fn uid(&self) -> String {
        self.job.uid(self.operator)
    }

    /// Returns the run of the job.
    pub fn run(&self) -> &JobRun {
        self.run
    }
}
