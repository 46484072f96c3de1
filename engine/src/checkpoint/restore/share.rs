//! Cuts the part that one process needs out of a restored job.

use super::RestoredJob;
use crate::checkpoint::incremental::IncrementalSnapshot;
use crate::checkpoint::snapshot::{OperatorSnapshot, StateData, StateKind, StateSnapshot};
use std::collections::{HashMap, HashSet};
use std::ops::Range;

/// The key groups of a checkpoint in which the subtasks of one process may find their keys, by the uid of each operator.
pub type SavedGroups = HashMap<String, Range<u32>>;

impl RestoredJob {
    /// Returns the saved key groups that may hold the keys of an operator's `groups`, of which it has `present` in all.
    pub(crate) fn saved_groups(
        &self,
        uid: &str,
        groups: Range<u32>,
        present: u32,
    ) -> Option<Range<u32>> {
        let saved = self.operators.get(uid)?.first()?.max_parallelism;
        Some(self.placement.saved_groups(groups, present, saved))
    }

    /// Returns the job without the data that these operators' subtasks don't read. All states stay, also empty ones: their
    /// presence has a meaning. Returns `None` if the rest has more than `max_bytes` in memory.
    pub fn reduced_to(&self, shares: &SavedGroups, max_bytes: u64) -> Option<RestoredJob> {
        let mut budget = max_bytes;
        let mut operators = HashMap::new();
        for (uid, images) in &self.operators {
            let Some(groups) = shares.get(uid) else {
                continue;
            };

            let mut reduced = Vec::with_capacity(images.len());
            let mut broadcasts = HashSet::new();
            for image in images {
                let needs = Needs { groups, broadcasts: &broadcasts };
                reduced.push(needs.of_image(image, &mut budget)?);

                let kept = image.states.iter().filter(|state| state.kind == StateKind::Broadcast);
                broadcasts.extend(kept.map(|state| state.name.as_str()));
            }
            operators.insert(uid.clone(), reduced);
        }

        Some(RestoredJob {
            operators,
            memory: self.memory.clone(),
            origin: self.origin.clone(),
            parameters: self.parameters.clone(),
            older: self.older.clone(),
            ..*self
        })
    }
}

/// The parts that a process needs of the snapshot of one old subtask.
struct Needs<'a> {
    /// The saved key groups.
    groups: &'a Range<u32>,
    /// The broadcast states that an earlier subtask has, too. Its copy stands for all.
    broadcasts: &'a HashSet<&'a str>,
}

impl Needs<'_> {
    fn of_image(&self, image: &OperatorSnapshot, budget: &mut u64) -> Option<OperatorSnapshot> {
        let states = image.states.iter().map(|state| {
            Some(StateSnapshot {
                name: state.name.clone(),
                kind: state.kind,
                key_type: state.key_type.clone(),
                value_type: state.value_type.clone(),
                data: self.of_state(state, budget)?,
            })
        });
        Some(OperatorSnapshot {
            uid: image.uid.clone(),
            name: image.name.clone(),
            states: states.collect::<Option<_>>()?,
            ..*image
        })
    }

    fn of_state(&self, state: &StateSnapshot, budget: &mut u64) -> Option<StateData> {
        // Before the copy, which may be large.
        let mut spend = |bytes: u64| budget.checked_sub(bytes).map(|left| *budget = left);

        Some(match &state.data {
            StateData::Groups(all) => {
                let needed = all.iter().filter(|saved| self.groups.contains(&saved.group));
                spend(needed.clone().map(|saved| saved.bytes.len() as u64).sum())?;
                StateData::Groups(needed.cloned().collect())
            }
            StateData::Stored(stored) => StateData::Stored(stored.within(self.groups)),
            StateData::Files(log) if log.index.is_only_log() && !log.index.has_any(self.groups) => {
                StateData::Groups(Vec::new())
            }
            StateData::Files(files)
                if state.kind == StateKind::Keyed && !files.index.has_any(self.groups) =>
            {
                StateData::Files(IncrementalSnapshot::default())
            }
            StateData::Files(files) => {
                spend(files.manifest.len() as u64)?;
                state.data.clone()
            }
            StateData::Elements(_) if self.broadcasts.contains(state.name.as_str()) => {
                StateData::Elements(Vec::new())
            }
            StateData::Elements(_) | StateData::Streamed(_) => {
                spend(state.data.bytes())?;
                state.data.clone()
            }
        })
    }
}
