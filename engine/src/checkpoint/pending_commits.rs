//! Output that one writer of a two-phase commit sink has prepared and not yet seen committed.
//!
//! The output of an epoch is *prepared* at its barrier. It is committed after the checkpoint of the
//! epoch is complete. A completed checkpoint commits everything that was prepared up to it, once
//! and in order.
//!
//! A snapshot holds all output that is not known to be committed. The process may die between the
//! completion of a checkpoint and the commit. A restored writer commits all of it again, so a
//! repeated commit must be harmless. The output of an aborted checkpoint stays and is committed
//! with the next one.
//!
//! ```
//! # use tidegate::engine::checkpoint::{CheckpointId, PendingCommits};
//! let mut commits = PendingCommits::default();
//! commits.prepared(CheckpointId(1), b"part-1".to_vec());
//! let saved = commits.to_save(CheckpointId(1)); // into the snapshot of checkpoint 1
//! assert_eq!(commits.completed(CheckpointId(1)), [b"part-1"]);
//! commits.committed(CheckpointId(1)); // the external system has it
//! assert!(commits.is_empty());
//!
//! let again = PendingCommits::default().restore(saved.iter().map(Vec::as_slice));
//! assert_eq!(again.unwrap(), [b"part-1"]); // a later attempt commits it again
//! ```

use super::barrier::CheckpointId;
use crate::error::{Error, Result};
use std::collections::VecDeque;

/// The committables of one writer, by epoch.
#[derive(Clone, Debug, Default)]
pub struct PendingCommits {
    /// Committables in the order of their epochs. The ones that are being committed come first.
    pending: VecDeque<Committable>,
    /// The number of committables at the front that were handed out for commit.
    handed_out: usize,
}

#[derive(Clone, Debug)]
struct Committable {
    epoch: CheckpointId,
    bytes: Vec<u8>,
}

/// The length of the epoch, which precedes the bytes of a saved committable.
const EPOCH_BYTES: usize = 8;

impl PendingCommits {
    /// Adds a committable of the epoch that ends with this barrier. An epoch may have several.
    pub fn prepared(&mut self, epoch: CheckpointId, bytes: Vec<u8>) {
        debug_assert!(
            self.pending.back().is_none_or(|last| last.epoch <= epoch),
            "epochs come in order"
        );
        self.pending.push_back(Committable { epoch, bytes });
    }

    /// Iterates over the committables that this checkpoint covers and that are not known to be
    /// committed.
    pub fn covered(&self, id: CheckpointId) -> impl Iterator<Item = &[u8]> {
        self.pending
            .iter()
            .filter(move |committable| committable.epoch <= id)
            .map(|committable| committable.bytes.as_slice())
    }

    /// Returns the elements to save in the snapshot of this checkpoint: every covered committable
    /// that is not known to be committed.
    pub fn to_save(&self, id: CheckpointId) -> Vec<Vec<u8>> {
        self.pending
            .iter()
            .filter(|committable| committable.epoch <= id)
            .map(|committable| {
                let mut saved = Vec::with_capacity(EPOCH_BYTES + committable.bytes.len());
                saved.extend(committable.epoch.0.to_le_bytes());
                saved.extend(&committable.bytes);
                saved
            })
            .collect()
    }

    /// Handles the completion of this checkpoint and all before it. Returns the committables that
    /// must be committed now, in order, and never returns one twice. Notifications may be late,
    /// repeated or lost.
    pub fn completed(&mut self, id: CheckpointId) -> Vec<Vec<u8>> {
        let from = self.handed_out;
        let to_commit =
            self.pending.iter().take_while(|committable| committable.epoch <= id).count();
        // A late notice covers less than was handed out before, and must not take any of it back.
        self.handed_out = from.max(to_commit);

        // Clones, because snapshots must hold the committables until their commit is confirmed.
        self.pending
            .range(from..self.handed_out)
            .map(|committable| committable.bytes.clone())
            .collect()
    }

    /// Removes the `count` oldest committables that were handed out: they are committed.
    pub fn oldest_committed(&mut self, count: usize) {
        let count = count.min(self.handed_out);
        self.pending.drain(..count);
        self.handed_out -= count;
    }

    /// Removes all committables that were handed out up to this epoch: they are committed.
    pub fn committed(&mut self, id: CheckpointId) {
        // Output that was never handed out can't be committed, even if its epoch is covered.
        while self.handed_out > 0
            && self.pending.front().is_some_and(|committable| committable.epoch <= id)
        {
            self.pending.pop_front();
            self.handed_out -= 1;
        }
    }

    /// Returns the committables that were handed out and are not known to be committed, for another
    /// try.
    pub fn unconfirmed(&self) -> Vec<Vec<u8>> {
        self.pending.range(..self.handed_out).map(|committable| committable.bytes.clone()).collect()
    }

