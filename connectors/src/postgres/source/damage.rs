//! Compares two definitions of a table, and tells in which ways its copies may differ from it now.

use super::Settings;
use super::definition::{Definition, NeededColumn, Part};
use super::position::TablePosition;
use super::table::Table;
use crate::kit::advice::RENAME_FIELD;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::shape::RowType;

/// `ATTACH PARTITION` writes the rows of the columns again, which `CREATE TABLE` has written with the same command as the type.
const WAS_CREATED_IN_PLACE: &str = "
    SELECT bool_or(a.xmin = t.xmin AND a.cmin = t.cmin)
    FROM pg_attribute a JOIN pg_type t ON typrelid = attrelid WHERE attrelid = $1 AND attnum > 0";

const HAS_ROWS: &str = "SELECT pg_relation_size($1::oid) > 0";

/// A truncation gives the next file to an index or to the long values. A rewrite first spends two ids on the types of its temporary
/// table.
const HAS_ADJACENT_FILES: &str = "
    SELECT EXISTS (
        SELECT FROM pg_class next WHERE next.relfilenode::int8 = c.relfilenode::int8 + 1
            AND (next.oid = c.reltoastrelid OR next.oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = c.oid)))
    FROM pg_class c WHERE oid = $1";

/// A truncation also forgets the number of rows, but so does the rewrite of an empty table.
const HAS_LOST_ITS_COUNT: &str = "
    SELECT reltuples < 0 AND NOT EXISTS (SELECT FROM pg_attribute a WHERE attrelid = c.oid AND age(a.xmin) <= age(c.xmin))
    FROM pg_class c WHERE oid = $1";

/// Tells whether the user may look at rows, and neither a truncation, which forgets their number, nor an altered column explains a
/// new file.
const IS_UNEXPLAINED: &str = "
    SELECT has_table_privilege(oid, 'SELECT') AND reltuples >= 0
        AND NOT EXISTS (SELECT FROM pg_attribute a WHERE attrelid = c.oid AND age(a.xmin) <= age(c.xmin))
    FROM pg_class c WHERE oid = $1";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// Rows are new or have other values, and none is gone.
    Values,
    /// All rows of the table are gone.
    Truncation,
    /// All rows of a partition are gone.
    Partition,
    /// The log has missed any changes.
    Gap,
    /// It may be another table by mistake, so only the user can decide to delete.
    Replacement,
}

pub(super) struct Damage {
    pub kind: Kind,
    /// `false` if the event may be harmless, or a job that appends rows may not care. Such a damage stops no job.
    pub is_certain: bool,
    pub reason: String,
}

/// Returns the damage of a table that has another identity, or has left its publication.
pub(super) fn of_identity(
    known: &TablePosition,
    table: &Table,
    new: &Definition,
) -> Option<Damage> {
    let old = &known.identity;
    let has_left = match &known.definition {
        Some(old) => !new.has_stayed_published(old),
        None => old.membership != table.identity.membership,
    };

    let (kind, is_certain, event) = if old.oid != table.identity.oid {
        (Kind::Replacement, true, "was replaced by another one")
    } else if old.key != table.identity.key {
        (Kind::Replacement, true, "has another primary key")
    } else if has_left {
        (Kind::Gap, true, "has left the publication")
    } else if old.membership != table.identity.membership {
        // Without an entry of its own it could be unlogged, and one in between may have filtered its rows.
        (Kind::Gap, false, "has another entry in the publication")
    } else {
        return None;
    };
    Some(Damage { kind, is_certain, reason: format!("the table '{}' {event}", table.name) })
}

/// The comparison of two definitions of the same table.
pub(super) struct Comparison<'a> {
    pub settings: &'a Settings,
    pub row_type: &'a RowType,
    pub table: &'a Table,
    pub old: &'a Definition,
    pub new: &'a Definition,
    pub found: &'a mut Vec<Damage>,
}

