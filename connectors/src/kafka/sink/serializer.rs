//! Serializers: from values to keys and values, and from records to messages.

use super::formats::FieldEncoder;
use super::record::{KafkaRecord, MAX_HEADERS};
use super::settings::{MAX_TOPIC_NAME_LENGTH, SinkSettings, is_in_topic_names};
use crate::kit::advice::CHOOSE_TIMESTAMP;
use std::sync::Arc;
use tidegate_engine::observe::RecordTap;
use tidegate_engine::time::Timestamp;

/// Writes values as bytes. A closure `|value, into| { into.extend(..); Ok(()) }` is a serializer too.
pub trait KafkaSerializer<T>: Send + Sync + 'static {
    /// Appends the bytes of a value to `into`. An error fails the job.
    fn serialize(&self, value: &T, into: &mut Vec<u8>) -> Result<(), String>;
}

impl<T, F> KafkaSerializer<T> for F
where
    F: Fn(&T, &mut Vec<u8>) -> Result<(), String> + Send + Sync + 'static,
{
    fn serialize(&self, value: &T, into: &mut Vec<u8>) -> Result<(), String> {
        self(value, into)
    }
}

/// Writes whole messages: key, value, headers, topic, partition and timestamp.
pub trait RecordSerializer<T>: Send + Sync + 'static {
    /// Fills in the message of a record with event time `at`, which is `Timestamp::MIN` without one.
    /// [`KafkaRecord`] has the defaults. An error fails the job.
    fn serialize(&self, value: &T, at: Timestamp, record: &mut KafkaRecord) -> Result<(), String>;
}

pub(super) fn bytes<T: AsRef<[u8]>>(value: &T, into: &mut Vec<u8>) -> Result<(), String> {
    into.extend_from_slice(value.as_ref());
    Ok(())
}

/// Sets one field of a message.
pub(super) type FieldWriter<T> = Arc<dyn Fn(&T, &mut KafkaRecord) + Send + Sync>;

/// Returns `true` for some values.
pub(super) type Condition<T> = Arc<dyn Fn(&T) -> bool + Send + Sync>;

/// Writes a message field by field.
pub(super) struct MessageWriter<T> {
    pub(super) value: Arc<dyn KafkaSerializer<T>>,
    /// Matches the values that are sent as null.
    pub(super) tombstone: Option<Condition<T>>,
    pub(super) others: Vec<FieldWriter<T>>,
}

impl<T: 'static> RecordSerializer<T> for MessageWriter<T> {
    fn serialize(&self, value: &T, _at: Timestamp, record: &mut KafkaRecord) -> Result<(), String> {
        for write_field in &self.others {
            write_field(value, record);
        }
        if self.tombstone.as_ref().is_some_and(|is_tombstone| is_tombstone(value)) {
            return Ok(());
        }
        self.value.serialize(value, record.value())
    }
}

/// Appends records to a buffer.
pub(super) struct Encoder<T> {
    serializer: Arc<dyn RecordSerializer<T>>,
    choose: Option<(Choose<T>, i32)>,
    /// These run after the serializer.
    pub(super) formats: Vec<FieldEncoder<T>>,
    pub(super) tap: RecordTap,
    record: KafkaRecord,
    longest: usize,
    max_value_bytes: usize,
    /// The sink's topic, and its limit for a batch with one record.
    topic: String,
    topic_limit: usize,
    clamps_timestamps: bool,
}

/// Chooses the partition of a value. The number is that of the topic's partitions.
pub(super) type Choose<T> = Arc<dyn Fn(&T, i32) -> i32 + Send + Sync>;

/// The most that the format of a message adds to key, value and headers.
const FORMAT_OVERHEAD_BYTES: usize = 128;

/// Names that brokers refuse, or to which only they may write.
const RESERVED_TOPICS: [&str; 6] = [
    ".",
    "..",
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__cluster_metadata",
];

/// The earliest timestamp that can be sent. Kafka has none before 1970, and librdkafka replaces 0 by the present.
const MIN_TIMESTAMP: i64 = 1;

