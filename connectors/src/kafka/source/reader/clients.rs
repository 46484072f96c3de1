//! Chooses the client of each partition. A client can't change its properties, so other limits need another client.

use super::KafkaReader;
use crate::kafka::source::batch::BatchQueue;
use crate::kafka::source::deserialize::Deserializer;
use crate::kafka::source::listen::{Consumer, wake_callback};
use crate::kafka::source::read_error::refused;
use crate::kafka::source::split::{Split, offset_of};
use rdkafka::TopicPartitionList;
use rdkafka::consumer::Consumer as _;
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::memory::trim_system_heap;

impl<D: Deserializer> KafkaReader<D> {
    /// Returns the client that reads `partitions` more. Several partitions need a client with other limits.
    pub(super) fn consumer_for(&mut self, partitions: usize) -> Result<Arc<Consumer>> {
        let all = self.partitions.len() + partitions;
        if !self.clients.prefetch.is_custom() && all > 1 {
            self.consumers.push(self.clients.another(all)?);
        }
        self.consumers
            .last()
            .cloned()
            .ok_or_else(|| Error::internal("a Kafka source without a client"))
    }

    /// Returns the queue of a split, and adds the split to those that the client is about to get. Records that it fetched
    /// earlier would go to its main queue.
    pub(super) fn queue_of(
        &self,
        consumer: &Arc<Consumer>,
        split: &Split,
        assignment: &mut TopicPartitionList,
    ) -> Result<BatchQueue> {
        let Split { topic, partition, next, .. } = split;
        assignment.add_partition_offset(topic, *partition, offset_of(*next)).map_err(refused)?;

        let wake = wake_callback(&self.clients.is_waiting, &self.clients.waker);
        BatchQueue::split(consumer, topic, *partition, wake)
            .ok_or_else(|| Error::external(format_args!("{} can't be read", split.name())))
    }

    /// Restarts a partition that librdkafka has stopped fetching.
    #[cold]
    pub(super) fn assign_again(&mut self, index: usize) -> Result {
        self.partitions[index].unassign()?;

        let consumer = self.partitions[index].consumer.clone();
        let mut assignment = TopicPartitionList::new();
        let queue = self.queue_of(&consumer, &self.partitions[index].split, &mut assignment)?;
        self.partitions[index].queue = Some(queue);
        consumer.incremental_assign(&assignment).map_err(refused)
    }

    /// Moves all partitions to a client whose fetches fit this growth. It fetches again what was not read yet.
    #[cold]
    pub(super) fn resize_fetches(&mut self, growth: u64) -> Result {
        let is_open = |index: &usize| self.partitions[*index].queue.is_some();
        let open: Vec<usize> = (0..self.partitions.len()).filter(is_open).collect();
        if open.is_empty() || !self.clients.prefetch.adopt(growth) {
            return Ok(());
        }

        tracing::debug!(growth, "resizing the fetches of a Kafka source");
        let consumer = self.clients.another(open.len())?;
        let mut assignment = TopicPartitionList::new();
        for index in open {
            let queue = self.queue_of(&consumer, &self.partitions[index].split, &mut assignment)?;
            let partition = &mut self.partitions[index];
            partition.unassign()?;
            partition.queue = Some(queue);
        }
        self.partitions.iter_mut().for_each(|partition| partition.consumer = consumer.clone());
        consumer.incremental_assign(&assignment).map_err(refused)?;
        self.is_connecting = true;

        // Closing a client can block. If no thread starts, it happens here.
        let unused: Vec<_> = self.consumers.splice(1.., [consumer]).collect();
        let closer = std::thread::Builder::new().name("tidegate-kafka-close".into());
        let _ = closer.spawn(move || {
            drop(unused);
            // The new client's threads have other heaps, so they would never reuse the memory of the old queues.
            trim_system_heap();
        });
        Ok(())
    }
}
