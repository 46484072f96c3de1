//! Estimates the heap memory of a table's entries, which may grow at any time.
//!
//! Samples follow each other through the table. The last one tells the size of ordinary entries, and a whole pass also finds the
//! few large ones. Each use of the table pays for some fields of the next sample, so large entries are measured less often.

use crate::state::Size;

const SAMPLED_ENTRIES: usize = 64;
const MAX_SAMPLED_BUCKETS: usize = 64 * SAMPLED_ENTRIES;
const FIELDS_PER_USE: usize = 16;
/// The least number of uses between two samples, for each entry in them. While entries grow, it is 1.
const USES_PER_ENTRY: usize = 8;

#[derive(Clone, Copy, Default)]
struct Total {
    entries: usize,
    bytes: usize,
}

impl Total {
    fn add(&mut self, bytes: usize) {
        self.entries += 1;
        self.bytes += bytes;
    }

    fn average(self) -> usize {
        self.bytes / self.entries.max(1)
    }
}

#[derive(Default)]
pub(super) struct Gauge {
    /// The number of new and changed entries since the last sample.
    pub uses: usize,
    uses_until_sample: usize,
    next_bucket: usize,
    /// The last sample without its largest entry, which may be the only one of that size.
    ordinary: Total,
    pass: Total,
    last_pass: Total,
    /// The last pass has found larger entries than the one before it.
    is_growing: bool,
}

impl Gauge {
    /// Returns the average bytes of an entry.
    pub fn average(&self) -> u64 {
        self.ordinary.average().max(self.last_pass.average()) as u64
    }

    /// Takes a sample if one is due. `measure` returns the size of the entry in a bucket.
    pub fn sample(&mut self, buckets: usize, measure: &dyn Fn(usize) -> Option<Size>) {
        if self.uses <= self.uses_until_sample {
            return;
        }

        let mut sample = Total::default();
        let mut largest = 0;
        let mut fields = 0;
        let wanted = if self.is_growing { self.uses.max(SAMPLED_ENTRIES) } else { SAMPLED_ENTRIES };
        let end = buckets.min(self.next_bucket + MAX_SAMPLED_BUCKETS);
        while self.next_bucket < end && sample.entries < wanted {
            if let Some(size) = measure(self.next_bucket) {
                sample.add(size.bytes);
                self.pass.add(size.bytes);
                largest = largest.max(size.bytes);
                fields += size.fields;
            }
            self.next_bucket += 1;
        }

        if sample.entries > 0 {
            self.ordinary = Total { entries: sample.entries - 1, bytes: sample.bytes - largest };
        }
        if self.next_bucket >= buckets {
            self.is_growing = self.pass.average() > self.last_pass.average() * 17 / 16;
            self.last_pass = std::mem::take(&mut self.pass);
            self.next_bucket = 0;
        }

        // Each use may add any number of fields, so the pauses must grow no faster than such entries.
        let longest = std::mem::take(&mut self.uses) * 5 / 4;
        let shortest = sample.entries * if self.is_growing { 1 } else { USES_PER_ENTRY };
        self.uses_until_sample = (fields / FIELDS_PER_USE).min(longest).max(shortest);
    }
}
