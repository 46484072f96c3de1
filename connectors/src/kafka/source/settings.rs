//! Options of the Kafka source: topics, start positions, event time and presets.

use super::record::ConsumerRecord;
use regex_lite::Regex;
use std::collections::BTreeMap;
use tidegate_engine::time::Timestamp;

/// Start position of a partition that is in no checkpoint. Partitions that are added later are always read from
/// their beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StartingOffsets {
    /// The oldest record.
    #[default]
    Earliest,
    /// The end at the start of the job: only new records are read.
    Latest,
    /// The first record with this or a later timestamp. Without one, only new records are read.
    Timestamp(Timestamp),
    /// The committed offsets of the consumer group. A partition without one starts at the oldest record.
    Group,
    /// These offsets by topic and partition. Other partitions start at the oldest record.
    Explicit(BTreeMap<(String, i32), i64>),
}

/// Origin of a record's event time. A watermark strategy after the source can read it from the payload instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EventTime {
    /// The record's timestamp in Kafka. For Debezium, the time of the change in the database.
    #[default]
    Record,
    /// The header with this name: milliseconds since the epoch, as decimal digits or as eight big-endian bytes. A
    /// record without a valid header is a bad record.
    Header(String),
    /// No event time.
    Absent,
}

impl EventTime {
    #[inline(always)]
    pub(super) fn of(&self, record: &ConsumerRecord<'_>) -> Result<Timestamp, String> {
        match self {
            EventTime::Record => Ok(record.timestamp().unwrap_or(Timestamp::MIN)),
            EventTime::Absent => Ok(Timestamp::MIN),
            EventTime::Header(name) => from_header(name, record.header(name)),
        }
    }
}

fn from_header(name: &str, value: Option<&[u8]>) -> Result<Timestamp, String> {
    let Some(value) = value else {
        return Err(format!("it has no header '{name}' to take its event time from"));
    };

    // Eight digits are also eight bytes, but a number is far more likely to be text then.
    str::from_utf8(value)
        .ok()
        .and_then(|text| text.trim().parse().ok())
        .or_else(|| value.try_into().ok().map(i64::from_be_bytes))
        // The engine reserves both values: for no event time and for the end of the input.
        .filter(|at| *at != i64::MIN && *at != i64::MAX)
        .map(Timestamp)
        .ok_or_else(|| {
            let shown = String::from_utf8_lossy(&value[..value.len().min(40)]);
            format!("its header '{name}' is not a timestamp: '{shown}'")
        })
}

/// The topics to read.
#[derive(Clone, Debug)]
pub(super) enum Topics {
    List(Vec<String>),
    Pattern(Regex),
}

impl Topics {
    pub(super) fn contains(&self, topic: &str) -> bool {
        match self {
            Topics::List(topics) => topics.iter().any(|listed| listed == topic),
            // Internal topics are read only if they are named.
            Topics::Pattern(pattern) => !topic.starts_with("__") && pattern.is_match(topic),
        }
    }
}

/// Properties that fit a purpose. Properties that are set with `.property(..)` override them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsumerPreset {
    /// Fetches as soon as there is a record, with large buffers.
    #[default]
    Standard,
    /// Uses few, large fetches: 1 MiB or half a second each.
    Balanced,
    /// Uses the fewest fetches: 2 MiB or a second each.
    HighThroughput,
    /// Fetches every record immediately.
    LowLatency,
}

impl ConsumerPreset {
    pub(super) fn properties(self) -> &'static [(&'static str, &'static str)] {
        match self {
            ConsumerPreset::Standard => &[],
            ConsumerPreset::Balanced => &[
                ("fetch.min.bytes", "1048576"),
                ("fetch.wait.max.ms", "500"),
                ("max.partition.fetch.bytes", "2097152"),
                ("session.timeout.ms", "30000"),
                ("heartbeat.interval.ms", "3000"),
            ],
            ConsumerPreset::HighThroughput => &[
                ("fetch.min.bytes", "2097152"),
                ("fetch.wait.max.ms", "1000"),
                ("max.partition.fetch.bytes", "2097152"),
            ],
            ConsumerPreset::LowLatency => &[("fetch.min.bytes", "1"), ("fetch.wait.max.ms", "10")],
        }
    }

    /// Returns the most records per turn, `None` without a limit.
    pub(super) fn max_poll_records(self) -> Option<usize> {
        match self {
            ConsumerPreset::Standard | ConsumerPreset::Balanced => None,
            ConsumerPreset::HighThroughput => Some(1000),
            ConsumerPreset::LowLatency => Some(100),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_holds_the_event_time_as_digits_or_bytes() {
        let at = |value: &[u8]| from_header("ts", Some(value));
        assert_eq!(at(b"1700000000123"), Ok(Timestamp(1_700_000_000_123)));
        assert_eq!(at(b"-5"), Ok(Timestamp(-5)));
        assert_eq!(at(&77i64.to_be_bytes()), Ok(Timestamp(77)));
        assert_eq!(at(b"noon").unwrap_err(), "its header 'ts' is not a timestamp: 'noon'");
        assert!(from_header("ts", None).unwrap_err().contains("no header 'ts'"));
    }

    #[test]
    fn a_record_without_a_timestamp_has_no_event_time() {
        let record = ConsumerRecord::new("topic", None, None);
        assert_eq!(EventTime::Record.of(&record), Ok(Timestamp::MIN));
    }

    #[test]
    fn patterns_do_not_match_internal_topics() {
        let topics = Topics::Pattern(Regex::new("^(orders-.*|.*offsets)$").unwrap());
        assert!(topics.contains("orders-eu") && !topics.contains("my-orders-eu"));
        assert!(!topics.contains("__consumer_offsets"));
    }
}
