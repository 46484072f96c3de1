//! Writer of one subtask: it encodes records and hands them to a thread, immediately or after their checkpoint.

use super::broker::KafkaBroker;
use super::committable::Committable;
use super::committer::Committer;
use super::delivery::Delivery;
use super::serializer::Encoder;
use super::spill::Spilled;
use super::staged::Staged;
use crate::kit::failpoints::failpoint;
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Instant;
use tidegate_engine::checkpoint::{CheckpointId, LocalFiles, UploadedFiles};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::{Counter, Histogram};
use tidegate_engine::sink::{SinkWriter, TwoPhaseCommit};
use tidegate_engine::time::Timestamp;

/// Bytes per buffer for the thread.
const BUFFER: usize = 64 * 1024;

/// Tells the writer's thread to stop waiting, when it is dropped.
pub(super) struct Closing(pub(super) Arc<AtomicBool>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Writes the records of one subtask.
pub struct KafkaWriter<T> {
    /// Declared before the thread, so that it is dropped first: dropping the thread waits for its end.
    _closing: Closing,
    encoder: Encoder<T>,
    thread: WriterThread,
    mode: DeliveryMode,
    /// `true` if the job ends after the running commits.
    last: bool,
}

/// The moment at which records are sent to Kafka.
pub(super) enum DeliveryMode {
    /// Sent immediately.
    Plain(Plain),
    /// Sent after the checkpoint that covers them.
    Staged(Box<Staged>),
}

/// State for records that are sent immediately.
pub(super) struct Plain {
    pub(super) delivery: Delivery,
    /// The most records per buffer.
    pub(super) batch: u64,
    buffer: Vec<u8>,
    /// The number of records in the buffer.
    records: u64,
    /// The number of failed deliveries that were handled.
    lost: u64,
}

impl Plain {
    pub(super) fn new(delivery: Delivery, batch: u64) -> Self {
        Plain { delivery, batch, buffer: Vec::new(), records: 0, lost: 0 }
    }

    /// Hands the buffer to the thread.
    fn hand_over(&mut self, thread: &mut WriterThread) -> Result {
        if self.buffer.is_empty() {
            return thread.pump();
        }
        self.records = 0;
        let full = std::mem::replace(&mut self.buffer, thread.buffer());
        thread.write(full)
    }
}

impl<T> KafkaWriter<T> {
    pub(super) fn new(
        closing: Closing,
        encoder: Encoder<T>,
        thread: WriterThread,
        mode: DeliveryMode,
    ) -> Self {
        KafkaWriter { _closing: closing, encoder, thread, mode, last: false }
    }

    /// Lets the thread create the producer of the first transaction.
    pub(super) fn warm_up(mut self) -> Result<Self> {
        self.thread.prepare()?;
        Ok(self)
    }

    /// Starts the next commits after the previous ones are done.
    fn start_next_commits(&mut self) -> Result {
        let DeliveryMode::Staged(staged) = &mut self.mode else {
            return Ok(());
        };

        // `Commits::prepare` creates producers, not output. Its empty committables would pile up.
        while self.thread.poll_committable()?.is_some() {}
        if !self.thread.committed()? {
            return Ok(());
        }

        staged.batch_committed();
        if let Some(batch) = staged.next_batch() {
            self.thread.commit(batch, self.last)?;
            if !self.last {
                // Create the producer of the next transaction early, because fencing takes time.
                self.thread.prepare()?;
            }
        }
        Ok(())
    }

    fn hand_over(&mut self) -> Result {
        match &mut self.mode {
            DeliveryMode::Plain(plain) => plain.hand_over(&mut self.thread),
            DeliveryMode::Staged(_) => self.thread.pump(),
        }
    }
}

#[cold]
fn unwritable(why: &str) -> Error {
    Error::user(format_args!("a record can't be written to Kafka: {why}"))
}

impl<T: 'static> SinkWriter<T> for KafkaWriter<T> {
    fn write(&mut self, at: Timestamp, value: T) -> Result {
        let KafkaWriter { encoder, thread, mode, .. } = self;
        let mut encode = |buffer: &mut Vec<u8>| {
            encoder.encode(at, &value, buffer).map_err(|why| unwritable(&why))
        };

        match mode {
            DeliveryMode::Plain(plain) => {
                encode(&mut plain.buffer)?;
                plain.records += 1;
                if plain.buffer.len() >= BUFFER || plain.records >= plain.batch {
                    return plain.hand_over(thread);
                }
                Ok(())
            }
            DeliveryMode::Staged(staged) => staged.write(encode),
        }
    }

    fn has_room(&self) -> bool {
        match &self.mode {
            DeliveryMode::Plain(_) => self.thread.has_room(),
            DeliveryMode::Staged(staged) => staged.has_room(),
        }
    }

    fn needs_checkpoint(&self) -> bool {
        matches!(&self.mode, DeliveryMode::Staged(staged) if staged.needs_checkpoint())
    }

    fn turn(&mut self, _now: Timestamp) -> Result<Timestamp> {
        match &mut self.mode {
            DeliveryMode::Plain(plain) => {
                let lost = plain.delivery.failures();
                if lost > plain.lost {
                    // The thread finds the reason, because it may ask the broker. Without a guarantee, it only
                    // counts.
                    plain.lost = lost;
                    self.thread.flush()?;
                } else if let Some(error) = plain.delivery.outage_error() {
                    return Err(error);
                }
            }
            DeliveryMode::Staged(staged) => {
                staged.pump()?;
                self.start_next_commits()?;
            }
        }

        // Hand over incomplete buffers too, so that no record waits. A busy thread gets fuller ones.
        if self.thread.has_room() {
            self.hand_over()?;
        } else {
            self.thread.pump()?;
        }
        Ok(Timestamp::MAX)
    }

    fn flush(&mut self) -> Result {
        self.hand_over()?;
        self.thread.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.thread.flushed()
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        match self.mode {
            DeliveryMode::Plain(_) => None,
            DeliveryMode::Staged(_) => Some(self),
        }
    }

    fn close(&mut self) -> Result {
        self.hand_over()?;
        self.thread.end()
    }

    fn closed(&self) -> bool {
        self.thread.is_done()
    }
}

