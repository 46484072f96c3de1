//! The follower's answers to all that happens to a table besides changes of its rows.

use super::{Effect, Follower};
use crate::postgres::shape::Row;
use crate::postgres::source::damage::{Damage, Kind};
use crate::postgres::source::look::Look;
use crate::postgres::source::position::Stage;
use crate::postgres::source::relation::{Logged, Relation};
use crate::postgres::source::repair::Outcome;
use crate::postgres::source::start::abandon_reading;
use pg_walstream::{ColumnData, ColumnInfo};
use tidegate_engine::error::Result;

impl<R> Follower<R> {
    /// Goes on with newer definitions.
    pub fn adopt(&mut self, look: Look) -> Result {
        for (table, damages) in look.damages.iter().enumerate() {
            // The key of an unfinished snapshot may mean something else now.
            let position = &mut self.position.tables[table];
            if let Some(key) = position.unread_after.as_mut().filter(|_| {
                damages.iter().any(|damage| damage.kind == Kind::Gap && damage.is_certain)
            }) {
                key.clear();
            }

            if self.repair.take_request(position, look.lsn)? {
                abandon_reading(&mut self.position, true);
                continue;
            }
            damages.iter().try_for_each(|damage| self.report(table, damage, look.lsn))?;
        }
        look.update(&mut self.position.tables);

        let has_changed = look.lsn > 0;
        self.relations.retain(|oid, relation| look.catalog.number_of(*oid) == Some(relation.table));
        self.look = Some(look);
        if has_changed { self.start_snapshot() } else { Ok(()) }
    }

    fn report(&mut self, table: usize, damage: &Damage, lsn: u64) -> Result {
        self.origin.set(table as u64, lsn);
        if self.repair.handle(&mut self.position, table, damage, lsn)? == Outcome::BadRecord {
            self.reject(&damage.reason, "{}")?;
        }
        Ok(())
    }

    /// Reports an event of the present transaction.
    fn report_event(&mut self, table: usize, kind: Kind, event: &str) -> Result {
        let reason = format!("the table '{}' {event}", self.position.tables[table].name);
        self.report(table, &Damage { kind, is_certain: true, reason }, self.transaction.place.lsn)
    }

    /// Notes the columns of a table. Returns `false` if only a newer look can tell what has happened to them.
    pub(super) fn describe(&mut self, oid: u32, name: &str, columns: &[ColumnInfo]) -> bool {
        let Some(Look { catalog, visibility, definitions, .. }) = &self.look else { return true };
        let number = catalog.number_of(oid);
        let logged = number.map(|number| Logged { columns, table: &catalog.tables[number] });

        // An unknown table with the name of a followed one may have replaced that.
        let is_namesake =
            || catalog.tables.iter().any(|table| table.name.rsplit('.').next() == Some(name));
        if logged.as_ref().map_or_else(is_namesake, |logged| !logged.is_current())
            && !visibility.sees(self.transaction.id)
        {
            self.watch.ask();
            return false;
        }
        self.described = number.is_none().then(|| (oid, name.to_owned()));
        let Some((number, logged)) = number.zip(logged) else { return true };

        let names =
            logged.names(self.transaction.place.lsn > self.position.tables[number].stable_since);
        let row_type = &self.database.settings.tables[number].1;
        let mut relation = logged.relation(number, &names, row_type, &catalog.kinds, &self.domains);
        for (id, column) in
            definitions[number].columns.iter().filter(|(_, column)| !column.labels.is_empty())
        {
            relation
                .enums
                .extend(names.iter().position(|name| *name == column.name).zip(Some(*id)));
        }

        if relation.is_outdated && !self.is_old(number) {
            self.repair.refresh_values(&mut self.position.tables[number]);
        }
        self.relations.insert(oid, relation.into());
        true
    }

    /// Notices partitions and values of enums that have come and gone between two looks. Returns `false` if it needs a newer one.
    pub(super) fn check_traces(&mut self, relation: &Relation, row: &[ColumnData]) -> Result<bool> {
        let table = relation.table;
        let Some(look) = self.look.as_ref().filter(|_| !self.is_old(table)) else {
            return Ok(true);
        };
        let definition = &look.definitions[table];

        // The log describes a partition before its first change, which has the id of the root.
        let partition = self.described.as_ref().filter(|(oid, _)| {
            look.catalog.tables[table].is_partitioned && !definition.parts.contains_key(oid)
        });
        let has_unknown_label = relation.enums.iter().any(|(position, id)| {
            let value = row.get(*position).filter(|value| value.is_text());
            value
                .zip(definition.columns.get(id))
                .is_some_and(|(value, column)| column.lacks_label(value.as_bytes()))
        });
        if partition.is_none() && !has_unknown_label {
            return Ok(true);
        }
        if !look.visibility.sees(self.transaction.id) || partition.is_some() && look.lsn == 0 {
            self.watch.ask();
            return Ok(false);
        }

        if let Some((_, name)) = partition {
            let reason = format!(
                "the partition '{name}' of '{}' was dropped or detached",
                self.position.tables[table].name
            );
            self.report(
                table,
                &Damage { kind: Kind::Partition, is_certain: true, reason },
                look.lsn,
            )?;
        } else {
            self.repair.refresh_values(&mut self.position.tables[table]);
        }
        Ok(true)
    }

    /// Follows a truncation. Returns `false` if it has to wait for the marks of an earlier reading.
    pub(super) fn truncate(&mut self, oids: &[u32]) -> Result<bool> {
        if self.position.reading.as_ref().is_some_and(|reading| reading.stage != Stage::Read) {
            return Ok(false);
        }

        self.described = None;
        let followed = oids.iter().filter_map(|oid| Some(self.relations.get(oid)?.table));
        let tables: Vec<_> = followed.filter(|table| !self.is_old(*table)).collect();
        let names = tables.iter().map(|table| self.position.tables[*table].name.clone()).collect();
        if self.count_change()
            && !tables.is_empty()
            && !self.repair.truncate(&mut self.position, names)
        {
            for table in tables {
                self.report_event(table, Kind::Truncation, "was truncated")?;
            }
        }
        Ok(true)
    }

    #[cold]
    pub(super) fn skip_keyless_change(&mut self, table: usize) -> Result {
        let may_miss_deletions = self.database.settings.may_restart_snapshot;
        let is_known = self.position.tables[table]
            .wanted
            .is_some_and(|wanted| wanted.sweeps || may_miss_deletions);
        if self.is_old(table) || is_known {
            return Ok(());
        }
        self.report_event(table, Kind::Gap, "has logged changes without its present key")
    }

    /// Returns `true` if a snapshot will make up for a change that doesn't fit.
    #[cold]
    pub(super) fn is_replaceable(
        &mut self,
        relation: &Relation,
        row: Row<'_>,
        effect: Effect,
    ) -> Result<bool> {
        let table = relation.table;
        if effect == Effect::Delete && relation.is_outdated {
            return self.skip_keyless_change(table).map(|()| true);
        }

        let is_incomplete = relation.is_outdated
            || relation.shape.as_ref().is_some_and(|shape| shape.lacks_value(row));
        Ok(self.is_old(table)
            || is_incomplete && self.repair.fetch_values(&mut self.position.tables[table]))
    }
}