impl<T: 'static> Encoder<T> {
    /// Creates an encoder. It refuses messages that are too long or have too many headers, and timestamps that can't
    /// be sent unless the settings clamp them.
    pub(super) fn new(
        serializer: Arc<dyn RecordSerializer<T>>,
        choose: Option<(Choose<T>, i32)>,
        settings: &SinkSettings,
    ) -> Self {
        Encoder {
            serializer,
            choose,
            formats: Vec::new(),
            tap: RecordTap::default(),
            record: KafkaRecord::default(),
            longest: settings.message_max_bytes().saturating_sub(FORMAT_OVERHEAD_BYTES),
            max_value_bytes: settings.max_value_bytes(),
            topic: settings.topic.clone(),
            topic_limit: settings.record_limit().unwrap_or(usize::MAX),
            clamps_timestamps: settings.clamp_timestamps,
        }
    }

    /// Appends the message of a record to `into`.
    pub(super) fn encode(
        &mut self,
        at: Timestamp,
        value: &T,
        into: &mut Vec<u8>,
    ) -> Result<(), String> {
        self.record.clear();
        // The serializer may replace this default, so set it first.
        if at != Timestamp::MIN {
            self.record.timestamp(at.0);
        }
        self.serializer.serialize(value, at, &mut self.record)?;
        for format in &mut self.formats {
            format(value, &mut self.record)?;
        }

        if let Some(early) = self.record.timestamp_before(MIN_TIMESTAMP) {
            if !self.clamps_timestamps {
                return Err(unsendable(early));
            }
            self.record.timestamp(MIN_TIMESTAMP);
        }

        if let Some((choose, partitions)) = &self.choose {
            let chosen = choose(value, *partitions);
            if !(0..*partitions).contains(&chosen) {
                return Err(format!("it was given partition {chosen} of {partitions}"));
            }
            self.record.partition(chosen);
        }

        let headers = self.record.header_count();
        if headers > MAX_HEADERS {
            return Err(format!("it has {headers} headers, and can have {MAX_HEADERS} at most"));
        }
        self.check_topic()?;
        self.check_length()?;
        self.record.offer_to(&self.tap);
        self.record.write(into);
        Ok(())
    }

    /// Returns an error for a topic that no broker will ever take. In a checkpoint, such a record would fail each restore.
    fn check_topic(&self) -> Result<(), String> {
        let topic = match self.record.own_topic() {
            "" if self.topic.is_empty() => return Err("its topic has no name".to_owned()),
            "" => return Ok(()),
            topic => topic,
        };

        if RESERVED_TOPICS.contains(&topic) {
            return Err(format!("the name of its topic {topic:?} is reserved; choose another"));
        }
        if topic.len() > MAX_TOPIC_NAME_LENGTH || !topic.chars().all(is_in_topic_names) {
            return Err(format!(
                "invalid topic {topic:?}: expected at most {MAX_TOPIC_NAME_LENGTH} ASCII letters, digits, '.', '_' and '-'"
            ));
        }
        Ok(())
    }

    /// Returns an error if the record is too long for this client or for the topic.
    fn check_length(&self) -> Result<(), String> {
        let bytes = self.record.bytes();
        let value_bytes = self.record.value_bytes();
        if bytes > self.longest {
            return Err(format!(
                "its message has {bytes} bytes, and message.max.bytes leaves room for {}; raise it here \
                 and max.message.bytes of the topic",
                self.longest
            ));
        }

        // librdkafka would report a full queue forever.
        if value_bytes > self.max_value_bytes {
            return Err(format!(
                "its value has {value_bytes} bytes, and the client's queue has room for {}; raise \
                 queue.buffering.max.kbytes",
                self.max_value_bytes
            ));
        }

        // Only records that are close to the limit need their exact size.
        if bytes + FORMAT_OVERHEAD_BYTES > self.topic_limit
            && !self.record.has_own_topic(&self.topic)
            && self.record.batch_bytes() > self.topic_limit
        {
            return Err(format!(
                "its message has {} bytes, and the topic '{}' accepts {}; raise its max.message.bytes",
                self.record.batch_bytes(),
                self.topic,
                self.topic_limit
            ));
        }
        Ok(())
    }
}

