//! Sinks write the records at the end of a stream.
//!
//! A [`Sink`] is the description that a job holds; a [`SinkWriter`] writes the records of one subtask. A writer
//! implements [`TwoPhaseCommit`] if its output must stay invisible until a checkpoint covers it.

mod lock;
mod reading;
mod recovery;
mod stage;
mod two_phase;

pub use lock::{JobRun, LockContext, OutputLock};
pub use recovery::{Inherited, RecoveryContext};
pub use stage::SinkStage;
pub use two_phase::{TwoPhaseCommit, committables};

use crate::build::OpenContext;
use crate::checkpoint::marks::Step;
use crate::checkpoint::{StateParameters, StateVisitor};
use crate::copies::Mirror;
use crate::error::Result;
use crate::time::Timestamp;

/// The description of a sink; each subtask opens its own writer.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a sink for records of type `{T}`",
    label = "this sink can't take these records",
    note = "map them to what it takes, such as text for `Print`, or a struct with serde's derives for `FileSink`"
)]
pub trait Sink<T>: Send + Sync + 'static {
    /// The writer of one subtask.
    type Writer: SinkWriter<T>;

    /// Checks the sink's options before the job starts.
    fn check(&self) -> Result {
        Ok(())
    }

    /// Locks the output for this run of the job. Called once, before any sink of the job removes or writes anything;
    /// the lock is dropped when the job has ended. Fails with [`Error::external`](crate::error::Error::external) if
    /// another run writes to the output, and with [`Error::user`](crate::error::Error::user) if another sink of the
    /// same run does. Returns `None` if several sinks may share the output.
    fn lock(&self, _context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        Ok(None)
    }

    /// Recovers the output of earlier attempts. Called once in each attempt, before any writer is opened. A two-phase
    /// sink commits all `committables`, because the restored checkpoint covers them. It removes everything else that
    /// earlier attempts left. `None` means that the attempt starts from scratch. May block.
    fn recover(&self, _committables: Option<Vec<Vec<u8>>>) -> Result {
        Ok(())
    }

    /// Recovers like [`Sink::recover`], for sinks that need to know their job. The engine calls this method only. The
    /// subtasks of all processes find the result in [`OpenContext::begun`].
    fn recover_in(
        &self,
        _context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.recover(committables).map(|()| Vec::new())
    }

    /// Returns the kind and the target of the sink. A job refuses to resume with other ones while the checkpoint holds
    /// output of this sink.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }

    /// Returns an alternative if the sink works only in the process that started the job, as one that collects records
    /// in memory does. Such a job can't have workers.
    fn local_only(&self) -> Option<&'static str> {
        None
    }

    /// Returns `true` if the sink's checkpoints name files that only its region has. Its job never moves to another
    /// region.
    fn is_region_bound(&self) -> bool {
        false
    }

    /// Returns `true` if it keeps rejected records, which don't count as written.
    #[doc(hidden)]
    fn keeps_dead_letters(&self) -> bool {
        false
    }

    /// Describes its table, if its writers take [marks](SinkWriter::mark). `begun` is the result of its recovery, and empty before.
    #[doc(hidden)]
    fn mirror(&self, _begun: &[u8]) -> Option<Mirror> {
        None
    }

    /// Opens the writer of one subtask.
    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer>;
}

/// Writes the records of one subtask.
pub trait SinkWriter<T>: 'static {
    /// Writes a record. Must not block.
    fn write(&mut self, at: Timestamp, value: T) -> Result;

    /// Returns the number of records for which this one counts in metrics.
    #[doc(hidden)]
    #[inline(always)]
    fn weight_of(&self, _value: &T) -> u64 {
        1
    }

    /// Returns `true` if it can take more records now. Otherwise input stops, back to the source.
    fn has_room(&self) -> bool {
        true
    }

    /// Returns `true` if the output that waits for its commit fills the writer's [budget](OpenContext::buffer_budget). The
    /// job then takes a checkpoint early. Until it is committed, the writer gets only the records before its barrier.
    fn needs_checkpoint(&self) -> bool {
        false
    }

    /// Ends a turn, so that buffered records can be written. Returns the latest time at which it needs another turn;
    /// `Timestamp::MAX` for none.
    fn turn(&mut self, _now: Timestamp) -> Result<Timestamp> {
        Ok(Timestamp::MAX)
    }

    /// Starts to write out all records before a barrier. Must not block. The checkpoint waits until
    /// [`SinkWriter::flushed`] returns `true`.
    fn flush(&mut self) -> Result {
        Ok(())
    }

    /// Returns `true` once the last [`SinkWriter::flush`] is done.
    fn flushed(&mut self) -> Result<bool> {
        Ok(true)
    }

    /// Returns the number of records that the destination has not acknowledged. `None` if only a flush can tell.
    fn unacknowledged(&self) -> Option<usize> {
        None
    }

    /// Declares the state that outlives this attempt, such as records that are on their way and that no flush waits
    /// for. The same call saves it, right after [`SinkWriter::flush`], and loads it into a new writer. It can't have
    /// keyed state.
    fn state(&mut self, _state: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }

    /// Takes a step of a [reading](crate::copies). `Begin` comes first in its epoch, and again after a restore; the others
    /// come last. Only one subtask gets `Sweep`, and deletes for all.
    #[doc(hidden)]
    fn mark(&mut self, _step: Step, _reading: u64) -> Result {
        Ok(())
    }

    /// Returns the hooks for two-phase commit, if the writer supports it.
    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        None
    }

    /// Starts to write out everything, because the input is complete. Must not block; [`SinkWriter::closed`] tells when
    /// it is done.
    fn close(&mut self) -> Result {
        Ok(())
    }

    /// Returns `true` once everything is written.
    fn closed(&self) -> bool {
        true
    }
}
