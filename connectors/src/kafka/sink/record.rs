//! Records on their way to Kafka, and the format in which a buffer holds many of them.

use crate::kafka::sample::show_message;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;

/// A record that a serializer fills in. At first it has no key, value or headers. By default it goes to the sink's
/// topic, to the partition of its key, with the event time as its timestamp.
#[derive(Clone, Debug, Default)]
pub struct KafkaRecord {
    topic: String,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<u8>,
    header_count: u32,
    /// Buffers to use again for the next key or value.
    spare: Vec<Vec<u8>>,
}

impl KafkaRecord {
    pub(crate) fn clear(&mut self) {
        let taken = [self.key.take(), self.value.take()];
        self.spare.extend(taken.into_iter().flatten());
        self.topic.clear();
        self.headers.clear();
        self.partition = None;
        self.timestamp = None;
        self.header_count = 0;
    }

    /// Returns the buffer of the value, to append to. A record without a value is a tombstone.
    ///
    /// ```
    /// # use tidegate::connectors::kafka::KafkaRecord;
    /// let mut record = KafkaRecord::default();
    /// record.value().extend(b"hello");
    /// assert_eq!(record.value(), b"hello");
    /// ```
    pub fn value(&mut self) -> &mut Vec<u8> {
        if self.value.is_none() {
            self.value = Some(emptied(&mut self.spare));
        }
        self.value.get_or_insert_default()
    }

    #[inline]
    pub(super) fn offer_to(&self, tap: &RecordTap) {
        if tap.is_wanted() {
            show_message(tap, self.key.as_deref(), self.value.as_deref(), None);
        }
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.value.is_none()
    }

    /// Removes the value. Such a tombstone deletes its key from a compacted topic.
    ///
    /// ```
    /// # use tidegate::connectors::kafka::KafkaRecord;
    /// let mut deletion = KafkaRecord::default();
    /// deletion.key().extend(b"user-17");
    /// deletion.no_value();
    /// ```
    pub fn no_value(&mut self) {
        self.spare.extend(self.value.take());
    }

    /// Returns the buffer of the key, to append to.
    ///
    /// ```
    /// # use tidegate::connectors::kafka::KafkaRecord;
    /// let mut record = KafkaRecord::default();
    /// record.key().extend(17_u32.to_be_bytes());
    /// assert_eq!(record.key(), &[0, 0, 0, 17]);
    /// ```
    pub fn key(&mut self) -> &mut Vec<u8> {
        if self.key.is_none() {
            self.key = Some(emptied(&mut self.spare));
        }
        self.key.get_or_insert_default()
    }

    /// Removes the key.
    ///
    /// ```
    /// # use tidegate::connectors::kafka::KafkaRecord;
    /// let mut record = KafkaRecord::default();
    /// record.key().extend(b"ann");
    /// record.no_key();
    /// assert!(record.key().is_empty());
    /// ```
    pub fn no_key(&mut self) {
        self.spare.extend(self.key.take());
    }

    /// Sets the topic.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<String>::string().topic("log").headers(|line, record| {
    ///     if line.contains("ERROR") {
    ///         record.topic("errors");
    ///     }
    /// });
    /// ```
    pub fn topic(&mut self, topic: &str) {
        self.topic.clear();
        self.topic.push_str(topic);
    }

    /// Sets the partition.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<i32>::i32().topic("sensors").headers(|sensor, record| record.partition(sensor % 4));
    /// ```
    pub fn partition(&mut self, partition: i32) {
        self.partition = Some(partition);
    }

    /// Sets the timestamp, in milliseconds since the epoch. A timestamp before 1 can't be sent, see
    /// [`KafkaSinkBuilder::clamp_timestamps`](super::KafkaSinkBuilder::clamp_timestamps).
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<i64>::i64().topic("ticks").headers(|millis, record| record.timestamp(*millis));
    /// ```
    pub fn timestamp(&mut self, millis: i64) {
        self.timestamp = Some(millis);
    }

    /// Returns the timestamp if it is before `earliest`.
    pub(super) fn timestamp_before(&self, earliest: i64) -> Option<i64> {
        self.timestamp.filter(|millis| *millis < earliest)
    }

