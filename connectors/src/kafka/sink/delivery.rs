//! Producer context: it reports records that librdkafka could not deliver.

use super::record::Frame;
use super::requests::Requests;
use crate::kafka::client_errors::ClientErrors;
use crate::kafka::outage::Outage;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;
use rdkafka::message::{DeliveryResult, Header, Message, OwnedHeaders};
use rdkafka::producer::{BaseRecord, Producer, ProducerContext};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientContext, Statistics};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};
use tidegate_engine::error::Error;
use tidegate_engine::sync::Mutex;
use tidegate_engine::waker::Waker;

/// Pause between two checks if everything is acknowledged.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A record that could not be delivered.
#[derive(Clone, Debug)]
pub(super) struct Undelivered {
    pub(super) topic: String,
    pub(super) code: Option<RDKafkaErrorCode>,
    why: String,
}

impl Undelivered {
    #[cold]
    pub(super) fn new(topic: &str, error: &KafkaError) -> Self {
        let code = error.rdkafka_error_code();
        let mut why = code.map_or_else(|| error.to_string(), |code| code.to_string());
        if code == Some(RDKafkaErrorCode::MessageSizeTooLarge) {
            // The broker compares the whole batch of the record.
            why += "; raise max.message.bytes of the topic, or set batch.size below it";
        }
        if code == Some(RDKafkaErrorCode::InvalidTimestamp) {
            why += "; the topic's message.timestamp.before.max.ms and message.timestamp.after.max.ms say how \
                    far from the present a timestamp may be";
        }
        Undelivered { topic: topic.to_owned(), code, why }
    }
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Undelivered { topic, why, .. } = self;
        write!(f, "a record for the topic '{topic}' could not be delivered: {why}")
    }
}

/// Context of a producer. Clones share its state.
#[derive(Clone, Default)]
pub(super) struct Delivery {
    pub(super) contact: ClientErrors,
    pub(super) requests: Arc<Requests>,
    failed: Arc<Mutex<Option<Undelivered>>>,
    failures: Arc<AtomicU64>,
    waker: Option<Waker>,
    outage: Option<Outage>,
}

impl Delivery {
    /// Creates a context that wakes the subtask after a failed delivery, and updates the outage timer.
    pub(super) fn waking(waker: Waker, outage: Outage) -> Self {
        Delivery { waker: Some(waker), outage: Some(outage), ..Delivery::default() }
    }

    /// Returns the first record that could not be delivered.
    pub(super) fn failure(&self) -> Option<Undelivered> {
        if self.failures() == 0 {
            return None;
        }
        self.failed.lock().clone()
    }

    /// Returns an error if the brokers were silent for longer than the timeout.
    pub(super) fn outage_error(&self) -> Option<Error> {
        self.outage.as_ref()?.timeout_error()
    }

    /// Returns the number of records that could not be delivered.
    pub(super) fn failures(&self) -> u64 {
        self.failures.load(SeqCst)
    }
}

impl ClientContext for Delivery {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.requests.count(message);
        self.contact.log(level, facility, message);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.contact.error(error, reason);
    }

    fn stats(&self, statistics: Statistics) {
        if let Some(outage) = &self.outage {
            outage.check_statistics(&statistics, &self.contact.error_suffix());
            // An idle subtask takes no turn by itself, and only a turn can fail the job.
            if let (Some(waker), Some(_)) = (&self.waker, outage.timeout_error()) {
                waker.wake();
            }
        }
    }
}

impl ProducerContext for Delivery {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, _: ()) {
        if let Err((error, message)) = result {
            let mut failed = self.failed.lock();
            failed.get_or_insert_with(|| {
                let mut undelivered = Undelivered::new(message.topic(), error);
                // A timeout has another cause, which the client may have reported.
                if undelivered.code == Some(RDKafkaErrorCode::MessageTimedOut) {
                    undelivered.why += &self.contact.error_suffix();
                }
                undelivered
            });

            self.failures.fetch_add(1, SeqCst);
            if let Some(waker) = &self.waker {
                waker.wake();
            }
        }
    }
}

/// Converts a record to librdkafka's type. `topic` is the default.
pub(super) fn message<'a>(topic: &'a str, frame: &Frame<'a>) -> BaseRecord<'a, [u8], [u8]> {
    let topic = if frame.topic.is_empty() { topic } else { frame.topic };
    let headers = frame.has_headers().then(|| {
        frame
            .headers()
            .fold(OwnedHeaders::new(), |all, (key, value)| all.insert(Header { key, value }))
    });

    BaseRecord {
        topic,
        partition: frame.partition,
        payload: frame.value,
        key: frame.key,
        timestamp: frame.timestamp,
        headers,
        delivery_opaque: (),
    }
}

/// Waits until everything is acknowledged, but no longer than `timeout`. `wait` polls the producer, or waits for its
/// thread. librdkafka's own `flush` would react up to 100 ms late, because successful deliveries are not reported.
pub(super) fn acknowledged<P: Producer<Delivery>>(
    producer: &P,
    timeout: Duration,
    wait: impl Fn(Duration),
) -> Result<(), KafkaError> {
    let began = Instant::now();
    loop {
        match producer.flush(Duration::ZERO) {
            Err(KafkaError::Flush(RDKafkaErrorCode::OperationTimedOut))
                if began.elapsed() < timeout =>
            {
                wait(POLL_INTERVAL);
            }
            flushed => return flushed,
        }
    }
}

/// Returns `true` if the record was refused because the queue is full, so it can be sent later.
pub(super) fn queue_full(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull)
}
