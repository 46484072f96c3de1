//! Decides what the job does about the damage of a table: repair its copies, warn, or stop and say how to go on.

use super::Settings;
use super::damage::{Damage, Kind};
use super::position::{Position, Purpose, Reading, Stage, TablePosition};
use super::readings::Readings;
use super::receivers::{Tables, replaces_leftovers};
use super::start::abandon_reading;
use crate::kit::advice::{KEEP_PARTITIONS, OWNS_TABLE, READ_AGAIN, RESTART_SNAPSHOT, SET_ON_ERROR};
use crate::kit::dead_letters::OnError;
use std::sync::Arc;
use tidegate_engine::copies::Ownership;
use tidegate_engine::error::Result;

pub(super) struct Repair {
    pub readings: Readings,
    pub settings: Arc<Settings>,
    pub on_error: OnError,
    pub is_checkpointed: bool,
}

/// The fate of a damage that lets the job go on.
#[derive(PartialEq)]
pub(super) enum Outcome {
    Handled,
    BadRecord,
}

impl TablePosition {
    fn alone(&self) -> Tables {
        [self.name.clone()].into()
    }

    fn want_rows(&mut self, after: u64) {
        let wanted = self.wanted.get_or_insert_default();
        wanted.after = wanted.after.max(after);
    }

    fn want_sweep(&mut self, after: u64) {
        self.want_rows(after);
        self.wanted.get_or_insert_default().sweeps = true;
    }
}

impl Repair {
    /// Accepts a new request of the user. Returns `false` if there is none.
    pub fn take_request(&self, table: &mut TablePosition, lsn: u64) -> Result<bool> {
        let request = self.settings.request_for(&table.name);
        if request <= table.request {
            return Ok(false);
        }

        let receivers = &self.readings.receivers;
        let name = &table.name;
        let tables = receivers.with_companions(table.alone());
        let unowned = receivers.unowned(&tables);
        if let Some(advice) = unowned.as_ref().filter(|_| !self.settings.may_restart_snapshot) {
            return Err(self.settings.refuse(format_args!(
                "'{name}' is to be read again, and {advice}, or set {RESTART_SNAPSHOT} on the source to keep deleted rows"
            )));
        }
        match receivers.against_sweeping(&tables) {
            Some(obstacle) => tracing::warn!(
                "reads '{name}' again, as the job asks, but deleted rows stay: {obstacle}"
            ),
            None => tracing::info!("reads '{name}' again, as the job asks"),
        }

        // An unfinished snapshot may be at a key that the table no longer has.
        table.unread_after = None;
        table.request = request;
        table.old_before = lsn;
        if unowned.is_none() && self.is_checkpointed {
            table.want_sweep(lsn)
        } else {
            table.want_rows(lsn)
        }
        Ok(true)
    }

    /// Returns `true` if the job keeps the rows that vanish without a deletion.
    fn is_archive(&self) -> bool {
        let receivers = &self.readings.receivers;
        let is_declared =
            receivers.mirrors().any(|(_, mirror)| mirror.ownership == Some(Ownership::Declared));
        let skips_truncation = match self.on_error {
            OnError::Fail => false,
            OnError::Skip => true,
            OnError::DeadLetter(_) => !is_declared,
        };
        skips_truncation || self.settings.keeps_partitions
    }

    /// Deals with the rows that the tables of a job from scratch already have. Returns the refusal for the case that its slot is gone.
    pub fn start_from_scratch(&self, position: &mut Position) -> Option<String> {
        let receivers = &self.readings.receivers;
        let mut refusal = None;
        for (sink, mirror) in receivers.mirrors().filter(|(_, mirror)| mirror.has_rows) {
            if replaces_leftovers(sink) && !self.is_archive() {
                position.reading = Some(Reading::new(Purpose::Leftovers, receivers.tables.clone()));
                continue;
            }

            let name = &sink.name;
            let advice = if sink.has_other_sources || self.is_archive() {
                "empty that table".to_owned()
            } else {
                format!("empty that table or set {OWNS_TABLE} on the sink")
            };
            tracing::warn!(
                "the table of the sink '{name}' has rows, and keeps those that the source lacks; for an equal copy, {advice}, and start from scratch"
            );
            if mirror.has_markers && !self.settings.keeps_partitions {
                refusal = Some(format!(
                    "the table of the sink '{name}' has rows of an earlier job, and no slot tells which were deleted since; {advice}, or set \
                     {RESTART_SNAPSHOT} on the source to keep them"
                ));
            }
        }
        refusal
    }

    /// Warns if an upgrade adds a table whose own copy has rows.
    pub fn check_new_tables(&self, position: &Position) {
        let is_new = |name: &String| position.tables.iter().all(|table| table.name != *name);
        for (sink, _) in self.readings.receivers.mirrors().filter(|(_, mirror)| mirror.has_rows) {
            if self.readings.receivers.tables_of(sink).iter().all(is_new) {
                tracing::warn!(
                    "the table of the sink '{}' has rows, and keeps those that its new source lacks; to delete them, raise {READ_AGAIN} later",
                    sink.name
                );
            }
        }
    }

