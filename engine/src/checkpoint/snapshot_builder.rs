//! Collects the snapshots of an operator's states: each whole, as a piece of its log, or as its changes for a handover.

use super::conversion::EntryCodec;
use super::entry_type::{EntryType, types_state};
use super::handover::{NO_VALUE, Tracking, change_names};
use super::keyed::{CheckpointedState, KeyedSection};
use super::log::OperatorLogs;
use super::schema::check_readable;
use super::snapshot::{StateData, StateKind, StateSnapshot};
use crate::error::{Error, Result};
use std::collections::BTreeMap;

/// Collects the snapshots of all states of one operator.
#[derive(Debug, Default)]
pub struct SnapshotBuilder {
    states: Vec<Captured>,
    max_parallelism: u32,
    shares_files: bool,
    streams: bool,
    tracking: Tracking,
    has_loaded_base: bool,
    /// The states of which only the changes are saved, each with the position of its changed entries in `states`.
    changed: Vec<(String, usize)>,
    types: BTreeMap<String, EntryType>,
    /// The operator's logs, which it lends to each checkpoint. A savepoint has none.
    pub(crate) logs: OperatorLogs,
}

#[derive(Debug)]
struct Captured {
    image: StateSnapshot,
    section: Option<KeyedSection>,
    complete: bool,
}

impl SnapshotBuilder {
    /// Creates a builder for an operator with `max_parallelism` key groups.
    pub fn new(max_parallelism: u32) -> Self {
        SnapshotBuilder { max_parallelism, ..SnapshotBuilder::default() }
    }

    /// Sets the way in which the snapshot treats the changes of tables.
    pub fn tracking(mut self, tracking: Tracking) -> Self {
        self.tracking = tracking;
        self
    }

    /// Lets tables that restart their tracking save only their changes, because the next run has all other entries.
    pub(crate) fn after_loaded_base(mut self, is_loaded: bool) -> Self {
        self.has_loaded_base = is_loaded;
        self
    }

    /// Allows states that are read while their file is written.
    pub fn streaming(mut self, streams: bool) -> Self {
        self.streams = streams;
        self
    }

    /// Allows incremental snapshots, whose files several checkpoints share.
    pub fn incremental(mut self, shares: bool) -> Self {
        self.shares_files = shares;
        self
    }

    /// Returns `true` if every incomplete snapshot waits for another thread.
    pub fn waits(&self) -> bool {
        self.states
            .iter()
            .filter(|state| !state.complete)
            .all(|state| state.section.as_ref().is_some_and(KeyedSection::waits))
    }

    /// Returns the size in bytes of the keyed state that has been saved.
    pub fn bytes(&self) -> usize {
        let sections = self.states.iter().filter_map(|state| state.section.as_ref());
        sections.map(KeyedSection::bytes).sum::<usize>() + self.logs.bytes() as usize
    }

    /// Returns `true` if every state has been saved completely.
    pub fn complete(&self) -> bool {
        self.states.iter().all(|state| state.complete)
    }

    /// Returns the snapshots, in the order in which the operator named its states.
    pub fn into_states(self) -> Vec<StateSnapshot> {
        self.states
            .into_iter()
            .map(|state| {
                let data = state.section.map_or(state.image.data, KeyedSection::into_data);
                StateSnapshot { data, ..state.image }
            })
            .collect()
    }

    /// Returns the snapshots, followed by the description of their entries.
    pub(crate) fn into_described_states(self) -> Vec<StateSnapshot> {
        let types = (!self.states.is_empty()).then(|| types_state(&self.types));
        self.into_states().into_iter().chain(types).collect()
    }

    pub(super) fn describe(&mut self, name: &str, codec: Option<EntryCodec>) {
        self.types.extend(codec.map(|codec| (name.to_owned(), codec.entry_type())));
    }

    pub(super) fn add_elements(
        &mut self,
        name: &str,
        kind: StateKind,
        value_type: &str,
        elements: Vec<Vec<u8>>,
    ) -> Result {
        self.add_state(name, kind, "", value_type)?.image.data = StateData::Elements(elements);
        Ok(())
    }

    fn new_section(&self) -> KeyedSection {
        let mut section = KeyedSection::new(self.max_parallelism);
        section.export_schedule = self.logs.export_schedule();
        section.sharing_files(self.shares_files).streaming(self.streams)
    }

