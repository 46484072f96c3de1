//! Keeps the latest sampled records of each edge, and finds their most frequent keys.
//!
//! Under back pressure, an edge may carry nothing for many seconds. So it is sampled all the time, and not on request.

use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use tidegate_engine::observe::{JobStats, SampledRecord};
use tidegate_engine::sync::Mutex;

/// The most records that are kept of one edge.
const MAX_OF_EDGE: usize = 1000;

/// The most records that are kept of all edges, which limits their memory to some 20 MB.
const MAX_OF_JOB: usize = 20_000;

/// The time in which a busy edge replaces all its samples.
const RENEWAL_SECONDS: f64 = 5.0;

/// The number of the most frequent keys that a sample lists.
const MAX_LISTED_KEYS: usize = 10;

/// A sample of the records on an edge, and their most frequent keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RecordSample {
    /// The records.
    pub records: Vec<SampledRecord>,
    /// The most frequent keys, if the edge has any.
    pub keys: Vec<KeyShare>,
}

/// A key and its share of a sample.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyShare {
    /// The key's hash, in hexadecimal digits.
    pub hash: String,
    /// The key with the names of its columns, in SQL.
    #[serde(default)]
    pub key: Option<String>,
    /// The subtask that owns the key.
    pub subtask: u32,
    /// Its share of the records, from 0 to 1.
    pub share: f64,
    /// One of its records.
    pub example: String,
}

/// The samples of a job, by edge. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct EdgeSamples(Arc<Mutex<HashMap<u32, VecDeque<SampledRecord>>>>);

impl EdgeSamples {
    /// Collects the new samples of an edge, and fits the distance of the next ones to its records per second.
    pub fn follow(&self, stats: &JobStats, edge: u32, rate: f64) {
        let capacity = self.collect(stats, edge);
        let stride = (rate * RENEWAL_SECONDS / capacity as f64) as u32;
        stats.edge_ends(edge).iter().for_each(|end| end.sampling.set_stride(stride.max(1)));
    }

    /// Stops sampling an edge, and drops its records.
    pub fn forget(&self, stats: &JobStats, edge: u32) {
        if self.0.lock().remove(&edge).is_some() {
            for end in stats.edge_ends(edge) {
                end.sampling.set_stride(0);
                end.sampling.take();
            }
        }
    }

    /// Returns the latest samples of an edge, oldest first.
    pub fn latest(&self, stats: &JobStats, edge: u32) -> Vec<SampledRecord> {
        self.collect(stats, edge);
        self.0.lock().get(&edge).cloned().unwrap_or_default().into()
    }

    /// Takes the samples from the producers of an edge. Returns the number that it may keep.
    fn collect(&self, stats: &JobStats, edge: u32) -> usize {
        let taken: Vec<_> =
            stats.edge_ends(edge).iter().flat_map(|end| end.sampling.take()).collect();
        let mut edges = self.0.lock();
        let capacity = (MAX_OF_JOB / edges.len().max(1)).clamp(1, MAX_OF_EDGE);

        // Keeping only the last ones of too many would leave out the first producers.
        let step = taken.len().div_ceil(capacity).max(1);
        let kept = edges.entry(edge).or_default();
        for mut record in taken.into_iter().step_by(step) {
            record.weight = record.weight.saturating_mul(step as u64);
            kept.push_back(record);
        }

        kept.drain(..kept.len().saturating_sub(capacity));
        capacity
    }
}

/// Returns the most frequent keys of a sample, with the most frequent one first.
pub(crate) fn frequent_keys(records: &[SampledRecord]) -> Vec<KeyShare> {
    let all: f64 = records.iter().map(|record| record.weight as f64).sum();
    let mut keys: HashMap<u64, KeyShare> = HashMap::new();

    // The hash is 0 on edges without keys.
    for record in records.iter().rev().filter(|record| record.hash != 0) {
        let key = keys.entry(record.hash).or_insert_with(|| KeyShare {
            hash: format!("{:016x}", record.hash),
            key: record.key.clone(),
            subtask: record.to,
            share: 0.0,
            example: record.value.clone(),
        });
        key.share += record.weight as f64 / all.max(1.0);
    }

    let mut keys: Vec<KeyShare> = keys.into_values().collect();
    keys.sort_by(|a, b| b.share.total_cmp(&a.share).then_with(|| a.hash.cmp(&b.hash)));
    keys.truncate(MAX_LISTED_KEYS);
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(hash: u64, weight: u64) -> Vec<SampledRecord> {
        vec![
            SampledRecord { at: None, hash, to: 0, value: hash.to_string(), key: None, weight };
            400
        ]
    }

    #[test]
    fn the_keys_of_all_producers_stay_known_while_nothing_flows() {
        let stats = JobStats::new([("source".to_owned(), 4)]).with_edges([4]);
        for (end, (hash, weight)) in stats.edge_ends(0).iter().zip([(9, 7), (7, 1), (7, 1), (5, 1)])
        {
            end.sampling.fill(records(hash, weight));
        }

        let samples = EdgeSamples::default();
        (0..100).for_each(|_| samples.follow(&stats, 0, 0.0));
        let keys = frequent_keys(&samples.latest(&stats, 0));
        let shares: Vec<_> =
            keys.iter().map(|key| format!("{}: {:.2}", key.example, key.share)).collect();
        assert_eq!(shares, ["9: 0.70", "7: 0.20", "5: 0.10"]);

        samples.forget(&stats, 0);
        assert_eq!((samples.latest(&stats, 0).len(), stats.edge(0, 0).sampling.stride()), (0, 0));
    }
}
