//! Live statistics of the edges, and samples of the records that take them.

use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// The bytes of a record's text that a sample keeps.
const LONGEST_TEXT: usize = 1000;

/// The live statistics of one producer subtask at an edge.
#[derive(Debug, Default)]
pub struct EdgeStats {
    /// Records sent, also to the subtask with the same number.
    pub records: AtomicU64,
    /// Remaining credit, in records.
    pub credits: AtomicU64,
    /// Records that wait for credit or for their batch to fill.
    pub buffered: AtomicU64,
    /// The requested sample of the edge's records.
    pub sampling: Sampling,
}

/// A copy of [`EdgeStats`] at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of EdgeStats")]
pub struct EdgeSnapshot {
    pub records: u64,
    pub credits: u64,
    pub buffered: u64,
}

impl EdgeStats {
    /// Copies the numbers.
    pub fn snapshot(&self) -> EdgeSnapshot {
        EdgeSnapshot {
            records: self.records.load(Relaxed),
            credits: self.credits.load(Relaxed),
            buffered: self.buffered.load(Relaxed),
        }
    }

    /// Replaces the numbers by those of a subtask in another process.
    pub fn show(&self, seen: &EdgeSnapshot) {
        self.records.store(seen.records, Relaxed);
        self.credits.store(seen.credits, Relaxed);
        self.buffered.store(seen.buffered, Relaxed);
    }
}

/// One record that was seen on its way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SampledRecord {
    /// Event time in milliseconds; `None` if the record has none.
    pub at: Option<i64>,
    /// Hash of the key; 0 if the edge has no keys.
    pub hash: u64,
    /// The receiving subtask.
    pub to: u32,
    /// The record as JSON, cut off if it is long, or the reason why it can't be shown.
    pub value: String,
}

/// A request for a sample of records, and the records that were taken for it.
#[derive(Debug, Default)]
pub struct Sampling {
    /// Records that are still wanted.
    wanted: AtomicU32,
    taken: Mutex<Vec<SampledRecord>>,
}

impl Sampling {
    /// Asks for a sample of this many records, and forgets the last one.
    pub fn request(&self, records: u32) {
        self.take();
        self.wanted.store(records, Relaxed);
    }

    /// Returns the number of records that are still wanted.
    #[inline(always)]
    pub fn wanted(&self) -> u32 {
        self.wanted.load(Relaxed)
    }

    /// Adds a record, if one is still wanted.
    #[cold]
    pub fn add<T: Serialize>(&self, at: i64, hash: u64, to: u32, value: &T) {
        // One atomic step, because another thread may withdraw the request at any time.
        let counted = self.wanted.fetch_update(Relaxed, Relaxed, |wanted| wanted.checked_sub(1));
        if counted.is_ok() {
            self.insert([SampledRecord {
                at: (at != i64::MIN).then_some(at),
                hash,
                to,
                value: text_of(value),
            }]);
        }
    }

    fn insert(&self, records: impl IntoIterator<Item = SampledRecord>) {
        self.taken.lock().extend(records);
    }

    /// Adds records that were taken in another process for this request.
    pub fn fill(&self, records: Vec<SampledRecord>) {
        let wanted = self.wanted().saturating_sub(records.len() as u32);
        self.wanted.store(wanted, Relaxed);
        self.insert(records);
    }

    /// Removes and returns the records that were taken.
    pub fn take(&self) -> Vec<SampledRecord> {
        std::mem::take(&mut *self.taken.lock())
    }
}

/// Returns a value as JSON, cut off after [`LONGEST_TEXT`] bytes.
fn text_of<T: Serialize>(value: &T) -> String {
    let mut text = Bounded(Vec::new());
    let written = serde_json::to_writer(&mut text, value);
    let is_cut = text.0.len() >= LONGEST_TEXT;
    let shown = String::from_utf8_lossy(&text.0).into_owned();

    match written {
        Ok(()) => shown,
        // The cut may go through a character, which then appears as a replacement character.
        Err(_) if is_cut => shown.trim_end_matches('\u{fffd}').to_owned() + "...",
        Err(error) => format!("can't be shown as JSON: {error}"),
    }
}

/// Takes a limited number of bytes and refuses all others, so that a huge record costs no more than a small one.
struct Bounded(Vec<u8>);

impl std::io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        // Once this is 0, `write_all` fails, which stops the serializer.
        let taken = bytes.len().min(LONGEST_TEXT - self.0.len());
        self.0.extend(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_sample_ends_with_the_number_that_was_asked_for() {
        let sampling = Sampling::default();
        sampling.add(1, 0, 0, &"nobody asked");
        assert_eq!(sampling.take(), []);
        sampling.request(2);
        for n in 0..5 {
            sampling.add(n, 7, 1, &n);
        }
        let taken = sampling.take();
        let values: Vec<_> = taken.iter().map(|record| record.value.as_str()).collect();
        assert_eq!((values, sampling.wanted()), (vec!["0", "1"], 0));
    }

    #[test]
    fn a_request_that_is_withdrawn_while_a_record_is_added_stays_withdrawn() {
        let sampling = Sampling::default();
        std::thread::scope(|scope| {
            let requests = scope.spawn(|| {
                for _ in 0..20_000 {
                    sampling.request(1);
                    sampling.request(0);
                    // More than one look, so that a record that is being added can still change the number.
                    assert!((0..100).all(|_| sampling.wanted() == 0));
                }
            });
            while !requests.is_finished() {
                sampling.add(0, 0, 0, &0);
            }
        });
    }

    #[test]
    fn long_records_are_cut_and_impossible_ones_explained() {
        let long = text_of(&"é".repeat(LONGEST_TEXT));
        assert!(long.ends_with("é..."), "{long}");
        assert!(long.len() < LONGEST_TEXT + 4);
        let keys = BTreeMap::from([((1, 2), 3)]);
        assert!(text_of(&keys).contains("can't be shown"), "{}", text_of(&keys));
    }
}
