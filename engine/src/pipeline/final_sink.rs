//! The pipeline stage that writes records, and waits for acknowledgements.

use super::check_limit;
use crate::build::OpenContext;
use crate::checkpoint::{StateParameters, StateVisitor};
use crate::clock::Clock;
use crate::error::Result;
use crate::flow::{StageKind, StageLimits};
use crate::operators::{Accounts, StageMember};
use crate::sink::{LockContext, OutputLock, RecoveryContext, Sink, SinkWriter, TwoPhaseCommit};
use crate::time::Timestamp;
use std::time::Duration;

/// Interval at which a sink is asked for acknowledgements while less than half of its limit is in use.
const ACKNOWLEDGEMENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Interval at which an open request for acknowledgements is checked.
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The settings of a final sink.
///
/// ```
/// use tidegate::pipeline::*;
/// use tidegate::prelude::*;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let path = folder.path().join("totals");
/// let env = StreamEnv::with_parallelism(1);
/// let totals = env.source("totals", Values::new([120, 80]));
/// totals.final_sink("files", FinalSink::new().max_pending_acknowledgments(500), FileSink::lines(&path));
/// env.execute("totals")?;
/// assert_eq!(std::fs::read_to_string(path.join("part-0-0"))?, "120\n80\n");
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct FinalSink {
    acknowledged: bool,
    timeout: Duration,
    limits: StageLimits,
}

impl Default for FinalSink {
    fn default() -> Self {
        FinalSink::new()
    }
}

impl FinalSink {
    /// Lets up to 1,000 records wait for their acknowledgement, and reports an error after 10 seconds without one.
    pub fn new() -> Self {
        FinalSink {
            acknowledged: true,
            timeout: Duration::from_secs(10),
            limits: StageLimits { buffer: 1000, ..StageLimits::of(StageKind::FinalSink) },
        }
    }

    /// Doesn't wait for acknowledgements if `required` is `false`. Checkpoints do so in any case.
    pub fn require_acknowledgment(mut self, required: bool) -> Self {
        self.acknowledged = required;
        self
    }

    /// Sets the maximum number of records without an acknowledgement, at which the sink accepts no more. From 85 % on,
    /// earlier stages get no credit.
    pub fn max_pending_acknowledgments(mut self, records: u32) -> Self {
        self.limits.buffer = records;
        self
    }

    /// Sets the time without an acknowledgement after which the sink counts as failing, in its status and in the log. Its
    /// records keep waiting.
    pub fn acknowledgment_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the weights of the measurements, and the share of records without an acknowledgement from which on earlier stages get
    /// no credit.
    pub fn limits(mut self, limits: StageLimits) -> Self {
        self.limits = limits;
        self
    }
}

/// A sink with a limit of records that are not acknowledged.
pub struct Acknowledged<S> {
    settings: FinalSink,
    sink: S,
}

impl<S> Acknowledged<S> {
    /// Limits a sink.
    pub fn new(settings: FinalSink, sink: S) -> Self {
        Acknowledged { settings, sink }
    }
}

impl<T: 'static, S: Sink<T>> Sink<T> for Acknowledged<S> {
    type Writer = AcknowledgedWriter<S::Writer>;

    fn check(&self) -> Result {
        let most = f64::from(self.settings.limits.buffer);
        check_limit("final sink", "max_pending_acknowledgments", most)?;
        self.sink.check()
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        self.sink.lock(context)
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        self.sink.recover_in(context, committables)
    }

    fn local_only(&self) -> Option<&'static str> {
        self.sink.local_only()
    }

    fn is_region_bound(&self) -> bool {
        self.sink.is_region_bound()
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Writer> {
        let writer = self.sink.open(context)?;
        let member = StageMember::join(context, self.settings.limits);
        Ok(AcknowledgedWriter::new(writer, self.settings.clone(), member, context.clock()))
    }

    fn state_parameters(&self) -> StateParameters {
        self.sink.state_parameters()
    }
}

/// The writer of an [`Acknowledged`] sink.
pub struct AcknowledgedWriter<W> {
    writer: W,
    /// `true` if written records count as pending until they are acknowledged.
    waits: bool,
    settings: FinalSink,
    member: StageMember,
    clock: Clock,
    /// Records without an acknowledgement.
    pending: usize,
    /// Records that were written, and reports without an acknowledgement for too long.
    accounts: Accounts,
    /// The last request for acknowledgements: its time, and the records that it covers.
    asked: Option<(Timestamp, usize)>,
    asked_last: Timestamp,
    /// `true` while the destination has not answered for too long.
    is_silent: bool,
}

