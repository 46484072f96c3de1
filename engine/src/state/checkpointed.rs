//! Saves and loads a table of a declared state: without its expired elements, and through migrations.

use super::BackedTable;
use super::entry::StateEntry;
use super::migration::{Migration, Migrations, StateFormat, element_name, none_fits};
use super::ttl::{Lifetime, oldest_alive};
use crate::checkpoint::codec::{decode, encode};
use crate::checkpoint::handover::VisitTable;
use crate::checkpoint::log::LoggedState;
use crate::checkpoint::stream::EntryStream;
use crate::checkpoint::{
    CheckpointedState, Entries, EntryCodec, FoundEntries, IncrementalSnapshot, Key, KeyedSection,
    Layout, OpenBacking, RestoredFiles, StateValue, StateVisitor, stored_name,
};
use crate::clock::Clock;
use crate::error::Result;
use crate::hash::key_hash;
use crate::time::Timestamp;
use std::borrow::Cow;

/// The rules for the elements of one state, during one visit.
pub(super) struct ElementRules<'a, L> {
    life: &'a L,
    migrations: Vec<Migration>,
    /// See [`StateFormat::oldest`].
    oldest: Timestamp,
}

impl<'a, L: Lifetime> ElementRules<'a, L> {
    /// Collects the rules for a state with elements of the type `V`.
    pub fn new<V: StateValue>(
        name: &str,
        life: &'a L,
        visitor: &mut StateVisitor<'_>,
        migrations: &Migrations,
        clock: &Clock,
    ) -> Result<Self> {
        let has_lost_ttl = !L::EXPIRES && visitor.loads();
        let oldest =
            if has_lost_ttl { oldest_alive(visitor, name, clock.now())? } else { Timestamp::MIN };
        Ok(ElementRules { life, migrations: migrations.of::<V>(name)?, oldest })
    }

    /// Returns `true` if state is being loaded that had a time to live, and has none now. Its expired elements are dropped.
    pub fn drops_elements(&self) -> bool {
        self.oldest > Timestamp::MIN
    }

    /// Visits a table. The entries that `keeps_expired` selects are saved as they are.
    pub fn visit<K: Key, C: StateEntry<Life = L>>(
        &self,
        name: &str,
        entries: &mut BackedTable<K, C>,
        keeps_expired: &dyn Fn(&C) -> bool,
        visitor: &mut StateVisitor<'_>,
    ) -> Result {
        let mut table = CheckpointedTable { entries, rules: self, keeps_expired, format: None };
        visitor.keyed(name, &mut table)
    }
}

/// A table in a snapshot or a restore.
struct CheckpointedTable<'a, K, C: StateEntry> {
    entries: &'a mut BackedTable<K, C>,
    rules: &'a ElementRules<'a, C::Life>,
    keeps_expired: &'a dyn Fn(&C) -> bool,
    /// The format in which the state was saved, if that is not the current one.
    format: Option<StateFormat<C::Element>>,
}

impl<K: Key, C: StateEntry> CheckpointedState for CheckpointedTable<'_, K, C> {
    fn types(&self) -> (&'static str, &'static str) {
        (stored_name::<K>(), stored_name::<C::Element>())
    }

    fn entry_codec(&self) -> Option<EntryCodec> {
        Some(EntryCodec::keyed::<K, C>(Layout::Table))
    }

    fn find_entries(&mut self, found: &mut FoundEntries<'_>) -> Result {
        let life = self.rules.life;

        self.entries.find_for(found, &|found, key, entry| {
            if !<C::Life as Lifetime>::EXPIRES || (self.keeps_expired)(entry) {
                return found.add(key, entry);
            }

            // A query sees what the operator would see, but changes only a copy.
            let mut live: C = decode(&encode(entry)?)?;
            live.remove_expired(life, 0..live.slots(life));
            if live.is_spent(life) { Ok(()) } else { found.add(key, &live) }
        })
    }

    fn value_type(&self) -> Cow<'static, str> {
        let expires = <C::Life as Lifetime>::EXPIRES;
        C::name(&element_name(stored_name::<C::Element>(), expires)).into()
    }

    fn accept(&mut self, saved: &str) -> Result<bool> {
        self.format = StateFormat::find(saved, C::name, &self.rules.migrations);
        if let Some(format) = &mut self.format {
            format.oldest = self.rules.oldest;
        }
        match &self.format {
            None if !self.rules.migrations.is_empty() => Err(none_fits(&self.rules.migrations)),
            format => Ok(format.is_some()),
        }
    }

    fn start_snapshot(&mut self) -> Result {
        self.entries.start_snapshot()
    }

    fn write_snapshot(&mut self, into: &mut KeyedSection, budget: usize) -> Result<bool> {
        let life = self.rules.life;
        if !<C::Life as Lifetime>::EXPIRES {
            return self.entries.write_snapshot(into, budget);
        }

        // The entries take a detour through this section, where the expired ones are removed.
        let mut section = into.fresh();
        let complete = self.entries.write_snapshot(&mut section, budget)?;
        into.wait(section.waits());

        // Files and streams go into the checkpoint with their expired entries, which no read ever returns.
        let groups = into.take_whole(section).unwrap_or_default();
        for group in groups {
            let bytes = group.bytes.joined();
            let mut entries = Entries::new(&bytes);
            while let Some((key, mut entry)) = entries.take_next::<(K, C)>()? {
                if !(self.keeps_expired)(&entry) {
                    entry.remove_expired(life, 0..entry.slots(life));
                }
                if !entry.is_spent(life) {
                    into.put(key_hash(&key), &(key, entry))?;
                }
            }
        }

        Ok(complete)
    }

    fn abort_snapshot(&mut self) {
        self.entries.abort_snapshot();
    }

    fn spill(&mut self, open: &mut OpenBacking<'_>) -> Result {
        self.entries.spill(open)
    }

    fn enforce_memory_limit(&mut self) -> Result {
        self.entries.enforce_memory_limit()
    }

    fn logged(&mut self) -> Option<&mut dyn LoggedState> {
        self.entries.logged()
    }

    fn unload(&mut self, removed: &mut Entries<'_>) -> Result {
        self.entries.unload(removed)
    }

    fn visit_table(&mut self, visit: &mut VisitTable<'_>) -> Result {
        visit(self.entries)
    }

    fn load_files(&mut self, files: &RestoredFiles<'_>) -> Result {
        self.entries.load_files(files)
    }

    fn read_files(
        &mut self,
        files: &RestoredFiles<'_>,
        image: &IncrementalSnapshot,
    ) -> Result<Box<dyn EntryStream>> {
        self.entries.read_files(files, image)
    }

    fn load(&mut self, entries: &mut Entries<'_>) -> Result {
        let life = self.rules.life;
        let Some(format) = &self.format else {
            return self.entries.load(entries);
        };

        while !entries.is_empty() {
            let key = entries.read::<K>()?;
            let entry = C::read(entries, format, life)?;
            let hash = key_hash(&key);
            if !entries.owns(hash) {
                continue;
            }

            match entry {
                Some(entry) => self.entries.set(hash, key, entry)?,
                // A log, or the base of a handover, may have an older entry.
                None => _ = self.entries.remove(hash, &key)?,
            }
            self.entries.enforce_memory_limit()?;
        }
        Ok(())
    }
}