    /// Adds a header. `None` is Kafka's null. A record with more than 65,535 headers can't be sent.
    ///
    /// ```
    /// # use tidegate::connectors::kafka::KafkaRecord;
    /// let mut record = KafkaRecord::default();
    /// record.header("trace-id", Some(b"4bf92f35"));
    /// record.header("sampled", None);
    /// ```
    pub fn header(&mut self, name: &str, value: Option<&[u8]>) {
        put(&mut self.headers, name.as_bytes());
        put_optional(&mut self.headers, value);
        self.header_count = self.header_count.saturating_add(1);
    }

    pub(super) fn header_count(&self) -> u32 {
        self.header_count
    }

    /// Returns the size of key, value and headers in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let length = |field: &Option<Vec<u8>>| field.as_ref().map_or(0, Vec::len);
        length(&self.key) + length(&self.value) + self.headers.len()
    }

    /// Returns the size of the value in bytes.
    pub(super) fn value_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Vec::len)
    }

    /// Returns the topic that was set; empty for that of the sink.
    pub(super) fn own_topic(&self) -> &str {
        &self.topic
    }

    /// Returns `true` if the record goes to another topic than that of the sink.
    pub(super) fn has_own_topic(&self, sink_topic: &str) -> bool {
        !self.topic.is_empty() && self.topic != sink_topic
    }

    /// Returns the size of a batch with only this record, without compression. Brokers compare it with the topic's
    /// `max.message.bytes`.
    pub(super) fn batch_bytes(&self) -> usize {
        let mut rest = self.headers.as_slice();
        let headers: usize = std::iter::from_fn(|| read_bytes(&mut rest)).map(field_bytes).sum();
        let count = varint_bytes(self.header_count as usize);
        let fields = field_bytes(self.key.as_deref()) + field_bytes(self.value.as_deref());
        let record = RECORD_START_BYTES + fields + count + headers;
        BATCH_HEADER_BYTES + varint_bytes(record) + record
    }

    /// Appends the record to a buffer. It must not have more than [`MAX_HEADERS`] headers.
    pub(crate) fn write(&self, into: &mut Vec<u8>) {
        put(into, self.topic.as_bytes());
        into.extend(self.partition.unwrap_or(-1).to_le_bytes());
        into.extend(self.timestamp.unwrap_or(NO_TIME).to_le_bytes());
        put_optional(into, self.key.as_deref());
        put_optional(into, self.value.as_deref());
        into.extend((self.header_count as u16).to_le_bytes());
        into.extend_from_slice(&self.headers);
    }
}

/// The most headers of a record: a buffer has their number in two bytes.
pub(super) const MAX_HEADERS: u32 = u16::MAX as u32;

/// Size of the fields before the records of a batch, in version 2 of Kafka's format.
const BATCH_HEADER_BYTES: usize = 61;

/// Size of a batch's first record before its key: attributes, and the distances to the batch's timestamp and offset.
const RECORD_START_BYTES: usize = 3;

/// Stands for no timestamp: Kafka uses the time of sending.
const NO_TIME: i64 = i64::MIN;

/// Stands for no key or value.
const NULL: u32 = u32::MAX;

fn emptied(spare: &mut Vec<Vec<u8>>) -> Vec<u8> {
    let mut buffer = spare.pop().unwrap_or_default();
    buffer.clear();
    buffer
}

/// Returns the size of an optional field with its length, in Kafka's format.
fn field_bytes(field: Option<&[u8]>) -> usize {
    // The length of null is -1, which takes one byte.
    field.map_or(1, |bytes| varint_bytes(bytes.len()) + bytes.len())
}

/// Returns the size of a number in Kafka's format: 7 bits a byte, and one bit for the sign.
fn varint_bytes(number: usize) -> usize {
    let bits = usize::BITS - number.leading_zeros() + 1;
    bits.div_ceil(7) as usize
}

fn put(into: &mut Vec<u8>, bytes: &[u8]) {
    into.extend((bytes.len() as u32).to_le_bytes());
    into.extend_from_slice(bytes);
}

fn put_optional(into: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => put(into, bytes),
        None => into.extend(NULL.to_le_bytes()),
    }
}

/// A record that is read from a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    /// Empty for the sink's topic.
    pub(crate) topic: &'a str,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    header_count: u16,
    headers: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns the names and values of the headers.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'a str, Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.headers;
        (0..self.header_count).map_while(move |_| {
            let name = std::str::from_utf8(read_bytes(&mut rest)??).ok()?;
            Some((name, read_bytes(&mut rest)?))
        })
    }

    /// Returns `true` if the record has headers.
    pub(crate) fn has_headers(&self) -> bool {
        self.header_count > 0
    }
}

