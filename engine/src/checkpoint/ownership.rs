//! Loads keyed state from a checkpoint into the subtask that owns it now.
//!
//! A subtask reads the key groups in which its keys were saved, and takes the files of a backing store as they are. After
//! another program, it checks that each key still hashes into its group. If one doesn't, the next attempt reads the entries
//! of all key groups and keeps its own: see [`KeyPlacement`].

use super::conversion::{Conversion, HashKey};
use super::handover::{Rehearsal, earlier};
use super::incremental::RestoredFiles;
use super::keyed::{CheckpointedState, Entries, KeyedSection};
use super::log::GroupChanges;
use super::progress;
use super::restore::{KeyPlacement, PresentState, RestoredGroup, RestoredOperator};
use super::schema::is_compatible;
use super::snapshot::{StateData, StateKind};
use super::stream::ENTRIES;
use crate::error::{Error, ErrorKind, Result};
use std::cell::Cell;
use std::iter::successors;

/// Loads the subtask's share of the keyed state `name`.
pub(super) fn load(
    from: &mut RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
) -> Result {
    // A state that fails the check of its type still counts as declared.
    from.skip(&[name]);
    let (conversion, migrates) = prepare_types(from, name, state)?;
    let conversion = conversion.as_ref();
    let converts = migrates || conversion.is_some();

    let value = state.value_type();
    let types = match from.saved_types(name) {
        Some(saved) if converts => saved,
        _ => (state.types().0, &*value),
    };
    let groups = from.groups(name, types)?;

    let mut is_table = false;
    state.visit_table(&mut |_| {
        is_table = true;
        Ok(())
    })?;
    let rehearsal = from.participant.rehearsal();
    if rehearsal == Some(Rehearsal::Check) || rehearsal == Some(Rehearsal::Preload) && !is_table {
        return Ok(());
    }

    // A preloaded table lacks only the newest changes. Any other state needs its base and all changes.
    let mut layers = vec![name.to_owned()];
    if !adopt_preloaded(from, name, state)? {
        // Some subtasks may have spilled and others not. Files go first, because an import replaces all entries.
        match from.files(name) {
            Some(files) if converts => load_entries(from, name, state, &files, conversion)?,
            Some(files) => load_files(from, name, state, &files)?,
            None => {}
        }

        state.visit_table(&mut |table| {
            table.reserve(expected_entries(from, name, &groups));
            Ok(())
        })?;
        each_group(from, name, &groups, conversion, &mut |entries| load_group(state, entries))?;
        replay_logs(from, name, state, conversion)?;

        layers = successors(Some(name.to_owned()), |layer| Some(earlier(layer)))
            .take_while(|layer| from.has_changes(layer))
            .collect();
    }

    // The oldest changes go first, so that newer ones overwrite them.
    for layer in layers.iter().rev() {
        let [changed, removed] = from.changes(layer, types)?;
        let of_keys = conversion.map(Conversion::of_removed_keys);
        each_group(from, name, &removed, of_keys.as_ref(), &mut |keys| state.unload(keys))?;
        each_group(from, name, &changed, conversion, &mut |entries| load_group(state, entries))?;
    }

    finish_table(from, name, state)
}

/// Loads the state of the old subtasks that have saved it in logs.
fn replay_logs(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
    conversion: Option<&Conversion>,
) -> Result {
    let of_keys = conversion.map(Conversion::of_removed_keys);
    let mut apply = |GroupChanges { group, removed, entries }: GroupChanges<'_>| {
        if !removed.is_empty() {
            visit_entries(from, group, removed, of_keys.as_ref(), &mut |keys| state.unload(keys))?;
        }
        visit_entries(from, group, entries, conversion, &mut |entries| load_group(state, entries))
    };

    from.logs(name).into_iter().try_for_each(|log| {
        from.read_log(log, &mut |changes| {
            apply(changes).map_err(|error| from.in_state(name, suggest_savepoint(error)))
        })
    })
}

/// Adds advice to the error of a migration or a conversion, which may have met an entry that the state no longer has.
fn suggest_savepoint(error: Error) -> Error {
    if error.kind() != ErrorKind::User {
        return error;
    }
    Error::user(format_args!(
        "{error}; if that entry was replaced or removed since, start from a savepoint"
    ))
}

/// Returns the conversion that the saved entries need, and `true` if the state migrates their values itself.
fn prepare_types(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
) -> Result<(Option<Conversion>, bool)> {
    let value = state.value_type();
    let accepted = match from.value_type(name) {
        Some(saved) if !is_compatible(saved, &value) => state.accept(saved),
        _ => Ok(false),
    };

    let migrates = matches!(accepted, Ok(true));
    let present = PresentState {
        kind: StateKind::Keyed,
        types: (state.types().0, &value),
        codec: state.entry_codec(),
        migrates,
    };
    match (from.conversion(name, &present), accepted) {
        // A migration that doesn't fit may be left over from an earlier change.
        (Ok(conversion), _) => Ok((conversion, migrates)),
        (Err(_), Err(no_migration)) => Err(from.in_state(name, no_migration)),
        (Err(error), Ok(_)) => Err(error),
    }
}