    fn add_state(
        &mut self,
        name: &str,
        kind: StateKind,
        key_type: &str,
        value_type: &str,
    ) -> Result<&mut Captured> {
        // A restore finds states by name, so the second one would get the content of the first.
        if self.states.iter().any(|state| state.image.name == name) {
            return Err(Error::internal(format_args!("two states are named '{name}'")));
        }

        let keyed = kind == StateKind::Keyed;
        self.states.push(Captured {
            image: StateSnapshot {
                name: name.to_owned(),
                kind,
                key_type: key_type.to_owned(),
                value_type: value_type.to_owned(),
                // Only a placeholder: `add_elements` replaces it, and keyed state is in `section`.
                data: StateData::Elements(Vec::new()),
            },
            section: keyed.then(|| self.new_section()),
            complete: !keyed,
        });

        let last = self.states.len() - 1;
        Ok(&mut self.states[last])
    }

    /// Starts the snapshot of a keyed state, or of its changes.
    pub(super) fn start_keyed(
        &mut self,
        name: &str,
        state: &mut (impl CheckpointedState + ?Sized),
    ) -> Result {
        let (key, _) = state.types();
        let value = state.value_type();
        self.describe(name, state.entry_codec());

        let tracking = self.tracking;
        let groups = self.max_parallelism;
        // The changes since the base of a handover become more with each checkpoint, and those in a log don't.
        if tracking == Tracking::PreferChanges
            && self.logs.start_piece(name, state.logged(), groups)?
        {
            return self.add_state(name, StateKind::Keyed, key, &value).map(drop);
        }

        let mut has_changes = false;
        state.visit_table(&mut |table| {
            has_changes = match tracking {
                Tracking::Unchanged | Tracking::Stop => false,
                Tracking::Restart => self.has_loaded_base && table.start_changes(true),
                Tracking::SaveChanges => table.start_changes(false),
                Tracking::PreferChanges => table.has_few_changes() && table.start_changes(false),
            };
            if !has_changes && matches!(tracking, Tracking::Restart | Tracking::Stop) {
                table.track_changes(tracking == Tracking::Restart);
            }
            Ok(())
        })?;

        if !has_changes {
            self.add_state(name, StateKind::Keyed, key, &value)?;
            if self.logs.start_piece(name, state.logged(), groups)? {
                return Ok(());
            }
            self.logs.start_whole(name, state.logged());
            return state.start_snapshot();
        }

        // Changes are saved as two adjacent states: the changed entries, then the removed keys.
        self.changed.push((name.to_owned(), self.states.len()));
        for (name, value) in change_names(name).into_iter().zip([&*value, NO_VALUE]) {
            self.add_state(&name, StateKind::Keyed, key, value)?;
        }
        Ok(())
    }

    /// Continues the snapshot of a keyed state, or of its changes, by about `budget` entries.
    pub(super) fn save_keyed(
        &mut self,
        name: &str,
        state: &mut (impl CheckpointedState + ?Sized),
        budget: usize,
    ) -> Result {
        if let Some((_, position)) = self.changed.iter().find(|(changed, _)| changed == name) {
            if let [changed, removed, ..] = &mut self.states[*position..]
                && let (Some(entries), Some(keys)) = (&mut changed.section, &mut removed.section)
            {
                state.visit_table(&mut |table| {
                    changed.complete = table.continue_changes([entries, keys], budget)?;
                    Ok(())
                })?;
                removed.complete = changed.complete;
            }
            return Ok(());
        }

        let captured = find(&mut self.states, name)?;
        let Some(section) = captured.section.as_mut().filter(|_| !captured.complete) else {
            return Ok(());
        };
        if let Some(is_complete) = self.logs.write_piece(name, state.logged(), section, budget)? {
            captured.complete = is_complete;
            return Ok(());
        }

        // `write_snapshot` sets this again while it waits for another thread.
        section.wait(false);
        captured.complete = state.write_snapshot(section, budget)?;
        if !captured.complete {
            return Ok(());
        }

        if section.bytes() > 0 {
            let (key, value) = state.types();
            check_readable(key)?;
            check_readable(value)?;
        }
        self.logs.finish_whole(name, state.logged(), section)
    }
}

fn find<'a>(states: &'a mut [Captured], name: &str) -> Result<&'a mut Captured> {
    states.iter_mut().find(|state| state.image.name == name).ok_or_else(|| {
        Error::internal(format_args!("the state '{name}' was not there at the barrier"))
    })
}