/// Iterates over the records of a buffer.
pub(crate) struct Frames<'a>(&'a [u8]);

impl<'a> Frames<'a> {
    pub(crate) fn new(buffer: &'a [u8]) -> Self {
        Frames(buffer)
    }

    /// Takes the first record off the bytes. Returns `None` if it is damaged.
    #[inline]
    pub(super) fn frame(rest: &mut &'a [u8]) -> Option<Frame<'a>> {
        let topic = match read_bytes(rest)?? {
            [] => "",
            name => std::str::from_utf8(name).ok()?,
        };
        let partition = i32::from_le_bytes(fixed(rest)?);
        let timestamp = i64::from_le_bytes(fixed(rest)?);
        let key = read_bytes(rest)?;
        let value = read_bytes(rest)?;

        let header_count = u16::from_le_bytes(fixed(rest)?);
        let headers = *rest;
        // This only finds the end of the headers. They are decoded when the record is sent.
        for _ in 0..header_count {
            read_bytes(rest)??;
            read_bytes(rest)?;
        }

        Some(Frame {
            topic,
            partition: (partition >= 0).then_some(partition),
            timestamp: (timestamp != NO_TIME).then_some(timestamp),
            key,
            value,
            header_count,
            headers: &headers[..headers.len() - rest.len()],
        })
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Result<Frame<'a>>;

    fn next(&mut self) -> Option<Result<Frame<'a>>> {
        if self.0.is_empty() {
            return None;
        }

        let frame = Frames::frame(&mut self.0);
        if frame.is_none() {
            // The start of the next record is unknown, so the iterator must end.
            self.0 = &[];
        }
        Some(frame.ok_or_else(|| Error::internal("a record on its way to Kafka is damaged")))
    }
}

fn fixed<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (bytes, behind) = rest.split_first_chunk::<N>()?;
    *rest = behind;
    Some(*bytes)
}

/// Returns `None` if the buffer ends too early, and `Some(None)` for null.
fn read_bytes<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = u32::from_le_bytes(fixed(rest)?);
    if length == NULL {
        return Some(None);
    }

    let (bytes, behind) = rest.split_at_checked(length as usize)?;
    *rest = behind;
    Some(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Fields = (
        String,
        Option<i32>,
        Option<i64>,
        Option<Vec<u8>>,
        Option<Vec<u8>>,
        Vec<(String, Option<Vec<u8>>)>,
    );

    fn fields() -> impl Strategy<Value = Fields> {
        let bytes = || prop::option::of(prop::collection::vec(any::<u8>(), 0..20));
        let header = ("[a-z]{0,5}", bytes());
        (
            "[a-z]{0,8}",
            prop::option::of(0..100i32),
            prop::option::of(0..i64::MAX),
            bytes(),
            bytes(),
            prop::collection::vec(header, 0..4),
        )
    }

    proptest! {
        #[test]
        fn records_are_read_as_they_were_written(all in prop::collection::vec(fields(), 0..10), cut in 0usize..400) {
            let (mut buffer, mut record) = (Vec::new(), KafkaRecord::default());
            for (topic, partition, timestamp, key, value, headers) in &all {
                record.clear();
                record.topic(topic);
                partition.iter().for_each(|p| record.partition(*p));
                timestamp.iter().for_each(|t| record.timestamp(*t));
                key.iter().for_each(|k| record.key().extend(k));
                value.iter().for_each(|v| record.value().extend(v));
                headers.iter().for_each(|(n, v)| record.header(n, v.as_deref()));
                record.write(&mut buffer);
            }
            let frames = Frames::new(&buffer).collect::<Result<Vec<_>>>().unwrap();
            prop_assert_eq!(frames.len(), all.len());
            for (frame, (topic, partition, timestamp, key, value, headers)) in frames.iter().zip(&all) {
                prop_assert_eq!(frame.topic, topic);
                prop_assert_eq!((frame.partition, frame.timestamp), (*partition, *timestamp));
                prop_assert_eq!((frame.key, frame.value), (key.as_deref(), value.as_deref()));
                let got: Vec<_> = frame.headers().map(|(n, v)| (n.to_owned(), v.map(<[u8]>::to_vec))).collect();
                prop_assert_eq!(&got, headers);
            }
            // A truncated buffer is an error or has fewer records, but never panics.
            let cut = &buffer[..cut.min(buffer.len())];
            let _ = Frames::new(cut).collect::<Result<Vec<_>>>();
        }
    }
}
