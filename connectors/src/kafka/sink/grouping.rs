//! Orders the records of a buffer by their partitions. librdkafka walks the messages of each partition several times,
//! which is much faster if they are neighbours in memory.
//!
//! The partitions are only predicted, and librdkafka still chooses them. So the order of each key holds even while the
//! number of partitions is outdated.

use super::delivery::Delivery;
use super::record::{Frame, Frames};
use rdkafka::ClientConfig;
use rdkafka::client::Client;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};
use tidegate_engine::error::Result;

/// Smaller buffers come from jobs with a low rate. They gain nothing, and must not wait for metadata.
const MIN_BUFFER_BYTES: usize = 32 << 10;

/// The age at which the number of partitions is requested again.
const COUNT_LIFETIME: Duration = Duration::from_secs(5);

/// Timeout for that request. Without an answer, records keep their order.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Hashes a key as a partitioner of librdkafka does. Returns `None` if it chooses at random.
type KeyHash = fn(&[u8]) -> Option<u32>;

/// Orders the buffers of one producer.
pub(super) struct Grouping {
    topic: String,
    hash: KeyHash,
    partitions: Option<NonZeroU32>,
    counted_at: Option<Instant>,
}

impl Grouping {
    /// Creates the grouping for a producer with this configuration. `topic` is empty if each record names its own.
    pub fn new(topic: &str, config: &ClientConfig) -> Self {
        let hash: KeyHash = match config.get("partitioner").unwrap_or_default() {
            "murmur2" | "murmur2_random" => |key| Some(murmur2(key) & 0x7fff_ffff),
            "fnv1a" | "fnv1a_random" => |key| Some(fnv1a(key).cast_signed().unsigned_abs()),
            "consistent" | "consistent_random" => {
                |key| (!key.is_empty()).then(|| crc32fast::hash(key))
            }
            _ => |_| None,
        };
        Grouping { topic: topic.to_owned(), hash, partitions: None, counted_at: None }
    }

    /// Returns the records of a buffer, partition by partition. They keep their order within each, and altogether if the
    /// partition of any record is unknown.
    pub fn frames<'a>(
        &mut self,
        buffer: &'a [u8],
        client: &Client<Delivery>,
    ) -> impl Iterator<Item = Result<Frame<'a>>> + use<'a> {
        let mut parts = self.split(buffer, client).unwrap_or_else(|| vec![(0, buffer)]);
        parts.sort_by_key(|(partition, _)| *partition);
        parts.into_iter().flat_map(|(_, bytes)| Frames::new(bytes))
    }

    /// Returns the partition and the bytes of each record.
    fn split<'a>(
        &mut self,
        buffer: &'a [u8],
        client: &Client<Delivery>,
    ) -> Option<Vec<(u32, &'a [u8])>> {
        if buffer.len() < MIN_BUFFER_BYTES || self.topic.is_empty() {
            return None;
        }
        let partitions = self.count_partitions(client)?;

        let mut records = Vec::new();
        let mut rest = buffer;
        while !rest.is_empty() {
            let before = rest;
            let partition = self.predict(&Frames::frame(&mut rest)?, partitions)?;
            records.push((partition, &before[..before.len() - rest.len()]));
        }
        Some(records)
    }

    fn predict(&self, frame: &Frame<'_>, partitions: NonZeroU32) -> Option<u32> {
        if !frame.topic.is_empty() && frame.topic != self.topic {
            return None;
        }

        match frame.partition {
            Some(chosen) => u32::try_from(chosen).ok(),
            None => Some((self.hash)(frame.key?)? % partitions),
        }
    }

    /// Returns the number of partitions. The producer asks for it, so its partitioner learns the same number.
    fn count_partitions(&mut self, client: &Client<Delivery>) -> Option<NonZeroU32> {
        if self.counted_at.is_none_or(|at| at.elapsed() >= COUNT_LIFETIME) {
            let metadata = client.fetch_metadata(Some(&self.topic), REQUEST_TIMEOUT).ok();
            let topic = metadata.as_ref().and_then(|metadata| metadata.topics().first());
            self.partitions =
                topic.and_then(|topic| NonZeroU32::new(topic.partitions().len() as u32));
            self.counted_at = Some(Instant::now());
        }
        self.partitions
    }
}

/// MurmurHash2, with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    let spread = |number: u32| number.wrapping_mul(0x5bd1_e995);
    let (words, tail) = key.as_chunks::<4>();

    let mut hash = 0x9747_b28c ^ key.len() as u32;
    for word in words {
        let word = spread(u32::from_le_bytes(*word));
        hash = spread(hash) ^ spread(word ^ (word >> 24));
    }
    if !tail.is_empty() {
        let word = tail.iter().rfold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = spread(hash ^ word);
    }

    hash = spread(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}

fn fnv1a(key: &[u8]) -> u32 {
    key.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}
