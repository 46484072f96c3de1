//! Reads the progress topic. Only markers of committed transactions count, and none of these may be missed. So the
//! reader gets the topic's end including open transactions, and waits until all transactions before that end are
//! finished.

use super::protocol::{CommitError, Marker, Markers};
use crate::kafka::client_errors::ClientErrors;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use rdkafka::types::RDKafkaErrorCode;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sync::Mutex;

/// Timeout for one read. Open transactions of other slots end sooner.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for one request to a broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between two checks if all transactions are finished.
const POLL_INTERVAL: Duration = Duration::from_millis(3);

/// The topic has one partition.
const PARTITION: i32 = 0;

/// The progress topic of one sink. Its slots share the reader.
pub(super) struct Progress {
    topic: String,
    /// Prefix of the keys, before the slot.
    id: String,
    reading: Mutex<Reading>,
}

struct Reading {
    /// Reads committed records only.
    committed: BaseConsumer<ClientErrors>,
    /// Reads all records, and sees the topic's true end.
    everything: BaseConsumer<ClientErrors>,
    /// The next offset to read.
    next: i64,
    markers: Markers,
}

/// Returns `true` for connection errors, after which librdkafka connects again. It also does so if a broker has refused
/// the credentials.
fn is_temporary(error: &KafkaError) -> bool {
    use RDKafkaErrorCode as Code;
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::BrokerTransportFailure
                | Code::AllBrokersDown
                | Code::Resolve
                | Code::OperationTimedOut
                | Code::RequestTimedOut
                | Code::Authentication
                | Code::SaslAuthenticationFailed
        )
    )
}

impl Progress {
    /// Creates the readers. `config` has the settings that all clients share.
    pub(super) fn open(config: &ClientConfig, topic: String, id: String) -> Result<Self> {
        let consumer = |isolation: &str| -> Result<BaseConsumer<ClientErrors>> {
            let mut config = config.clone();
            config
                // librdkafka assigns partitions only to consumers with a group. Nothing is committed to it.
                .set("group.id", format!("{topic}.reader"))
                .set("isolation.level", isolation)
                .set("enable.auto.commit", "false")
                .set("enable.partition.eof", "true")
                .set("auto.offset.reset", "earliest")
                // Each commit waits for the end of this topic, which only an answered fetch reports.
                .set("fetch.wait.max.ms", "10")
                .set("allow.auto.create.topics", "false");
            config.create_with_context(ClientErrors::default()).map_err(|error| {
                Error::external(format_args!("the progress topic '{topic}' can't be read: {error}"))
            })
        };

        let reading = Reading {
            committed: consumer("read_committed")?,
            everything: consumer("read_uncommitted")?,
            next: 0,
            markers: Markers::new(),
        };
        Ok(Progress { topic, id, reading: Mutex::new(reading) })
    }

