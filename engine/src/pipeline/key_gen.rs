//! The pipeline stage that gives records a key and a partition.

use super::buffered::Work;
use super::check_limit;
use crate::build::OpenContext;
use crate::error::Result;
use crate::flow::{StageKind, StageLimits};
use crate::hash::key_hash;
use crate::metrics::Counter;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::hash::Hash;
use std::marker::PhantomData;
use std::time::Duration;

/// The settings of key generation.
///
/// ```
/// use tidegate::pipeline::*;
/// use tidegate::{prelude::*, testing};
///
/// let output = testing::run(1, |env| {
///     let words = env.source("words", Values::new(["tide", "gate", "tide"])).map(str::to_owned);
///     words.key_gen(KeyGen::new().partitions(4), |word| word.clone()).map(|record| (record.key, record.partition))
/// })?;
/// let keyed = output.values();
/// assert_eq!(keyed[0], keyed[2]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct KeyGen {
    partitions: u32,
    load_aware: bool,
    imbalance: u64,
    limits: StageLimits,
}

impl Default for KeyGen {
    fn default() -> Self {
        KeyGen::new()
    }
}

impl KeyGen {
    /// Deals records out to 10 partitions by the hash of their key, and to the least loaded one while they differ by more
    /// than 1,000 records.
    pub fn new() -> Self {
        KeyGen {
            partitions: 10,
            load_aware: true,
            imbalance: 1000,
            limits: StageLimits::of(StageKind::KeyGen),
        }
    }

    /// Sets the number of partitions. Partition `n` belongs to subtask `n` of what follows, modulo their number.
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.partitions = partitions;
        self
    }

    /// Sends records to the least loaded partition while the load is uneven, if `aware` is `true`. Otherwise equal keys always have
    /// the same partition.
    pub fn load_aware(mut self, aware: bool) -> Self {
        self.load_aware = aware;
        self
    }

    /// Sets the difference in records between the fullest and the emptiest partition from which on the load is uneven.
    pub fn load_imbalance_threshold(mut self, records: u64) -> Self {
        self.imbalance = records;
        self
    }

    /// Sets the size of the queue. From 80 % on, input stops.
    pub fn max_queue_size(mut self, records: u32) -> Self {
        self.limits.buffer = records;
        self
    }

    /// Sets the weights of the measurements, and the share of the queue from which on input stops.
    pub fn limits(mut self, limits: StageLimits) -> Self {
        self.limits = limits;
        self
    }
}

/// A record with its key and its partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRecord<K, T> {
    /// The key.
    pub key: K,
    /// The partition, from 0.
    pub partition: u32,
    /// The record.
    pub value: T,
}

/// Computes keys and partitions, and counts the records of each partition.
pub(super) struct KeyGenWork<K, F> {
    settings: KeyGen,
    select: F,
    counts: Vec<u64>,
    counters: Vec<Counter>,
    key: PhantomData<fn() -> K>,
}

impl<K, F: Clone> Clone for KeyGenWork<K, F> {
    fn clone(&self) -> Self {
        KeyGenWork::new(self.settings.clone(), self.select.clone())
    }
}

impl<K, F> KeyGenWork<K, F> {
    pub(super) fn new(settings: KeyGen, select: F) -> Self {
        KeyGenWork { settings, select, counts: Vec::new(), counters: Vec::new(), key: PhantomData }
    }

    fn partition(&mut self, hash: u64) -> usize {
        let by_hash = (hash % self.counts.len() as u64) as usize;
        if !self.settings.load_aware {
            return by_hash;
        }

        let (emptiest, fewest) = self
            .counts
            .iter()
            .copied()
            .enumerate()
            .min_by_key(|(_, count)| *count)
            .unwrap_or((by_hash, 0));
        // Only records of a full partition go elsewhere.
        if self.counts[by_hash] - fewest > self.settings.imbalance { emptiest } else { by_hash }
    }
}

impl<T, K, F> Work<T> for KeyGenWork<K, F>
where
    T: 'static,
    K: Hash + 'static,
    F: Fn(&T) -> K + Clone + Send + 'static,
{
    type Out = KeyedRecord<K, T>;

    fn limits(&self, name: &str) -> Result<StageLimits> {
        let limits = self.settings.limits;
        check_limit(name, "partitions", f64::from(self.settings.partitions))?;
        check_limit(name, "max_queue_size", f64::from(limits.buffer))?;
        Ok(limits)
    }

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let partitions = self.settings.partitions;
        self.counts = vec![0; partitions as usize];
        self.counters = (0..partitions)
            .map(|partition| {
                context.metrics().add_label("partition", partition).counter("partition.records")
            })
            .collect();
        Ok(())
    }

    fn work(&mut self, _: Timestamp, value: T, _: Duration) -> Result<Option<Self::Out>> {
        let key = (self.select)(&value);
        let partition = self.partition(key_hash(&key));
        self.counts[partition] += 1;
        self.counters[partition].add(1);
        Ok(Some(KeyedRecord { key, partition: partition as u32, value }))
    }
}
