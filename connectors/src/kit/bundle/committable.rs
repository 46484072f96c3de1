//! The description of a subtask's segments in a checkpoint.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};

/// The format of committables and of their segments.
const VERSION: u8 = 2;

/// One attempt of a sink. All committables of a checkpoint have the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// A random number.
    pub attempt: u64,
    /// For tables: a random number that a job from scratch chooses, and passes on through its checkpoints.
    pub lineage: u64,
    /// For tables: the number of recoveries that have led here.
    pub generation: u64,
    /// The UUID of the table.
    pub table: u128,
}

impl Run {
    /// Returns the name of a segment in checkpoints.
    pub fn segment_name(&self, subtask: u32, number: u64) -> String {
        format!("segment-{:016x}-{subtask}-{number}", self.attempt)
    }
}

/// The segments between two barriers. It is saved even without any: it passes on the run, and the job's last one closes the
/// open bundle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Committable {
    pub run: Run,
    pub subtask: u32,
    /// The number of the first segment.
    pub first: u64,
    /// For each segment, the number of the first one of its bundle.
    pub bundles: Vec<u64>,
    /// For tables: the ids of the columns that the run fills. Version 1 ends before them.
    pub columns: Vec<i32>,
}

impl Committable {
    /// Returns the number after that of the last segment.
    pub fn end(&self) -> u64 {
        self.first + self.bundles.len() as u64
    }

    pub fn encode(&self) -> Result<Vec<u8>> {
        codec::encode(&(VERSION, self))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        match bytes.split_first() {
            Some((&VERSION, rest)) => codec::decode(rest),
            Some((1, rest)) => codec::decode(&[rest, &codec::encode(&Vec::<i32>::new())?].concat()),
            _ => Err(Error::user(
                "the output in the checkpoint has an unknown format; resume with the version that wrote it",
            )),
        }
    }

    pub fn decode_all(saved: &[impl AsRef<[u8]>]) -> Result<Vec<Self>> {
        saved.iter().map(|bytes| Committable::decode(bytes.as_ref())).collect()
    }
}

/// Returns the subtask and the segments of each bundle that may be unpublished. Those of a subtask are in order.
pub(crate) fn find_bundles(committables: &[Committable]) -> Vec<(u32, Range<u64>)> {
    let mut ends = BTreeMap::new();
    for committable in committables {
        for (number, &first) in (committable.first..).zip(&committable.bundles) {
            // A published bundle leaves the checkpoints, except for a rest that shares a committable with the next one.
            let bundle = (committable.subtask, first);
            if number == first || ends.contains_key(&bundle) {
                ends.insert(bundle, number + 1);
            }
        }
    }
    ends.into_iter().map(|((subtask, first), end)| (subtask, first..end)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_a_published_bundle_is_left_out() {
        let saved = [(0, 4, vec![2, 5]), (1, 0, vec![0]), (0, 6, vec![]), (0, 6, vec![5, 7])].map(
            |(subtask, first, bundles)| Committable {
                run: Run::default(),
                subtask,
                first,
                bundles,
                columns: Vec::new(),
            },
        );

        assert_eq!(find_bundles(&saved), [(0, 5..7), (0, 7..8), (1, 0..1)]);
    }
}