#[cold]
fn unsendable(millis: i64) -> String {
    format!(
        "its timestamp is {millis} ms, and only those from {MIN_TIMESTAMP} ms after the beginning of 1970 can be \
         sent; {CHOOSE_TIMESTAMP}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::sink::record::Frames;

    /// Returns the timestamp of the message for a record with this event time.
    fn sent(at: Timestamp, settings: &SinkSettings) -> Result<Option<i64>, String> {
        let writer =
            MessageWriter { value: Arc::new(bytes::<&str>), tombstone: None, others: Vec::new() };
        let mut buffer = Vec::new();
        Encoder::new(Arc::new(writer), None, settings).encode(at, &"value", &mut buffer)?;
        let frame = Frames::new(&buffer).next().expect("one record").unwrap();
        Ok(frame.timestamp)
    }

    #[test]
    fn a_record_with_more_headers_than_a_buffer_can_count_is_refused() {
        let headers_sent = |count: u32| {
            let add_headers: FieldWriter<&str> =
                Arc::new(move |_, record| (0..count).for_each(|_| record.header("", None)));
            let writer = MessageWriter {
                value: Arc::new(bytes::<&str>),
                tombstone: None,
                others: vec![add_headers],
            };
            let mut buffer = Vec::new();
            Encoder::new(Arc::new(writer), None, &settings()).encode(
                Timestamp::MIN,
                &"value",
                &mut buffer,
            )?;
            let frame = Frames::new(&buffer).next().expect("one record").unwrap();
            Ok::<_, String>(frame.headers().count())
        };
        assert_eq!(headers_sent(65_535), Ok(65_535));
        let why = headers_sent(65_536).unwrap_err();
        assert!(why.starts_with("it has 65536 headers"), "{why}");
    }

    fn settings() -> SinkSettings {
        SinkSettings { topic: "orders".to_owned(), ..SinkSettings::default() }
    }

    /// Encodes a value of this length for a topic, or for the sink's topic if there is none.
    fn encode_long(
        length: usize,
        topic: &'static str,
        settings: &SinkSettings,
    ) -> Result<(), String> {
        let writer = MessageWriter {
            value: Arc::new(bytes::<Vec<u8>>),
            tombstone: None,
            others: vec![Arc::new(move |_, record| record.topic(topic))],
        };
        let mut encoder = Encoder::new(Arc::new(writer), None, settings);
        encoder.encode(Timestamp::MIN, &vec![b'x'; length], &mut Vec::new())
    }

    #[test]
    fn a_value_that_never_fits_into_the_queue_is_refused() {
        let mut settings = settings();
        settings.client.property("queue.buffering.max.kbytes", "1");
        assert_eq!(encode_long(1024, "", &settings), Ok(()));
        let refused = encode_long(1025, "", &settings);
        let why = refused.expect_err("librdkafka would never accept it");
        assert!(why.contains("raise queue.buffering.max.kbytes"), "{why}");
    }

    #[test]
    fn a_record_that_is_too_long_for_the_topic_is_refused() {
        use crate::kafka::DeliveryGuarantee;

        let mut settings = SinkSettings {
            topic: "orders".to_owned(),
            topic_limit: Some(10_000),
            guarantee: DeliveryGuarantee::ExactlyOnce,
            ..SinkSettings::default()
        };
        // The format of the batch takes 72 bytes.
        assert_eq!(encode_long(9_928, "orders", &settings), Ok(()));
        let why = encode_long(9_929, "", &settings).expect_err("it is too long");
        assert_eq!(
            why,
            "its message has 10001 bytes, and the topic 'orders' accepts 10000; raise its max.message.bytes"
        );
        assert_eq!(encode_long(9_929, "others", &settings), Ok(()));
        settings.client.property("compression.codec", "zstd");
        assert_eq!(encode_long(9_929, "", &settings), Ok(()));
    }

    #[test]
    fn timestamps_before_1_are_refused_or_clamped() {
        let mut settings = settings();
        for millis in [1, 1_700_000_000_000] {
            assert_eq!(sent(Timestamp(millis), &settings), Ok(Some(millis)));
        }
        assert_eq!(sent(Timestamp::MIN, &settings), Ok(None));
        for millis in [0, -1, -86_400_000] {
            let why = sent(Timestamp(millis), &settings).unwrap_err();
            assert!(why.starts_with(&format!("its timestamp is {millis} ms, ")), "{why}");
        }
        settings.clamp_timestamps = true;
        for millis in [1, 0, -1, -86_400_000] {
            assert_eq!(sent(Timestamp(millis), &settings), Ok(Some(1)));
        }
        assert_eq!(sent(Timestamp::MIN, &settings), Ok(None));
    }
}
