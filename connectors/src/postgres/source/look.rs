//! Looks at the definitions of all tables, and compares them with the known ones.

use super::Settings;
use super::catalog::Catalog;
use super::chunks::Visibility;
use super::damage::{self, Comparison, Damage};
use super::definition::Definition;
use super::position::TablePosition;
use super::publication::publish;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use std::sync::Arc;

/// The planner takes the recursive queries for large ones, and would compile them.
const SETTINGS: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL synchronous_commit = local; SET LOCAL jit = off";

/// Unlike the present end of the log, the position of a message is sure to be reached.
const POSITION: &str = "SELECT (pg_logical_emit_message(true, 'tidegate', '') - '0/0')::int8";

pub(super) struct Look {
    pub catalog: Arc<Catalog>,
    pub visibility: Visibility,
    /// One for each table.
    pub definitions: Vec<Definition>,
    pub damages: Vec<Vec<Damage>>,
    /// A position after all that it has seen; 0 if nothing has changed, and nobody has asked for this look.
    pub lsn: u64,
}

impl Look {
    /// Looks at the tables. `known` has one entry for each.
    pub fn take(
        session: &mut Session,
        settings: &Settings,
        catalog: &Catalog,
        known: &[TablePosition],
    ) -> Result<Self, Failure> {
        let mut look = Look::load(session, settings, catalog)?;
        if look.has_other_publication(known) {
            // A repair is of no use while changes are still left out.
            session.client()?.batch_execute("COMMIT")?;
            publish(session, settings)?;
            look = Look::load(session, settings, catalog)?;
        }

        let mut has_changed = false;
        for (number, known) in known.iter().enumerate() {
            let (table, new) = (&look.catalog.tables[number], &look.definitions[number]);
            let mut found = Vec::from_iter(damage::of_identity(known, table, new));
            if let Some(old) =
                known.definition.as_ref().filter(|_| known.identity.oid == table.identity.oid)
            {
                let row_type = &settings.tables[number].1;
                Comparison { settings, row_type, table, old, new, found: &mut found }
                    .run(session)?;
            }

            has_changed |= !found.is_empty() || known.definition.as_ref() != Some(new);
            look.damages.push(found);
        }

        if has_changed {
            look.lsn = position(session)?;
        }
        session.client()?.batch_execute("COMMIT")?;
        Ok(look)
    }

    /// Reads all definitions as of one moment, and leaves the transaction open.
    fn load(
        session: &mut Session,
        settings: &Settings,
        catalog: &Catalog,
    ) -> Result<Self, Failure> {
        session.begin(SETTINGS)?;
        let visibility = Visibility::of(session)?;
        let catalog = catalog.reload(session, settings)?;

        let mut definitions = Vec::new();
        for (table, (name, row_type)) in catalog.tables.iter().zip(&settings.tables) {
            let columns: Vec<_> =
                table.needed_columns(row_type).iter().map(|column| column.number).collect();
            definitions.push(Definition::load(session, name, &columns, settings.publication())?);
        }
        Ok(Look { catalog: catalog.into(), visibility, definitions, damages: Vec::new(), lsn: 0 })
    }

    fn has_other_publication(&self, known: &[TablePosition]) -> bool {
        known.iter().zip(&self.catalog.tables).zip(&self.definitions).any(
            |((known, table), new)| {
                let has_same_route = known.definition.as_ref().is_none_or(|old| {
                    old.publication == new.publication && new.has_stayed_published(old)
                });
                !has_same_route || known.identity != table.identity || !table.logs_keys
            },
        )
    }

    /// Makes these definitions the known ones.
    pub fn update(&self, known: &mut [TablePosition]) {
        for ((known, table), new) in
            known.iter_mut().zip(&self.catalog.tables).zip(&self.definitions)
        {
            let is_stable = known
                .definition
                .as_ref()
                .is_some_and(|old| old.dropped_columns == new.dropped_columns);
            if !is_stable || known.identity.oid != table.identity.oid {
                known.stable_since = self.lsn;
            }
            known.identity = table.identity.clone();
            known.definition = Some(new.clone());
        }
    }

    /// Includes an earlier look that the reader has not taken yet.
    pub fn absorb(&mut self, earlier: Look) {
        self.lsn = self.lsn.max(earlier.lsn);
        self.damages.iter_mut().zip(earlier.damages).for_each(|(own, earlier)| own.extend(earlier));
    }
}

fn position(session: &mut Session) -> Result<u64, Failure> {
    Ok(session.client()?.query_one(POSITION, &[])?.try_get::<_, i64>(0)?.unsigned_abs())
}

/// Returns a position after all transactions that have committed.
pub(super) fn present_position(session: &mut Session) -> Result<u64, Failure> {
    session.begin(SETTINGS)?;
    let lsn = position(session)?;
    session.client()?.batch_execute("COMMIT")?;
    Ok(lsn)
}
