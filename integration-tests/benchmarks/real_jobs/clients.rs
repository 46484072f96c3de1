//! Plain clients of Kafka, for everything but Tidegate's jobs.

use super::orders::Message;
use super::{Case, Format};
use anyhow::{Context, Error, Result, bail, ensure};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::connectors::format::{self, Avro, Decoded, Decoder, Encoder};
use tidegate::connectors::kafka::rdkafka::consumer::{BaseConsumer, Consumer};
use tidegate::connectors::kafka::rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tidegate::connectors::kafka::rdkafka::message::{BorrowedMessage, Message as _};
use tidegate::connectors::kafka::rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tidegate::connectors::kafka::rdkafka::{ClientConfig, Offset, TopicPartitionList};
use tidegate::connectors::kafka::{ClientSettings, KafkaAdmin};

/// Timeout for an answer of the broker or of a job.
pub const TIMEOUT: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(1);

/// Encodes and decodes values: JSON with serde_json, and Avro as Tidegate does.
pub struct Codec<T> {
    avro: Option<Avro<T>>,
    buffer: Vec<u8>,
}

impl<T: Message> Codec<T> {
    pub fn new(format: Format) -> Self {
        let avro = (format == Format::Avro).then(|| Avro::plain(T::AVRO_SCHEMA));
        Codec { avro, buffer: Vec::new() }
    }

    pub fn encode(&mut self, value: &T) -> Result<&[u8]> {
        self.buffer.clear();
        match &mut self.avro {
            Some(avro) => avro.encode(value, &mut self.buffer).map_err(Error::msg)?,
            None => serde_json::to_writer(&mut self.buffer, value)?,
        }
        Ok(&self.buffer)
    }

    pub fn decode(&mut self, message: &BorrowedMessage<'_>) -> Result<T> {
        let bytes = message.payload().unwrap_or_default();
        let Some(avro) = &mut self.avro else {
            return Ok(serde_json::from_slice(bytes)?);
        };

        match avro.decode(&format::Message::new(bytes)) {
            Decoded::Record(value) => Ok(value),
            _ => bail!("offset {} of '{}' is not valid Avro", message.offset(), message.topic()),
        }
    }
}

/// Creates an empty topic. Its records never expire, however old their timestamps are.
pub fn create_topic(case: &Case, topic: &str) -> Result<()> {
    let mut settings = ClientSettings::new();
    settings.bootstrap_servers(&case.broker);
    Ok(KafkaAdmin::new(&settings)?.recreate(topic, case.partitions, &[("retention.ms", "-1")])?)
}

/// Returns a producer with the properties of Tidegate's sink, and with these.
pub fn producer(case: &Case, properties: &[(&str, &str)]) -> Result<BaseProducer> {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", &case.broker)
        .set("enable.idempotence", "true")
        .set("delivery.report.only.error", "true")
        .set("partitioner", "murmur2_random");
    for &(name, value) in properties {
        config.set(name, value);
    }
    Ok(config.create()?)
}

/// Sends a record as soon as the producer has room.
pub fn send(producer: &BaseProducer, mut record: BaseRecord<'_, str, [u8]>) -> Result<()> {
    while let Err((error, refused)) = producer.send(record) {
        ensure!(error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull), error);
        record = refused;
        thread::park_timeout(PAUSE);
    }
    Ok(())
}

/// Waits until all records are acknowledged. The producer's own `flush` would notice that late.
pub fn flush(producer: &BaseProducer) -> Result<()> {
    let began = Instant::now();
    while producer.in_flight_count() > 0 {
        ensure!(began.elapsed() < TIMEOUT, "the broker does not acknowledge the records");
        producer.poll(Duration::ZERO);
        thread::park_timeout(PAUSE);
    }
    Ok(())
}

/// Reads the committed records of some partitions, from their beginning.
pub struct Reader {
    consumer: BaseConsumer,
    open_partitions: usize,
}

impl Reader {
    pub fn new(case: &Case, topic: &str, partitions: impl Iterator<Item = i32>) -> Result<Self> {
        let consumer: BaseConsumer = ClientConfig::new()
            .set("bootstrap.servers", &case.broker)
            .set("group.id", "real-jobs")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", (!case.unbounded).to_string())
            .set("fetch.queue.backoff.ms", "10")
            .set("fetch.wait.max.ms", "100")
            .create()?;

        let mut list = TopicPartitionList::new();
        for partition in partitions {
            list.add_partition_offset(topic, partition, Offset::Beginning)?;
        }
        consumer.assign(&list)?;
        Ok(Reader { consumer, open_partitions: list.count() })
    }

    /// Returns the next message, or `None` at the end of bounded input.
    pub fn read(&mut self) -> Result<Option<BorrowedMessage<'_>>> {
        while self.open_partitions > 0 {
            match self.consumer.poll(TIMEOUT).context("no record came in time")? {
                Err(KafkaError::PartitionEOF(_)) => self.open_partitions -= 1,
                message => return Ok(Some(message?)),
            }
        }
        Ok(None)
    }
}
