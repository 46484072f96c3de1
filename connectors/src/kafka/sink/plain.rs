//! Producer without transactions: a thread hands records to librdkafka, and waits for acknowledgements at
//! checkpoints.

use super::delivery::{Delivery, Undelivered, acknowledged, message, queue_full};
use super::grouping::Grouping;
use super::topic;
use crate::kit::writer_thread::BlockingWriter;
use rdkafka::producer::{Producer, ThreadedProducer};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Counter;

/// Delay between attempts while the queue is full.
const FULL_QUEUE_DELAY: Duration = Duration::from_millis(1);

/// Timeout for one wait for acknowledgements. In between, the thread checks if the job has ended.
const FLUSH_CALL_TIMEOUT: Duration = Duration::from_millis(100);

/// Sends the records of one subtask.
pub(super) struct PlainProducer {
    pub(super) producer: Arc<ThreadedProducer<Delivery>>,
    pub(super) delivery: Delivery,
    pub(super) grouping: Grouping,
    pub(super) topic: Arc<str>,
    pub(super) servers: String,
    /// `true` if a record that can't be delivered fails the job.
    pub(super) is_guaranteed: bool,
    pub(super) closing: Arc<AtomicBool>,
    /// Counts lost records if they don't fail the job.
    pub(super) lost: Counter,
    /// The number of failed deliveries that were counted and logged.
    pub(super) reported_failures: u64,
}

impl PlainProducer {
    fn delivered(&mut self) -> Result {
        let failures = self.delivery.failures();
        if failures == self.reported_failures {
            return Ok(());
        }
        let Some(failure) = self.delivery.failure() else {
            return Ok(());
        };

        if self.is_guaranteed {
            let client = self.producer.client();
            let gone = topic::gone(client, &self.servers, &failure.topic);
            return Err(gone.unwrap_or_else(|| Error::external(failure)));
        }

        self.lost.add(failures - self.reported_failures);
        tracing::warn!(lost = self.lost.get(), "{failure}");
        self.reported_failures = failures;
        Ok(())
    }

    /// Counts records that librdkafka has refused.
    #[cold]
    fn refused(&self, records: u64, why: &Undelivered) {
        self.lost.add(records);
        tracing::warn!(lost = self.lost.get(), "{why}");
    }

    fn drain(&mut self) -> Result {
        while self.producer.in_flight_count() > 0 {
            if self.closing.load(SeqCst) {
                return Ok(());
            }
            // The producer polls on its own thread, so only wait.
            let _ = acknowledged(&*self.producer, FLUSH_CALL_TIMEOUT, thread::park_timeout);
            self.delivered()?;
        }
        self.delivered()
    }
}

impl BlockingWriter for PlainProducer {
    fn write(&mut self, buffer: &mut Vec<u8>) -> Result {
        self.delivered()?;

        let topic = self.topic.clone();
        let mut refused: Option<(u64, Undelivered)> = None;
        for frame in self.grouping.frames(buffer, self.producer.client()) {
            let mut record = message(&topic, &frame?);
            while let Err((error, back)) = self.producer.send(record) {
                if !queue_full(&error) {
                    let why = || Undelivered::new(back.topic, &error);
                    if self.is_guaranteed {
                        return Err(Error::user(why()));
                    }
                    // A buffer full of such records must not make as many warnings.
                    refused.get_or_insert_with(|| (0, why())).0 += 1;
                    break;
                }

                if self.closing.load(SeqCst) {
                    return Ok(());
                }
                record = back;
                thread::park_timeout(FULL_QUEUE_DELAY);
                self.delivered()?;
            }
        }

        if let Some((records, why)) = refused {
            self.refused(records, &why);
        }
        Ok(())
    }

    fn flush(&mut self) -> Result {
        // Without a guarantee, a checkpoint must not wait for the brokers.
        if self.is_guaranteed { self.drain() } else { self.delivered() }
    }

    fn end(&mut self) -> Result {
        // A dropped producer discards its queue, so wait even without a guarantee.
        self.drain()
    }
}
