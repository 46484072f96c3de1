//! Builder of the Kafka sink. `build()` checks all settings.

mod changes;

use super::KafkaSink;
use super::formats::FieldFormat;
use super::record::KafkaRecord;
use super::serializer::{
    Choose, Condition, FieldWriter, KafkaSerializer, MessageWriter, RecordSerializer,
};
use super::settings::{DeliveryGuarantee, Partitioner, SinkSettings};
use crate::kafka::client::{KafkaError, Sasl, Tls};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::location::without_file_scheme;

/// Settings of a [`KafkaSink`].
pub struct KafkaSinkBuilder<T> {
    value: Arc<dyn KafkaSerializer<T>>,
    tombstone: Option<Condition<T>>,
    fields: Vec<FieldWriter<T>>,
    choose: Option<Choose<T>>,
    pub(super) record: Option<Arc<dyn RecordSerializer<T>>>,
    pub(super) formats: Vec<Box<dyn FieldFormat<T>>>,
    dynamic_topic: bool,
    /// `true` if functions of rows were set before `changes`, though a deletion may have no row.
    needs_deleted_rows: bool,
    settings: SinkSettings,
}

impl<T: 'static> KafkaSinkBuilder<T> {
    pub(super) fn new(value: impl KafkaSerializer<T>) -> Self {
        KafkaSinkBuilder {
            value: Arc::new(value),
            tombstone: None,
            fields: Vec::new(),
            choose: None,
            record: None,
            formats: Vec::new(),
            dynamic_topic: false,
            needs_deleted_rows: false,
            settings: SinkSettings::default(),
        }
    }

    fn add_field(mut self, field: impl Fn(&T, &mut KafkaRecord) + Send + Sync + 'static) -> Self {
        self.fields.push(Arc::new(field));
        self
    }

    /// Sets the brokers to contact first: `host:port`, separated by commas.
    ///
    /// ```
    /// use tidegate::connectors::KafkaSink;
    ///
    /// let alerts = KafkaSink::<String>::string().topic("alerts");
    /// let error = alerts.build().err().expect("no broker was named");
    /// assert!(error.to_string().contains(".bootstrap_servers"));
    /// ```
    pub fn bootstrap_servers(mut self, servers: impl Into<String>) -> Self {
        self.settings.client.bootstrap_servers(servers);
        self
    }

    /// Sets the topic for all records.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<String>::string().bootstrap_servers("localhost:9092");
    /// assert!(sink.topic("flight-delays").build().is_ok());
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.settings.topic = topic.into();
        self
    }

    /// Chooses the topic of each record. An invalid name fails the job before a checkpoint has the record.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<i64>::i64().topic_by(|cents| if *cents < 0 { "refunds" } else { "payments" });
    /// ```
    pub fn topic_by<S: AsRef<str>>(
        mut self,
        topic: impl Fn(&T) -> S + Send + Sync + 'static,
    ) -> Self {
        self.dynamic_topic = true;
        self.add_field(move |value, record| record.topic(topic(value).as_ref()))
    }

    /// Sets the key of each record. By default there is none. Records with the same key go to the same partition.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// #[derive(serde::Serialize)]
    /// struct Order { customer: String, cents: u64 }
    ///
    /// let orders = KafkaSink::json().topic("orders").key(|order: &Order| order.customer.clone());
    /// ```
    pub fn key<K: AsRef<[u8]>>(self, key: impl Fn(&T) -> K + Send + Sync + 'static) -> Self {
        self.add_field(move |value, record| record.key().extend_from_slice(key(value).as_ref()))
    }

    /// Adds a header to each record.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let texts = KafkaSink::<String>::string().topic("texts").header("length", |text| text.len().to_string());
    /// ```
    pub fn header<V: AsRef<[u8]>>(
        self,
        name: impl Into<String>,
        header: impl Fn(&T) -> V + Send + Sync + 'static,
    ) -> Self {
        let name = name.into();
        self.add_field(move |value, record| record.header(&name, Some(header(value).as_ref())))
    }

    /// Adds any number of headers to each record.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let texts = KafkaSink::<String>::string().topic("texts").headers(|text, record| {
    ///     for word in text.split(' ').filter(|word| word.starts_with('#')) {
    ///         record.header("tag", Some(word.as_bytes()));
    ///     }
    /// });
    /// ```
    pub fn headers(self, headers: impl Fn(&T, &mut KafkaRecord) + Send + Sync + 'static) -> Self {
        self.add_field(headers)
    }

    /// Sets the timestamp of each record, in milliseconds since the epoch. The default is the event time, or the
    /// time of sending for records without one. A timestamp before 1 fails the job: librdkafka replaces 0 by the
    /// present, and Kafka has no times before 1970.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// #[derive(serde::Serialize)]
    /// struct Shipment { shipped_at: i64 }
    ///
    /// let shipments = KafkaSink::json().topic("shipments").timestamp(|s: &Shipment| s.shipped_at);
    /// ```
    pub fn timestamp(self, timestamp: impl Fn(&T) -> i64 + Send + Sync + 'static) -> Self {
        self.add_field(move |value, record| record.timestamp(timestamp(value)))
    }

    /// Replaces timestamps before 1 by 1, which is the first millisecond after the epoch, instead of failing the
    /// job.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let births = KafkaSink::<String>::string().topic("births").clamp_timestamps();
    /// ```
    pub fn clamp_timestamps(mut self) -> Self {
        self.settings.clamp_timestamps = true;
        self
    }

    /// Sends matching records without a value. In a compacted topic, such a tombstone deletes the key.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// #[derive(serde::Serialize)]
    /// struct Stock { item: String, count: u32 }
    ///
    /// let stock = KafkaSink::json().topic("stock")
    ///     .key(|stock: &Stock| stock.item.clone())
    ///     .tombstone_if(|stock| stock.count == 0);
    /// ```
    pub fn tombstone_if(mut self, is: impl Fn(&T) -> bool + Send + Sync + 'static) -> Self {
        self.tombstone = Some(Arc::new(is));
        self
    }

    /// Sets the function that maps keys to partitions. The default is that of Kafka's Java client.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, kafka::Partitioner};
    ///
    /// let legacy = KafkaSink::<String>::string().topic("legacy").partitioner(Partitioner::Crc32);
    /// ```
    pub fn partitioner(mut self, partitioner: Partitioner) -> Self {
        self.settings.partitioner = Some(partitioner);
        self
    }

    /// Chooses the partition of each record. The function gets the record and the number of partitions at the start
    /// of the attempt, and returns a number from 0.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let tickets = KafkaSink::<i32>::i32().topic("tickets").partition_by(|number, partitions| number % partitions);
    /// ```
    pub fn partition_by(mut self, choose: impl Fn(&T, i32) -> i32 + Send + Sync + 'static) -> Self {
        self.choose = Some(Arc::new(choose));
        self
    }

    /// Sets the delivery guarantee. The default is at least once.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, kafka::DeliveryGuarantee};
    ///
    /// let debug = KafkaSink::<String>::string().topic("debug").delivery_guarantee(DeliveryGuarantee::None);
    /// ```
    pub fn delivery_guarantee(mut self, guarantee: DeliveryGuarantee) -> Self {
        self.settings.guarantee = guarantee;
        self
    }

    /// Delivers each record, in a job with checkpoints. After a failure, some records are delivered again.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let alerts = KafkaSink::<String>::string().topic("alerts").at_least_once();
    /// ```
    pub fn at_least_once(self) -> Self {
        self.delivery_guarantee(DeliveryGuarantee::AtLeastOnce)
    }

    /// Delivers each record exactly once, after the checkpoint that covers it, to consumers that read with
    /// `read_committed`. The prefix identifies the output of this job: no other job in the Kafka cluster may use
    /// it.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let bills = KafkaSink::<String>::string().topic("bills").exactly_once("billing-job");
    /// ```
    pub fn exactly_once(mut self, transactional_id_prefix: impl Into<String>) -> Self {
        self.settings.prefix = transactional_id_prefix.into();
        self.delivery_guarantee(DeliveryGuarantee::ExactlyOnce)
    }

    /// Sets the time after which the broker aborts an open transaction. The default is 15 minutes, which is also
    /// the most that brokers allow by default. An aborted transaction is sent again, so no output is lost.
    ///
    /// ```
    /// # use tidegate::{connectors::KafkaSink, prelude::*};
    /// let bills = KafkaSink::<String>::string().topic("bills").exactly_once("billing-job");
    /// let bills = bills.transaction_timeout(Duration::from_secs(300));
    /// ```
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.settings.transaction_timeout = timeout;
        self
    }

    /// Sets how long a running job waits while no broker answers or a record is not acknowledged. After it the job
    /// fails. The default is 2 minutes. The log, the progress line and the metric `brokers.silence.seconds` show
    /// that the job waits.
    ///
    /// ```
    /// # use tidegate::{connectors::KafkaSink, prelude::*};
    /// let alerts = KafkaSink::<String>::string().topic("alerts").outage_timeout(Duration::from_secs(600));
    /// ```
    pub fn outage_timeout(mut self, timeout: Duration) -> Self {
        self.settings.outage_timeout = timeout;
        self
    }

    /// Does the same as [`Self::outage_timeout`].
    #[deprecated(note = "all connectors call it `outage_timeout`")]
    pub fn broker_timeout(self, timeout: Duration) -> Self {
        self.outage_timeout(timeout)
    }

    /// Names the compacted topic that records the progress of exactly-once output. It has one partition, belongs to
    /// this sink alone, and is created if it doesn't exist. The default is `tidegate-progress.` and the
    /// transactional id.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let bills = KafkaSink::<String>::string().topic("bills").exactly_once("billing-job");
    /// let bills = bills.progress_topic("billing-progress");
    /// ```
    pub fn progress_topic(mut self, topic: impl Into<String>) -> Self {
        self.settings.progress_topic = Some(topic.into());
        self
    }

    /// Allows to start from an older checkpoint than the last committed one, or without any. The output since then
    /// is written again.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let recomputed = KafkaSink::<String>::string().topic("bills").exactly_once("billing-job").allow_reemit(true);
    /// ```
    pub fn allow_reemit(mut self, allow: bool) -> Self {
        self.settings.allow_reemit = allow;
        self
    }

    /// Limits the records that a subtask has sent and that are not acknowledged. It has no effect with exactly-once
    /// output, which [`KafkaSinkBuilder::max_epoch_bytes`] limits.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let alerts = KafkaSink::<String>::string().topic("alerts").max_unacknowledged(10_000);
    /// ```
    pub fn max_unacknowledged(mut self, records: u32) -> Self {
        self.settings.max_unacknowledged = Some(records);
        self
    }

    /// Limits the output of a subtask between two checkpoints, with exactly once. It is kept on disk and in the
    /// checkpoint, and sent in one transaction. More output fails the job. The default is 4 GiB.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let images = KafkaSink::<Vec<u8>>::bytes().topic("images").exactly_once("cameras").max_epoch_bytes(16 << 30);
    /// ```
    pub fn max_epoch_bytes(mut self, bytes: u64) -> Self {
        self.settings.max_epoch_bytes = bytes;
        self
    }

    /// Limits the memory of a subtask for output that waits for its checkpoint, with exactly once. The default is
    /// 32 MiB. If the output between two checkpoints exceeds 1/256 of that, it goes to [`KafkaSinkBuilder::spill_dir`].
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let images = KafkaSink::<Vec<u8>>::bytes().topic("images").exactly_once("cameras").max_epoch_memory(256 << 20);
    /// ```
    pub fn max_epoch_memory(mut self, bytes: usize) -> Self {
        self.settings.max_epoch_memory = bytes;
        self
    }

    /// Sets the folder for output that waits for its checkpoint. It is used from 1/256 of
    /// [`KafkaSinkBuilder::max_epoch_memory`] on. Its files vanish with the process, and a recovery
    /// does not need them. The default is the system's temporary folder, `$TMPDIR` or `/tmp`.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let images = KafkaSink::<Vec<u8>>::bytes().topic("images").exactly_once("cameras").spill_dir("/mnt/ssd");
    /// ```
    pub fn spill_dir(mut self, folder: impl Into<PathBuf>) -> Self {
        self.settings.spill_dir = Some(without_file_scheme(folder));
        self
    }

    /// Encrypts the connections to the brokers.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, kafka::Tls};
    ///
    /// let bills = KafkaSink::<String>::string().bootstrap_servers("kafka:9093").topic("bills").tls(Tls::new());
    /// ```
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.client.tls(tls);
        self
    }

    /// Authenticates the sink with a user name and a password.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, kafka::Sasl};
    ///
    /// let alice = Sasl::scram_sha_256("alice", "secret");
    /// let bills = KafkaSink::<String>::string().bootstrap_servers("kafka:9094").topic("bills").sasl(alice);
    /// ```
    pub fn sasl(mut self, sasl: Sasl) -> Self {
        self.settings.client.sasl(sasl);
        self
    }

    /// Sets a property of librdkafka. It overrides presets, in any order of the calls.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let log = KafkaSink::<String>::string().topic("log").property("compression.type", "zstd").low_latency();
    /// ```
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.client.property(name, value);
        self
    }

    /// Sends small, compressed batches, one request after the other: `batch.size` 16384, `linger.ms` 5,
    /// `compression.type` snappy, `max.in.flight.requests.per.connection` 1.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let orders = KafkaSink::<String>::string().topic("orders").balanced();
    /// ```
    pub fn balanced(mut self) -> Self {
        self.settings.preset = &[
            ("batch.size", "16384"),
            ("linger.ms", "5"),
            ("compression.type", "snappy"),
            ("max.in.flight.requests.per.connection", "1"),
        ];
        self
    }

    /// Sends large batches: `batch.size` 65536, `linger.ms` 10, 64 MiB of buffer.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let clicks = KafkaSink::<String>::string().topic("clicks").high_throughput();
    /// ```
    pub fn high_throughput(mut self) -> Self {
        self.settings.preset = &[
            ("batch.size", "65536"),
            ("linger.ms", "10"),
            ("queue.buffering.max.kbytes", "65536"),
        ];
        self
    }

    /// Sends records immediately: `linger.ms` 0, no compression. Those without a key stay with one partition for 10 ms.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let prices = KafkaSink::<f64>::f64().topic("prices").low_latency();
    /// ```
    pub fn low_latency(mut self) -> Self {
        // librdkafka sends a request for each batch of a partition, and tiny requests would wait for each other.
        self.settings.preset = &[
            ("linger.ms", "0"),
            ("sticky.partitioning.linger.ms", "10"),
            ("compression.type", "none"),
        ];
        self
    }

    /// Checks the settings and creates the sink. It does not wait for a broker yet.
    ///
    /// ```
    /// use tidegate::connectors::{KafkaSink, kafka::KafkaError};
    ///
    /// let alerts = KafkaSink::<String>::string().bootstrap_servers("localhost:9092");
    /// assert!(matches!(alerts.build(), Err(KafkaError::Missing(_))), "the topic is missing");
    /// ```
    pub fn build(self) -> Result<KafkaSink<T>, KafkaError> {
        if self.needs_deleted_rows {
            return Err(KafkaError::Missing(
                "a deletion may have no row: call .changes() first, and then take keys, headers and partitions from the change",
            ));
        }
        if self.settings.topic.is_empty() && !self.dynamic_topic && self.record.is_none() {
            return Err(KafkaError::Missing(
                "no topic was named: add .topic(\"..\") or .topic_by(..)",
            ));
        }
        if self.choose.is_some() && self.settings.topic.is_empty() {
            return Err(KafkaError::Missing(
                ".partition_by(..) needs the one topic of which it is told how many partitions there are",
            ));
        }
        self.settings.check()?;

        let serializer = self.record.unwrap_or_else(|| {
            Arc::new(MessageWriter {
                value: self.value,
                tombstone: self.tombstone,
                others: self.fields,
            })
        });
        Ok(KafkaSink::new(serializer, self.formats, self.choose, self.settings))
    }
}

#[cfg(test)]
mod tests;