    /// Continues a restored reading with the copies that are still the same. The others need one of their own.
    pub fn resume_reading(&self, position: &mut Position) -> Result {
        let Some(reading) = &mut position.reading else { return Ok(()) };
        let receivers = &self.readings.receivers;
        let present = receivers.of_reading(reading);
        if matches!(reading.stage, Stage::Settle | Stage::Close) || reading.members == present {
            return Ok(());
        }

        let disowned = receivers.mirrors().find(|(sink, mirror)| {
            mirror.ownership.is_none() && reading.members.contains_key(&sink.uid)
        });
        if let Some((sink, _)) = disowned {
            return Err(self.settings.refuse(format_args!(
                "the sink '{}' has lost the right to delete rows during a repair; set {OWNS_TABLE} on it, or start from scratch to keep them",
                sink.name
            )));
        }

        // At its beginning, a reading still takes new members.
        if reading.stage == Stage::Begin {
            return Ok(());
        }
        reading.members.retain(|uid, identity| present.get(uid) == Some(identity));
        if reading.members == present {
            return Ok(());
        }

        for name in &reading.tables & &receivers.tables {
            let Some(table) = position.tables.iter().position(|table| table.name == name) else {
                continue;
            };
            let damage = Damage {
                kind: Kind::Gap,
                is_certain: false,
                reason: format!("the job's copies have changed during a repair of '{name}'"),
            };
            self.handle(position, table, &damage, position.place.lsn)?;
        }
        Ok(())
    }

    /// Returns the reason why the job doesn't delete what these tables lack by itself.
    fn against_sweeping(&self, tables: Tables) -> Option<String> {
        let receivers = &self.readings.receivers;
        if self.is_archive() {
            return Some(
                "the options of the source make it keep rows that vanish without a deletion"
                    .to_owned(),
            );
        }
        let obstacle = receivers.against_sweeping(&receivers.with_companions(tables));
        obstacle.or_else(|| {
            (!self.is_checkpointed).then(|| {
                "only a job with checkpoints can follow that; set --checkpoint-dir".to_owned()
            })
        })
    }

    /// Empties the copies of some tables at this place of the log. Returns `false` if it can't.
    pub fn truncate(&self, position: &mut Position, tables: Tables) -> bool {
        let is_possible = position.reading.is_none()
            && self.against_sweeping(tables.clone()).is_none()
            && self.readings.receivers.with_companions(tables.clone()) == tables;
        if is_possible {
            tracing::info!("empties the copies of {tables:?}, after a truncation");
            position.reading = Some(Reading::new(Purpose::Truncation, tables));
        }
        is_possible
    }

    /// Reads a table again for values that its log lacks, if that does no harm.
    pub fn refresh_values(&self, table: &mut TablePosition) {
        if table.wanted.is_none()
            && self.readings.receivers.against_repeating(&table.alone()).is_none()
        {
            tracing::warn!(
                "the log of '{}' lacks values that the job needs; reads its rows again",
                table.name
            );
            table.want_rows(0);
        }
    }

    /// Does the same, also if the job would fail otherwise and the user prefers repeated rows. Returns `false` if it doesn't.
    pub fn fetch_values(&self, table: &mut TablePosition) -> bool {
        self.refresh_values(table);
        if self.settings.may_restart_snapshot && matches!(self.on_error, OnError::Fail) {
            table.want_rows(0);
        }
        table.wanted.is_some()
    }

    /// Deals with a damage that has happened before `lsn`.
    pub fn handle(
        &self,
        position: &mut Position,
        table: usize,
        damage: &Damage,
        lsn: u64,
    ) -> Result<Outcome> {
        let Damage { kind, reason, .. } = damage;
        if *kind == Kind::Replacement {
            abandon_reading(position, false);
            position.tables[table].unread_after = None;
            position.tables[table].wanted = None;
            position.tables[table].old_before = lsn;
        }

        let table = &mut position.tables[table];
        let obstacle = match kind {
            Kind::Partition if self.settings.keeps_partitions => return Ok(Outcome::Handled),
            Kind::Values => self.readings.receivers.against_repeating(&table.alone()),
            Kind::Replacement => Some("its rows may be other ones".to_owned()),
            _ => self.against_sweeping(table.alone()),
        };
        if let Some(obstacle) = obstacle {
            return self.fall_back(table, damage, &obstacle, lsn);
        }

        tracing::warn!("{reason}; reads its rows again");
        if *kind == Kind::Values {
            table.want_rows(lsn)
        } else {
            table.want_sweep(lsn)
        }
        Ok(Outcome::Handled)
    }

    /// Deals with a damage that the job can't repair by itself.
    fn fall_back(
        &self,
        table: &mut TablePosition,
        damage: &Damage,
        obstacle: &str,
        lsn: u64,
    ) -> Result<Outcome> {
        let Damage { kind, reason, is_certain } = damage;
        let request = format!(
            "to read it again once, set {READ_AGAIN} to {}",
            table.request.saturating_add(1)
        );
        if !is_certain {
            tracing::warn!("{reason}, so copies may differ from it, and {obstacle}; {request}");
            return Ok(Outcome::Handled);
        }

        let is_gap = matches!(kind, Kind::Gap | Kind::Replacement);
        if !is_gap && !matches!(self.on_error, OnError::Fail) {
            return Ok(Outcome::BadRecord);
        }
        if (is_gap || *kind == Kind::Values) && self.settings.may_restart_snapshot {
            tracing::warn!("{reason}; reads its rows again, and misses the deletions in the gap");
            table.want_rows(lsn);
            return Ok(Outcome::Handled);
        }

        let advice = match kind {
            Kind::Truncation if self.is_archive() => {
                format!("{request}; to keep the rows, {SET_ON_ERROR}")
            }
            Kind::Truncation => format!("to keep the rows, {SET_ON_ERROR}"),
            Kind::Partition => format!("to keep the rows, set {KEEP_PARTITIONS} on the source"),
            _ => format!(
                "{request}, or set {RESTART_SNAPSHOT}, which always does that but misses deletions"
            ),
        };
        Err(self
            .settings
            .refuse(format_args!("{reason}, and {obstacle}; {advice}"))
            .without_record())
    }
}
