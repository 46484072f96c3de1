//! Finds the saved key groups in which a subtask must look for its keys.

use super::{RestoredJob, RestoredOperator};
use crate::checkpoint::snapshot::{OperatorSnapshot, StateKind};
use crate::error::{Error, Result};
use crate::hash::key_group;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Tells whether restored keys still hash into the key groups in which they were saved. The `Hash` of a key may change with
/// its type, with Rust or with a library.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyPlacement {
    /// They do, because exactly this program has saved them.
    Known,
    /// They probably do. Each subtask checks all keys of its own groups, and fails if one has moved: a sample would miss a
    /// `Hash` that moves only a few.
    Presumed,
    /// They may be anywhere, so each subtask reads all groups.
    #[default]
    Unknown,
}

impl KeyPlacement {
    /// Returns the groups among `saved` in which the keys of `groups` among `present` may be.
    pub(super) fn saved_groups(self, groups: Range<u32>, present: u32, saved: u32) -> Range<u32> {
        if groups.is_empty() {
            return 0..0;
        }
        if self == KeyPlacement::Unknown {
            return 0..saved;
        }

        // Key groups divide the range of hashes evenly, whatever their number.
        let first = u64::from(groups.start) * u64::from(saved) / u64::from(present);
        let end = (u64::from(groups.end) * u64::from(saved)).div_ceil(present.into());
        first as u32..end as u32
    }
}

/// A key group of a checkpoint, among `of`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SavedGroup {
    group: u32,
    of: u32,
}

impl SavedGroup {
    /// Returns `true` if a key with this hash belongs in the group.
    #[inline]
    pub fn has(self, hash: u64) -> bool {
        key_group(hash, self.of) == self.group
    }
}

impl RestoredJob {
    /// Sets if exactly this program took the checkpoint. By default all keys are hashed again.
    pub fn of_same_program(self, same: bool) -> Self {
        self.with_placement(if same { KeyPlacement::Known } else { KeyPlacement::Unknown })
    }

    /// Sets whether keys are still in their key groups.
    pub fn with_placement(mut self, placement: KeyPlacement) -> Self {
        self.placement = placement;
        self
    }

    /// Returns the number of key groups with which these operators were saved. One with keyed state decides, if there is any.
    pub(crate) fn key_groups_of(&self, uids: &[String]) -> Option<u32> {
        let images = || uids.iter().filter_map(|uid| self.operators.get(uid)?.first());
        let is_keyed = |image: &&OperatorSnapshot| {
            image.states.iter().any(|state| state.kind == StateKind::Keyed)
        };
        images().find(is_keyed).or_else(|| images().next()).map(|image| image.max_parallelism)
    }
}

impl RestoredOperator<'_> {
    /// Returns the number of key groups in the checkpoint.
    pub(in crate::checkpoint) fn saved_key_groups(&self) -> u32 {
        self.images.first().map_or(self.share.max_parallelism, |image| image.max_parallelism)
    }

    /// Returns the saved key groups that may hold keys of this subtask.
    pub(super) fn groups_to_read(&self) -> Range<u32> {
        let present = self.share.max_parallelism;
        self.placement.saved_groups(self.share.groups(), present, self.saved_key_groups())
    }

    pub(in crate::checkpoint) fn placement(&self) -> KeyPlacement {
        self.placement
    }

    /// Returns the group into which the keys of saved `group` must still hash; `None` if they need no check.
    pub(in crate::checkpoint) fn presumed_group(&self, group: u32) -> Option<SavedGroup> {
        let saved = SavedGroup { group, of: self.saved_key_groups() };
        (self.placement == KeyPlacement::Presumed).then_some(saved)
    }

    /// Fails if a key from saved `group` has moved, and its new owner may not look for it there.
    pub(crate) fn check_key(&self, group: u32, hash: u64) -> Result {
        match self.presumed_group(group) {
            Some(presumed) if !presumed.has(hash) => Err(Error::keys_moved()),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::KeyShare;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_owner_of_a_key_reads_its_saved_group_and_hardly_any_others(
            hash in any::<u64>(),
            saved in 1..2_000u32,
            (parallelism, present) in (1..300u32).prop_flat_map(|least| (Just(least), least..2_000)),
        ) {
            let mut read = 0;
            for me in 0..parallelism {
                let share = KeyShare { me, parallelism, max_parallelism: present };
                let groups = KeyPlacement::Presumed.saved_groups(share.groups(), present, saved);
                prop_assert!(!share.owns(hash) || groups.contains(&key_group(hash, saved)));
                read += groups.len() as u32;
            }
            // Only a group at the border between two subtasks is read by both.
            prop_assert!(read < saved + parallelism);
            prop_assert!(present != saved || read == saved);
        }
    }
}
