//! Reads the queue of one partition.

use super::decode::{Decoding, Outcome};
use super::deserialize::Deserializer;
use super::lag::Reading;
use super::listen::{Consumer, Listener};
use super::split::Split;
use rdkafka::TopicPartitionList;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::error::KafkaError;
use rdkafka::message::{Message, OwnedMessage};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::error::Result;
use tidegate_engine::stage::Collector;

pub(super) struct Partition {
    pub split: Split,
    /// The id of the topic to which the position belongs, once it is known.
    pub topic_id: Option<String>,
    /// The number of the split in the tracker.
    pub number: usize,
    /// `None` after the end of the partition.
    pub queue: Option<PartitionQueue<Listener>>,
    /// Messages that wait for their decoder. The queue is not read meanwhile.
    pub pending: VecDeque<OwnedMessage>,
    pub reading: Arc<Reading>,
    pub consumer: Arc<Consumer>,
}

/// State of a partition after a read.
pub(super) enum ReadState {
    /// It may have more records.
    Open,
    /// All records up to its present end were read.
    AtEnd,
    /// The bounded source has reached the end of the partition.
    Over,
    /// librdkafka has reported an error, which may be temporary.
    Failed(KafkaError),
}

impl Partition {
    /// Reads up to `most` messages. Counts them in `taken`, and their records in `emitted`.
    pub fn read<D: Deserializer, C: Collector<D::Item>>(
        &mut self,
        decoding: &mut Decoding<D>,
        most: usize,
        taken: &mut usize,
        emitted: &mut usize,
        out: &mut C,
    ) -> Result<ReadState> {
        let Partition { split, queue: Some(queue), pending, .. } = self else {
            return Ok(ReadState::Open);
        };

        if !pending.is_empty() {
            let waiting = pending.len();
            *emitted += decoding.emit_pending(split, pending, out)?;
            *taken += waiting - pending.len();
        }

        let end = split.end.unwrap_or(i64::MAX);
        // Stop at the end immediately: the next message or end-of-partition event may take long.
        while *taken == 0 || split.next < end {
            if *taken >= most || !pending.is_empty() {
                return Ok(ReadState::Open);
            }

            let message = match queue.poll(Duration::ZERO) {
                None => return Ok(ReadState::Open),
                Some(Ok(message)) => message,
                Some(Err(KafkaError::PartitionEOF(_))) => return Ok(ReadState::AtEnd),
                Some(Err(error)) => return Ok(ReadState::Failed(error)),
            };
            *taken += 1;
            if message.offset() >= end {
                break;
            }

            match decoding.emit_message(split, &message, out)? {
                Outcome::Emitted => *emitted += 1,
                Outcome::Skipped => {}
                Outcome::Pending => pending.push_back(message.detach()),
            }
        }
        Ok(ReadState::Over)
    }

    /// Returns the offset for the consumer group. It follows the markers and aborted records after the last record, or tools
    /// would show them as a lag for ever. `consumed` has the positions of librdkafka.
    pub fn group_offset(&self, consumed: &[TopicPartitionList]) -> i64 {
        let Split { topic, partition, next, end } = &self.split;
        if self.queue.is_none() {
            return end.unwrap_or(*next);
        }
        if !self.pending.is_empty() {
            return *next;
        }

        consumed
            .iter()
            .filter_map(|list| list.find_partition(topic, *partition)?.offset().to_raw())
            .fold(*next, i64::max)
    }
}