/// Warms a loaded table up, and keeps it for the switch if it was loaded in advance.
fn finish_table(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
) -> Result {
    if let Some(deadline) = from.participant.warm_up_deadline() {
        state.visit_table(&mut |table| table.warm_up(deadline))?;
    }

    if from.participant.rehearsal() == Some(Rehearsal::Preload) {
        state.visit_table(&mut |table| {
            from.participant.keep_table(from.uid(), name, table.move_out());
            Ok(())
        })?;
    }
    Ok(())
}

/// Loads the entries of one key group. A state checks its memory only within a large group, and all may be small.
fn load_group(state: &mut (impl CheckpointedState + ?Sized), entries: &mut Entries<'_>) -> Result {
    state.load(entries)?;
    state.enforce_memory_limit()
}

/// Estimates the entries that the subtask owns, in these key groups of a state and in its logs.
fn expected_entries(
    from: &RestoredOperator<'_>,
    name: &str,
    groups: &[RestoredGroup<'_>],
) -> usize {
    let logged = from.logs(name).into_iter().map(|log| from.entries_in_log(log));
    let entries =
        groups.iter().map(RestoredGroup::entries).chain(logged).fold(0, u64::saturating_add);
    let readers = match from.placement() {
        KeyPlacement::Known | KeyPlacement::Presumed => 1,
        KeyPlacement::Unknown => from.share().parallelism.max(1),
    };
    (entries / u64::from(readers)) as usize
}

/// Gives a state the table that was loaded in advance. Returns `false` if there is none with the base of its changes.
fn adopt_preloaded(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
) -> Result<bool> {
    let base = from.base_of(name);
    let mut preloaded = base.and_then(|base| from.participant.take_table(base, from.uid(), name));

    let mut is_adopted = false;
    state.visit_table(&mut |table| {
        is_adopted = preloaded.take().is_some_and(|loaded| table.adopt(loaded));
        Ok(())
    })?;
    Ok(is_adopted)
}

/// Reads key groups of a state, and calls `visit` with the entries of each.
fn each_group<'a>(
    from: &RestoredOperator<'a>,
    name: &str,
    groups: &[RestoredGroup<'a>],
    conversion: Option<&Conversion>,
    visit: &mut dyn FnMut(&mut Entries<'_>) -> Result,
) -> Result {
    from.read_groups(groups, &mut |group, bytes| {
        visit_entries(from, group, bytes, conversion, visit)
            .map_err(|error| from.in_state(name, error))
    })
}

fn visit_entries(
    from: &RestoredOperator<'_>,
    group: u32,
    bytes: &[u8],
    conversion: Option<&Conversion>,
    visit: &mut dyn FnMut(&mut Entries<'_>) -> Result,
) -> Result {
    let converted = conversion.map(|conversion| conversion.apply(bytes)).transpose()?;
    let entries = Entries::new(converted.as_deref().unwrap_or(bytes)).owned_by(from.share());

    let has_moved = Cell::new(false);
    visit(&mut entries.presumed_in(from.presumed_group(group), &has_moved))?;
    if has_moved.get() { Err(Error::keys_moved()) } else { Ok(()) }
}

/// Takes files as they are, if the keys in them begin with the key groups that they have now. Otherwise loads their entries.
fn load_files(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
    files: &RestoredFiles<'_>,
) -> Result {
    let has_same_groups = files.key_groups == from.share().max_parallelism;
    let hash_key = state.entry_codec().and_then(|codec| codec.hash_key);

    match (from.placement(), hash_key) {
        (KeyPlacement::Known, _) if has_same_groups => state.load_files(files),
        (KeyPlacement::Presumed, Some(hash_key)) if has_same_groups => {
            // In this order, the check finds the files on the disk.
            state.load_files(files)?;
            check_keys(from, state, files, hash_key).map_err(|error| from.in_state(name, error))
        }
        _ => load_entries(from, name, state, files, None),
    }
}

/// Fails if a key in the files doesn't hash into the key group that it begins with.
fn check_keys(
    from: &RestoredOperator<'_>,
    state: &mut (impl CheckpointedState + ?Sized),
    files: &RestoredFiles<'_>,
    hash_key: HashKey,
) -> Result {
    for image in &files.images {
        let mut keys = state.read_files(files, image)?;
        while !keys.next_keys(&mut |group, key| from.check_key(group, hash_key(key)?))? {
            progress::step_done();
        }
    }
    Ok(())
}

/// Loads the entries of stored files in bounded steps.
fn load_entries(
    from: &RestoredOperator<'_>,
    name: &str,
    state: &mut (impl CheckpointedState + ?Sized),
    files: &RestoredFiles<'_>,
    conversion: Option<&Conversion>,
) -> Result {
    for image in &files.images {
        let mut entries = state.read_files(files, image)?;
        let mut ended = false;
        while !ended {
            let mut section = KeyedSection::new(files.key_groups);
            ended = entries.next(&mut section, ENTRIES)?;
            progress::step_done();

            let StateData::Groups(groups) = section.into_data() else {
                continue;
            };
            for group in groups {
                let stored = group.bytes.joined().into_owned();
                let bytes = match (conversion, state.entry_codec()) {
                    (Some(conversion), _) => conversion.saved.split_stored(stored),
                    (None, Some(codec)) => codec.split_stored(stored),
                    (None, None) => Ok(stored),
                };
                bytes
                    .and_then(|bytes| {
                        visit_entries(from, group.group, &bytes, conversion, &mut |entries| {
                            load_group(state, entries)
                        })
                    })
                    .map_err(|error| from.in_state(name, error))?;
            }
        }
    }
    Ok(())
}