    /// Restores the committables of a checkpoint. Returns all of them: they must be committed
    /// before anything else. Call [`PendingCommits::committed`] with the checkpoint's id
    /// afterwards.
    pub fn restore<'a>(
        &mut self,
        saved: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Vec<Vec<u8>>> {
        for element in saved {
            let Some((epoch, bytes)) = element.split_first_chunk::<EPOCH_BYTES>() else {
                let length = element.len();
                return Err(Error::user(format_args!(
                    "a sink's saved output is damaged: {length} bytes where its epoch alone has \
                     {EPOCH_BYTES}"
                )));
            };
            self.pending.push_back(Committable {
                epoch: CheckpointId(u64::from_le_bytes(*epoch)),
                bytes: bytes.to_vec(),
            });
        }

        // After rescaling, the output of several writers may come together, each in order.
        self.pending.make_contiguous().sort_by_key(|committable| committable.epoch);
        self.handed_out = self.pending.len();
        Ok(self.unconfirmed())
    }

    /// Returns `true` if nothing waits to be committed.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the number of committables that are not known to be committed.
    pub fn len(&self) -> usize {
        self.pending.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn id(n: u64) -> CheckpointId {
        CheckpointId(n)
    }

    fn output(n: u64) -> Vec<u8> {
        vec![n as u8]
    }

    #[test]
    fn a_completed_checkpoint_commits_all_before_it_once_and_in_order() {
        let mut commits = PendingCommits::default();
        for n in 1..=4 {
            commits.prepared(id(n), output(n));
        }
        assert_eq!(commits.completed(id(3)), [output(1), output(2), output(3)]);
        assert!(commits.completed(id(3)).is_empty(), "the notice came twice");
        assert!(commits.completed(id(2)).is_empty(), "the notice came late");
        assert_eq!(commits.to_save(id(4)).len(), 4, "nothing is confirmed yet");
        assert_eq!(commits.unconfirmed().len(), 3);
        commits.oldest_committed(1);
        assert_eq!(commits.unconfirmed(), [output(2), output(3)]);
        commits.committed(id(4));
        assert_eq!(commits.len(), 1, "the last one was never handed out");
        commits.oldest_committed(1);
        assert_eq!(commits.len(), 1, "still not handed out");
        assert_eq!(commits.completed(id(9)), [output(4)]);
    }

    #[test]
    fn a_snapshot_holds_only_what_its_checkpoint_covers() {
        let mut commits = PendingCommits::default();
        commits.prepared(id(1), output(1));
        commits.prepared(id(2), output(2));
        assert_eq!(commits.to_save(id(1)).len(), 1);
    }

    #[test]
    fn restored_output_of_several_writers_is_committed_in_order() {
        let (mut one, mut two) = (PendingCommits::default(), PendingCommits::default());
        one.prepared(id(1), output(1));
        one.prepared(id(3), output(3));
        two.prepared(id(2), output(2));
        let mut saved = one.to_save(id(3));
        saved.extend(two.to_save(id(3)));
        let mut restored = PendingCommits::default();
        let to_commit = restored.restore(saved.iter().map(Vec::as_slice)).unwrap();
        assert_eq!(to_commit, [output(1), output(2), output(3)]);
        assert_eq!(restored.to_save(id(4)).len(), 3, "until it is confirmed");
        restored.committed(id(3));
        assert!(restored.is_empty());
        assert!(restored.restore([[1u8, 2].as_slice()]).is_err(), "damaged");
    }

    proptest! {
        /// Completes, confirms, loses and restores checkpoints in any order. Without repetitions,
        /// the external system then has all epochs up to the last completed one, in order.
        #[test]
        fn nothing_is_lost_or_out_of_order(steps in prop::collection::vec(0u8..5, 1..80)) {
            let (mut commits, mut epoch, mut completed) = (PendingCommits::default(), 0u64, 0u64);
            let (mut outside, mut saved) = (Vec::<u64>::new(), (0u64, Vec::new()));
            let commit = |outside: &mut Vec<u64>, to_commit: Vec<Vec<u8>>| {
                for bytes in to_commit {
                    let n = u64::from(bytes[0]);
                    if outside.last().is_none_or(|last| *last < n) {
                        outside.push(n);
                    }
                }
            };
            for step in steps {
                match step {
                    0 | 1 => {
                        epoch += 1;
                        commits.prepared(id(epoch), output(epoch));
                    }
                    2 => {
                        completed = epoch;
                        saved = (completed, commits.to_save(id(completed)));
                        commit(&mut outside, commits.completed(id(completed)));
                    }
                    3 => commits.committed(id(completed)),
                    _ => {
                        (commits, epoch) = (PendingCommits::default(), saved.0);
                        let to_commit = commits.restore(saved.1.iter().map(Vec::as_slice)).unwrap();
                        commit(&mut outside, to_commit);
                    }
                }
                prop_assert!(outside.iter().copied().eq(1..=completed));
            }
        }
    }
}