impl<W> AcknowledgedWriter<W> {
    fn new<T>(mut writer: W, settings: FinalSink, member: StageMember, clock: Clock) -> Self
    where
        W: SinkWriter<T>,
    {
        AcknowledgedWriter {
            // Output in two phases is acknowledged by a checkpoint, and the sink bounds it itself.
            waits: settings.acknowledged && writer.two_phase().is_none(),
            writer,
            settings,
            member,
            clock,
            pending: 0,
            accounts: Accounts::default(),
            asked: None,
            asked_last: Timestamp::MIN,
            is_silent: false,
        }
    }

    /// Asks for acknowledgements, and counts those that are there.
    fn check_acknowledgements<T>(&mut self, now: Timestamp) -> Result
    where
        W: SinkWriter<T>,
    {
        if let Some(pending) = self.writer.unacknowledged() {
            self.pending = pending;
            return Ok(());
        }

        // Other writers don't count acknowledgements. A complete flush acknowledges all records written before it.
        if let Some((since, covered)) = self.asked {
            if self.writer.flushed()? {
                self.pending -= covered;
                self.asked = None;
                self.is_silent = false;
                self.report(since.until(now));
            } else if !self.is_silent && since.until(now) > self.settings.timeout {
                self.is_silent = true;
                let sink = self.member.name();
                let pending = self.pending;
                tracing::warn!(sink, pending, "no acknowledgement for {:?}", since.until(now));
            }
            if self.is_silent {
                self.accounts.failed += 1;
                self.report(since.until(now));
            }
        }

        let most = self.settings.limits.buffer as usize;
        let is_due =
            self.pending * 2 >= most || self.asked_last + ACKNOWLEDGEMENT_POLL_INTERVAL <= now;
        if self.asked.is_none() && self.pending > 0 && is_due {
            self.writer.flush()?;
            self.asked = Some((now, self.pending));
            self.asked_last = now;
        }
        Ok(())
    }

    fn report(&mut self, latency: Duration) {
        self.member.report(self.accounts, self.pending, latency);
    }
}

impl<T, W: SinkWriter<T>> SinkWriter<T> for AcknowledgedWriter<W> {
    fn write(&mut self, at: Timestamp, value: T) -> Result {
        self.pending += usize::from(self.waits);
        self.accounts.emitted += 1;
        self.writer.write(at, value)
    }

    fn has_room(&self) -> bool {
        self.pending < self.settings.limits.buffer as usize && self.writer.has_room()
    }

    fn needs_checkpoint(&self) -> bool {
        self.writer.needs_checkpoint()
    }

    fn turn(&mut self, wall: Timestamp) -> Result<Timestamp> {
        let next = self.writer.turn(wall)?;

        let now = self.clock.monotonic();
        if self.waits {
            self.check_acknowledgements::<T>(now)?;
        }

        self.member.hold_credits(self.pending);
        if !self.is_silent {
            // Earlier stages must also be told about records whose acknowledgement is late.
            let waited = self.asked.map(|(since, _)| since.until(now));
            self.report(waited.unwrap_or_default());
        }

        let again = match self.asked {
            Some(_) => now + FLUSH_CHECK_INTERVAL,
            // A sink that counts its own acknowledgements also wakes the subtask.
            None if self.pending == 0 || self.writer.unacknowledged().is_some() => Timestamp::MAX,
            None => self.asked_last + ACKNOWLEDGEMENT_POLL_INTERVAL,
        };
        Ok(next.min(again.rebased(now, wall)))
    }

    fn flush(&mut self) -> Result {
        self.writer.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.writer.flushed()
    }

    fn unacknowledged(&self) -> Option<usize> {
        self.writer.unacknowledged()
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.writer.state(state)
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        self.writer.two_phase()
    }

    fn close(&mut self) -> Result {
        self.pending = 0;
        self.asked = None;
        self.writer.close()
    }

    fn closed(&self) -> bool {
        self.writer.closed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that knows its own requests in flight, and wakes its subtask when an answer comes.
    struct Calls(usize);

    impl SinkWriter<u64> for Calls {
        fn write(&mut self, _: Timestamp, _: u64) -> Result {
            self.0 += 1;
            Ok(())
        }

        fn unacknowledged(&self) -> Option<usize> {
            Some(self.0)
        }
    }

    #[test]
    fn a_destination_that_wakes_the_subtask_itself_is_not_asked_again_and_again() {
        let settings = FinalSink::new();
        let mut writer = AcknowledgedWriter::new(
            Calls(0),
            settings,
            StageMember::default(),
            Clock::manual(Timestamp(1000)),
        );
        writer.write(Timestamp(1), 7).expect("it takes the record");
        let next = writer.turn(Timestamp(1000)).expect("a turn");
        assert_eq!((writer.pending, next), (1, Timestamp::MAX));
    }
}