impl<T: 'static> TwoPhaseCommit for KafkaWriter<T> {
    fn prepare_commit(&mut self, checkpoint: CheckpointId) -> Result {
        failpoint!("kafka_sink::before_prepare");
        if let DeliveryMode::Staged(staged) = &mut self.mode
            && staged.prepare(checkpoint)?
        {
            // Creates the producer while the checkpoint is being completed.
            self.thread.prepare()?;
        }
        failpoint!("kafka_sink::after_prepare");
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        match &mut self.mode {
            DeliveryMode::Plain(_) => Ok(None),
            DeliveryMode::Staged(staged) => staged.prepared(),
        }
    }

    fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        self.last |= last;
        if let DeliveryMode::Staged(staged) = &mut self.mode {
            staged.commit(committable)?;
        }
        self.start_next_commits()
    }

    fn committed(&mut self) -> Result<bool> {
        self.start_next_commits()?;
        Ok(match &self.mode {
            DeliveryMode::Plain(_) => true,
            DeliveryMode::Staged(staged) => staged.committed(),
        })
    }

    fn newly_committed(&mut self) -> Result<usize> {
        Ok(match &mut self.mode {
            DeliveryMode::Plain(_) => 0,
            DeliveryMode::Staged(staged) => staged.newly_committed(),
        })
    }

    fn files(
        &mut self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        match &self.mode {
            DeliveryMode::Plain(_) => Ok(None),
            DeliveryMode::Staged(staged) => staged.files(committables, stored),
        }
    }
}

/// Commits the output of one subtask, on a thread.
pub(super) struct Commits {
    pub(super) committer: Committer<KafkaBroker>,
    pub(super) spilled: Spilled,
    /// Counts committed records and transactions.
    pub(super) records: Counter,
    pub(super) transactions: Counter,
    /// Duration of commits in milliseconds.
    pub(super) latency: Histogram,
}

impl BlockingWriter for Commits {
    fn write(&mut self, _records: &mut Vec<u8>) -> Result {
        Err(Error::internal("output of a transaction came before its checkpoint"))
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        self.committer.warm_up()?;
        Ok(Vec::new())
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        let all = Committable::decode_all(&committable)?;
        let began = Instant::now();
        self.committer.commit(&all, &self.spilled)?;

        self.latency.record(began.elapsed().as_millis() as u64);
        self.records.add(all.iter().map(|committable| committable.records).sum());
        self.transactions.inc();
        Ok(())
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}