    /// Returns the key of a slot's marker, which is also its transactional id.
    pub(super) fn key(&self, slot: u32) -> String {
        format!("{}-{slot}", self.id)
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns all slots and the markers that are committed now, without waiting for open transactions.
    pub(super) fn read_visible(&self) -> Result<(BTreeSet<u32>, Markers), CommitError> {
        let mut reading = self.reading.lock();
        let Reading { committed, everything, next, markers } = &mut *reading;

        let mut slots = BTreeSet::new();
        let from = self.end(everything)?.0;
        // Uncommitted records count too: a slot with an open first transaction must also be fenced.
        self.read(everything, from, |_, slot, _| {
            slots.insert(slot);
            Ok(())
        })?;

        self.update(committed, from, next, markers)?;
        Ok((slots, markers.clone()))
    }

    /// Returns the markers of all transactions before the present end. Returns an error if the job ends meanwhile.
    pub(super) fn markers(&self, closing: &AtomicBool) -> Result<Markers, CommitError> {
        let mut reading = self.reading.lock();
        let Reading { committed, everything, next, markers } = &mut *reading;
        let (first, end) = self.end(everything)?;
        if end < *next {
            return Err(self.topic_deleted(end, *next).into());
        }

        // The end for committed reads stays before an open transaction, so wait until it reaches the true end.
        let began = Instant::now();
        while self.end(committed)?.1 < end {
            if closing.load(SeqCst) || began.elapsed() > READ_TIMEOUT {
                return Err(CommitError::Unsure(format!(
                    "a transaction is open in the progress topic '{}'",
                    self.topic
                )));
            }
            thread::park_timeout(POLL_INTERVAL);
        }

        let from = first.max(*next);
        self.update(committed, from, next, markers)?;
        Ok(markers.clone())
    }

    /// Returns the first offset of the topic, and the end that this consumer sees.
    fn end(&self, consumer: &BaseConsumer<ClientErrors>) -> Result<(i64, i64), CommitError> {
        consumer
            .fetch_watermarks(&self.topic, PARTITION, REQUEST_TIMEOUT)
            .map_err(|error| self.unreadable(consumer, &error))
    }

    fn update(
        &self,
        consumer: &BaseConsumer<ClientErrors>,
        from: i64,
        next: &mut i64,
        markers: &mut Markers,
    ) -> Result<(), CommitError> {
        self.read(consumer, from, |offset, slot, marker| {
            match marker {
                Some(bytes) => {
                    let marker =
                        Marker::decode(bytes).map_err(|why| self.invalid_marker(offset, &why))?;
                    markers.insert(slot, marker);
                }
                None => drop(markers.remove(&slot)),
            }
            *next = offset + 1;
            Ok(())
        })
    }

    /// Reads from `from` to the end that the topic has now, or to a later one.
    fn read(
        &self,
        consumer: &BaseConsumer<ClientErrors>,
        from: i64,
        mut each: impl FnMut(i64, u32, Option<&[u8]>) -> Result,
    ) -> Result<(), CommitError> {
        let mut assignment = TopicPartitionList::new();
        assignment
            .add_partition_offset(&self.topic, PARTITION, Offset::Offset(from))
            .map_err(|error| self.unreadable(consumer, &error))?;
        consumer.assign(&assignment).map_err(|error| self.unreadable(consumer, &error))?;

        let read = self.read_assigned(consumer, &mut each);
        // Otherwise the consumer would fetch in the background until the next read.
        let _ = consumer.unassign();
        read
    }

    fn read_assigned(
        &self,
        consumer: &BaseConsumer<ClientErrors>,
        each: &mut impl FnMut(i64, u32, Option<&[u8]>) -> Result,
    ) -> Result<(), CommitError> {
        let began = Instant::now();
        let mut last_error = None;
        while began.elapsed() < READ_TIMEOUT {
            match consumer.poll(Duration::from_millis(200)) {
                None => {}
                Some(Err(KafkaError::PartitionEOF(_))) => {
                    consumer.context().record_success();
                    return Ok(());
                }
                // Nothing is committed to the group, so it needs no right.
                Some(Err(error))
                    if error.rdkafka_error_code()
                        == Some(RDKafkaErrorCode::GroupAuthorizationFailed) => {}
                // librdkafka queues the errors of earlier connection losses until the next poll. So this one may be
                // outdated.
                Some(Err(error)) if is_temporary(&error) => last_error = Some(error),
                Some(Err(error)) => return Err(self.unreadable(consumer, &error)),
                Some(Ok(message)) => {
                    if let Some(slot) = self.slot(message.key()) {
                        each(message.offset(), slot, message.payload())?;
                    }
                }
            }
        }

        let late = KafkaError::MessageConsumption(RDKafkaErrorCode::OperationTimedOut);
        Err(self.unreadable(consumer, &last_error.unwrap_or(late)))
    }

    /// Returns the slot of a key, or `None` for a key of another sink.
    fn slot(&self, key: Option<&[u8]>) -> Option<u32> {
        let key = std::str::from_utf8(key?).ok()?;
        key.strip_prefix(&self.id)?.strip_prefix('-')?.parse().ok()
    }

    #[cold]
    fn unreadable(&self, consumer: &BaseConsumer<ClientErrors>, error: &KafkaError) -> CommitError {
        let contact = consumer.context();
        let topic = &self.topic;
        if let Some(trouble) = contact.permanent_error() {
            return CommitError::Fatal(Error::user(format_args!(
                "the progress topic '{topic}' can't be read: {trouble}"
            )));
        }

        let trouble = contact.error_suffix();
        CommitError::Unsure(format!("the progress topic '{topic}' can't be read: {error}{trouble}"))
    }

    #[cold]
    fn topic_deleted(&self, end: i64, next: i64) -> Error {
        Error::user(format_args!(
            "the progress topic '{}' ends at offset {end}, and had been read to {next}: it was deleted, and what was \
             committed can't be told any more. Only Tidegate may change it; restore the newest checkpoint with \
             .allow_reemit(true)",
            self.topic
        ))
    }

    #[cold]
    fn invalid_marker(&self, offset: i64, why: &str) -> Error {
        Error::user(format_args!(
            "the progress topic '{}' holds something else at partition {PARTITION}, offset {offset}: {why}; \
             only Tidegate may write to it",
            self.topic
        ))
    }
}