impl Comparison<'_> {
    pub fn run(mut self, session: &mut Session) -> Result<(), Failure> {
        self.compare_publication();
        for (number, column) in &self.old.columns {
            match self.new.columns.get(number) {
                Some(new) => self.compare_column(column, new),
                None => self.examine_lost_column(*number, &column.name)?,
            }
        }
        for (number, column) in &self.new.columns {
            if !self.old.columns.contains_key(number) {
                self.add(
                    Kind::Values,
                    false,
                    format!(
                        "the column '{}' of '{}' is new to the job",
                        column.name, self.table.name
                    ),
                );
            }
        }

        if self.table.is_partitioned {
            self.compare_partitions(session)
        } else {
            self.compare_files(session)
        }
    }

    fn add(&mut self, kind: Kind, is_certain: bool, reason: String) {
        self.found.push(Damage { kind, is_certain, reason });
    }

    fn compare_publication(&mut self) {
        let Comparison { old, new, table, .. } = *self;
        if old.publication != new.publication {
            // With the same values as before, it has had other ones in between.
            let is_certain = old.publication.content == new.publication.content;
            let publication = self.settings.publication();
            self.add(
                Kind::Gap,
                is_certain,
                format!("the publication '{publication}' of '{}' was altered", table.name),
            );
        }

        // Attaching a table and detaching it again writes the rows of all its columns, and changes no value in them.
        let is_touched = |(number, old): (&i16, &NeededColumn)| {
            new.columns.get(number).is_some_and(|new| {
                new.version != old.version && new.version.content == old.version.content
            })
        };
        if old.writer != new.writer && old.columns.iter().all(is_touched) && !self.is_rewritten() {
            self.add(
                Kind::Gap,
                old.columns.len() > 1
                    && new.may_have_root
                    && !new.columns.values().all(|column| column.has_grants),
                format!(
                    "the table '{}' may have been a partition of another one for a while",
                    table.name
                ),
            );
        }
    }

    fn is_rewritten(&self) -> bool {
        self.old
            .parts
            .iter()
            .any(|(oid, old)| self.new.parts.get(oid).is_some_and(|new| new.file != old.file))
    }

    fn compare_column(&mut self, old: &NeededColumn, new: &NeededColumn) {
        let column = format!("the column '{}' of '{}'", new.name, self.table.name);
        let renamed_label =
            old.labels.iter().find(|(oid, old)| new.labels.get(oid).is_some_and(|new| new != *old));

        let (is_certain, reason) = if let Some((_, label)) = renamed_label {
            (true, format!("the value '{label}' of {column} was renamed"))
        } else if old.version != new.version && self.is_rewritten() {
            // A wider type keeps the values, but a rewrite with the same type has no other purpose than to change them.
            let is_certain = old.version.content == new.version.content && !new.has_grants;
            (is_certain, format!("{column} was rewritten"))
        } else if old.spelling != new.spelling {
            (false, format!("{column} has another type"))
        } else if old.name != new.name {
            return self.add(Kind::Values, false, format!("{column} was '{}' before", old.name));
        } else {
            return;
        };

        // A row with another key leaves its old version behind.
        let kind = if self.table.key.contains(&new.name) { Kind::Gap } else { Kind::Values };
        self.add(kind, is_certain, reason);
    }

    /// Fails if a field has lost its column to a new name. The next update would overwrite its value with null.
    fn examine_lost_column(&mut self, number: i16, name: &str) -> Result<(), Failure> {
        let Table { name: table, columns, .. } = self.table;
        let has_field = self.row_type.fields(&[name])[0].is_some();
        if !has_field || columns.iter().any(|column| column.name == name) {
            return Ok(());
        }

        if let Some(renamed) = columns.iter().find(|column| column.number == number) {
            let reason = format!(
                "the column '{name}' of '{table}' was renamed to '{}'; rename it back, or {RENAME_FIELD}",
                renamed.name
            );
            return Err(self.settings.refuse(reason).into());
        }
        // Reading the rows again erases its values, so that is left to the owner of a copy.
        self.add(Kind::Gap, false, format!("the column '{name}' of '{table}' was dropped"));
        Ok(())
    }

    fn compare_partitions(&mut self, session: &mut Session) -> Result<(), Failure> {
        let Comparison { old, new, table, .. } = *self;
        let describe = |name: &str, event: &str| {
            format!("the partition '{name}' of '{}' was {event}", table.name)
        };

        for (oid, part) in &old.parts {
            match new.parts.get(oid).filter(|new| new.path == part.path) {
                None => {
                    self.add(Kind::Partition, true, describe(&part.name, "dropped or detached"))
                }
                Some(new) if new.file == part.file => {}
                Some(_) if self.was_truncated(session, *oid)? => {
                    self.add(Kind::Partition, true, describe(&part.name, "truncated"))
                }
                Some(_) => self.add_rewritten_partition(describe(&part.name, "rewritten")),
            }
        }

        for (oid, part) in &new.parts {
            let is_new = old.parts.get(oid).is_none_or(|old| old.path != part.path);
            // A table begins with the file of its own id.
            if is_new && part.file != *oid {
                self.add_rewritten_partition(describe(
                    &part.name,
                    "truncated or rewritten before the job saw it",
                ));
            }
            if is_new && self.was_attached(session, part)? && ask(session, HAS_ROWS, *oid)? {
                self.add(Kind::Values, false, describe(&part.name, "attached with rows"));
            }
        }
        Ok(())
    }

    fn add_rewritten_partition(&mut self, reason: String) {
        // An archive ignores lost rows, but needs those that were loaded while the partition was unlogged.
        let kind = if self.settings.keeps_partitions { Kind::Values } else { Kind::Partition };
        self.add(kind, false, reason);
    }

    /// Returns `true` if a new partition, or a new one above it, may have been a table of its own.
    fn was_attached(&self, session: &mut Session, part: &Part) -> Result<bool, Failure> {
        for step @ (oid, _) in &part.path {
            let is_known = self.old.parts.values().any(|old| old.path.contains(step));
            if !is_known && !ask(session, WAS_CREATED_IN_PLACE, *oid)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn was_truncated(&self, session: &mut Session, oid: u32) -> Result<bool, Failure> {
        let Comparison { old, new, table, .. } = *self;
        // A move to another tablespace gives out files in the same order.
        let tablespace = |of: &Definition| of.parts.get(&oid).map(|part| part.tablespace);
        if tablespace(old) != tablespace(new) {
            return Ok(false);
        }
        if ask(session, HAS_ADJACENT_FILES, oid)? {
            return Ok(true);
        }

        // Other sessions may have taken ids in between. The count is weaker evidence: it doesn't show that the log has a truncation.
        let may_use_count =
            if table.is_partitioned { old.writer == new.writer } else { !new.logs_truncation };
        Ok(may_use_count && old.columns == new.columns && ask(session, HAS_LOST_ITS_COUNT, oid)?)
    }

    fn compare_files(&mut self, session: &mut Session) -> Result<(), Failure> {
        let Table { name, identity, .. } = self.table;
        // A table that is published by its name can't be unlogged.
        if !self.is_rewritten() || self.new.logs_truncation && identity.membership.is_some() {
            return Ok(());
        }

        if self.was_truncated(session, identity.oid)? {
            if !self.new.logs_truncation {
                self.add(Kind::Truncation, true, format!("the table '{name}' was truncated"));
            }
            return Ok(());
        }

        // Unlike `VACUUM FULL`, `SET LOGGED` makes its own transaction the writer of each row.
        let has_new_rows = format!(
            "SELECT bool_or(first.xmin = c.xmin) FROM (SELECT xmin FROM {} LIMIT 1000) first, pg_class c WHERE c.oid = $1",
            self.table.in_statement()
        );
        let is_certain = identity.membership.is_none()
            && ask(session, IS_UNEXPLAINED, identity.oid)?
            && ask(session, &has_new_rows, identity.oid)?;
        let event = if is_certain { "was unlogged for a while" } else { "was rewritten" };
        self.add(Kind::Gap, is_certain, format!("the table '{name}' {event}"));
        Ok(())
    }
}

/// Asks a question about a table. The answer is `false` if that is gone by now.
fn ask(session: &mut Session, query: &str, oid: u32) -> Result<bool, Failure> {
    let Some(row) = session.client()?.query_opt(query, &[&oid])? else { return Ok(false) };
    Ok(row.try_get::<_, Option<bool>>(0)? == Some(true))
}
