//! Prepares the database and the position for an attempt. What can be refused is refused before a slot exists.

use super::Settings;
use super::catalog::Catalog;
use super::look::{Look, present_position};
use super::position::{Position, Purpose, Stage, TablePosition};
use super::publication::publish;
use crate::kit::advice::{READ_ALL_AGAIN, RESTART_SNAPSHOT};
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use tidegate_engine::error::Error;

const HAS_LOST_SLOT: &str = "
    SELECT FROM pg_publication WHERE pubname = $1 AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $2)";

/// The knowledge with which an attempt begins.
#[derive(Clone)]
pub(super) struct Start {
    pub position: Position,
    /// For a job from scratch whose target has rows of an earlier job, which this one may not delete.
    pub refusal_without_slot: Option<String>,
}

impl Start {
    /// Publishes the tables. Returns the position with an entry for each, and what has happened to them since.
    pub fn prepare(
        &self,
        session: &mut Session,
        settings: &Settings,
    ) -> Result<(Position, Look), Failure> {
        self.check(session, settings)?;
        let catalog = publish(session, settings)?;

        let tables = catalog.tables.iter().map(|table| {
            let new = TablePosition {
                request: settings.request_for(&table.name),
                ..TablePosition::new(table.name.clone(), table.identity.clone())
            };
            self.saved(&table.name).cloned().unwrap_or(new)
        });
        let mut position =
            Position { tables: tables.collect(), is_new_job: false, ..self.position.clone() };

        let mut look = Look::take(session, settings, &catalog, &position.tables)?;
        look.lsn = present_position(session)?;
        for table in position.tables.iter_mut().filter(|table| self.saved(&table.name).is_none()) {
            table.old_before = look.lsn;
        }
        Ok((position, look))
    }

    fn saved(&self, table: &str) -> Option<&TablePosition> {
        self.position.tables.iter().find(|saved| saved.name == table)
    }

    fn check(&self, session: &mut Session, settings: &Settings) -> Result<(), Failure> {
        for (table, (name, row_type)) in
            Catalog::load(session, settings)?.tables.iter().zip(&settings.tables)
        {
            if self.saved(name).is_none_or(|saved| saved.unread_after.is_some()) {
                table.check_access(row_type).map_err(|reason| settings.refuse(reason))?;
            }
        }

        if let Some(reason) =
            self.refusal_without_slot.as_ref().filter(|_| !settings.may_restart_snapshot)
            && session
                .client()?
                .query_opt(HAS_LOST_SLOT, &[&settings.publication(), &settings.slot])?
                .is_some()
        {
            return Err(settings.refuse(reason).into());
        }
        Ok(())
    }
}

/// Lets a position begin anew after a gap in the whole log. Returns `false` unless the user has allowed that.
pub(super) fn skip_gap(position: &mut Position, look: &mut Look, settings: &Settings) -> bool {
    let is_requested = |table: &TablePosition| settings.request_for(&table.name) > table.request;
    let is_new = |table: &TablePosition| table.old_before == look.lsn;
    if !settings.may_restart_snapshot
        && !position.tables.iter().all(|table| is_requested(table) || is_new(table))
    {
        return false;
    }

    for table in &mut position.tables {
        let unread_after = (!is_requested(table)).then(Vec::new);
        let anew = TablePosition::new(table.name.clone(), table.identity.clone());
        *table =
            TablePosition { unread_after, old_before: look.lsn, request: table.request, ..anew };
    }
    look.damages.iter_mut().for_each(Vec::clear);
    position.history = None;
    position.place = Default::default();
    abandon_reading(position, false);
    true
}

/// Ends a reading without its sweep, and leaves its tables to the next one. If they may be the wrong ones, that must not delete.
pub(super) fn abandon_reading(position: &mut Position, keeps_sweeps: bool) {
    if let Some(reading) = &mut position.reading
        && reading.purpose != Purpose::Truncation
        && matches!(reading.stage, Stage::Begin | Stage::Read)
    {
        reading.stage = Stage::Settle;
        for table in position.tables.iter_mut().filter(|table| reading.tables.contains(&table.name))
        {
            table.wanted.get_or_insert_default().sweeps |= keeps_sweeps;
        }
    }
}

/// Returns the error for a gap in the whole log.
pub(super) fn gap(settings: &Settings, position: &Position, reason: &str) -> Error {
    if settings.may_restart_snapshot {
        // The next attempt reads the tables again.
        return Error::external(format_args!("could not {}: {reason}", settings.action()));
    }

    let requests =
        position.tables.iter().map(|table| table.request.max(settings.request_for(&table.name)));
    settings.refuse(format_args!(
        "{reason}, so changes may be missing; set {READ_ALL_AGAIN} to {}, which reads all rows again and deletes the others, or set \
         {RESTART_SNAPSHOT}, which misses deletions",
        requests.max().unwrap_or(0).saturating_add(1)
    ))
}
