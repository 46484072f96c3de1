//! Reads the definitions of the tables, and checks that the log will have all that the job needs of them.

use super::Settings;
use super::position::Identity;
use super::replica_identity::{
    GENERATED_VERSION, Generated, UNLESS_SUBSCRIBED, prepare_full_identity,
};
use super::server::check_server;
use crate::kit::advice::RESTART_SNAPSHOT;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::kinds::Kinds;
use crate::postgres::shape::{RowType, Shape};
use crate::postgres::statements::quote_table;
use postgres::types::Type;
use tidegate_engine::error::Error;

/// Begins a query with `family`: the table named `$1`, and its partitions. Unlike `pg_partition_tree`, it waits for no lock.
pub(super) const WITH_FAMILY: &str = "
    WITH RECURSIVE family (oid) AS (
        SELECT to_regclass($1)::oid
        UNION SELECT c.oid FROM family JOIN pg_inherits ON inhparent = family.oid JOIN pg_class c ON c.oid = inhrelid AND relispartition)";

const TABLE: &str = "
    SELECT t.oid, relkind = 'p' AS is_partitioned, greatest(reltuples, 0)::int8 AS rows, whole.*,
        (SELECT (indkey::int2[])[0:indnkeyatts - 1] FROM pg_index WHERE indrelid = t.oid AND indisprimary AND indimmediate) AS key,
        (SELECT r.oid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
         WHERE prrelid = t.oid AND pubname = $2) AS membership
    FROM pg_class t, (
        SELECT bool_and(relreplident = 'f') AS logs_old_rows, bool_or(relreplident = 'f' AND relkind <> 'p') AS has_full_identity,
            bool_and(relreplident IN ('d', 'f') AND relpersistence = 'p') AS logs_keys,
            bool_or(reltoastrelid <> 0) AS has_long_values
        FROM pg_class JOIN family USING (oid)) whole
    WHERE t.oid = to_regclass($1)";

const COLUMNS: &str = "
    SELECT attnum, attname::text, atttypid, attstorage IN ('x', 'e'), attgenerated <> '', attgenerated = 'v'
    FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

/// The definitions at the start of an attempt.
pub(super) struct Catalog {
    pub tables: Vec<Table>,
    pub kinds: Kinds,
    /// `true` if the server counts generated columns as a part of a full identity.
    pub counts_generated: bool,
}

impl Catalog {
    pub fn load(session: &mut Session, settings: &Settings) -> Result<Self, Failure> {
        let counts_generated = check_server(session, settings)? >= GENERATED_VERSION;
        let kinds = Kinds::load(session.client()?)?;

        let mut catalog = Catalog { tables: Vec::new(), kinds, counts_generated };
        for (number, (name, row_type)) in settings.tables.iter().enumerate() {
            let table = Table::load(session, settings, number)?;
            if catalog.number_of(table.identity.oid).is_some() {
                return Err(settings
                    .refuse(format_args!("the table '{name}' is named twice"))
                    .into());
            }

            table.check(row_type, &catalog.kinds).map_err(|reason| settings.refuse(reason))?;
            if let Some(reason) = catalog.identity_problem(session, &table, row_type)? {
                return Err(settings.refuse(reason).into());
            }
            catalog.tables.push(table);
        }
        Ok(catalog)
    }

    /// Returns the generated columns that a publication of a table with a full identity must have.
    pub fn generated(&self, table: &Table) -> Generated {
        if !self.counts_generated {
            return Generated::default();
        }
        let virtual_column = table.columns.iter().find(|column| column.is_virtual);
        Generated {
            has_stored: table.columns.iter().any(|column| column.is_generated),
            virtual_column: virtual_column.map(|column| column.name.clone()),
        }
    }

    /// Returns a reason if a table needs `REPLICA IDENTITY FULL` and lacks it, or has it and can't be published with it.
    fn identity_problem(
        &self,
        session: &mut Session,
        table: &Table,
        row_type: &RowType,
    ) -> Result<Option<String>, Failure> {
        let name = &table.name;
        let generated = self.generated(table);
        let alter = format!("ALTER TABLE {} REPLICA IDENTITY", quote_table(name));
        let partitions = if table.is_partitioned { ", also for each partition" } else { "" };

        if let Some(column) = generated.virtual_column.as_ref().filter(|_| table.has_full_identity)
        {
            return Ok(Some(format!(
                "the table '{name}' has REPLICA IDENTITY FULL and the virtual column '{column}', so a publication would make \
                 its updates fail; create that column again as STORED, or run {alter} DEFAULT{partitions}"
            )));
        }
        let Some(column) = table.column_with_unlogged_values(row_type) else {
            return Ok(None);
        };

        let advice = match prepare_full_identity(session, name, &generated)? {
            Ok(statements) if statements.is_empty() => format!(", or run {alter} FULL{partitions}"),
            Ok(statements) => {
                let statements = statements.join("; ");
                format!(", or, {UNLESS_SUBSCRIBED} run {statements}; {alter} FULL{partitions}")
            }
            Err(obstacle) => {
                format!(": a full identity would make all updates fail, as {obstacle}")
            }
        };
        Ok(Some(format!(
            "updates don't log long values that they leave unchanged in the column '{column}' of '{name}'; remove its field{advice}"
        )))
    }

    pub fn number_of(&self, oid: u32) -> Option<usize> {
        self.tables.iter().position(|table| table.identity.oid == oid)
    }

    /// Returns the present definition of a table. Fails if its identity has changed.
    pub fn reload(
        &self,
        session: &mut Session,
        settings: &Settings,
        number: usize,
    ) -> Result<Table, Failure> {
        let table = Table::load(session, settings, number)?;
        match self.tables[number].identity.difference(&table.identity, &table.name) {
            Some(difference) => Err(gap(settings, &difference).into()),
            None => Ok(table),
        }
    }
}

/// Returns the error for changes that the job can't receive.
pub(super) fn gap(settings: &Settings, reason: &str) -> Error {
    if settings.may_restart_snapshot {
        // The next attempt reads the tables again.
        return Error::external(format_args!("could not {}: {reason}", settings.action()));
    }
    let reason = format!(
        "{reason}, so changes may be missing; start the job from scratch, or set {RESTART_SNAPSHOT}, which reads all rows again but \
         misses deletions"
    );
    settings.refuse(reason)
}

pub(super) struct Column {
    number: i16,
    pub name: String,
    pub type_oid: u32,
    /// `true` if values may be stored outside of their row. An update logs those only if it changes them.
    may_be_long: bool,
    pub is_generated: bool,
    is_virtual: bool,
}

pub(super) struct Table {
    pub name: String,
    pub identity: Identity,
    pub columns: Vec<Column>,
    pub key: Vec<String>,
    pub estimated_rows: u64,
    /// `true` if the table or a partition has `REPLICA IDENTITY FULL`.
    pub has_full_identity: bool,
    is_partitioned: bool,
    logs_keys: bool,
    omits_long_values: bool,
}

impl Table {
    fn load(session: &mut Session, settings: &Settings, number: usize) -> Result<Self, Failure> {
        let name = &settings.tables[number].0;
        let found = session.client()?.query_typed(
            &format!("{WITH_FAMILY}{TABLE}"),
            &[(&quote_table(name), Type::TEXT), (&settings.publication(), Type::TEXT)],
        )?;
        let row = found.first().ok_or_else(|| {
            settings.refuse(format_args!(
                "the table '{name}' doesn't exist; check its name, its case and its schema"
            ))
        })?;

        let identity = Identity {
            oid: row.try_get("oid")?,
            membership: row.try_get("membership")?,
            key: row.try_get::<_, Option<_>>("key")?.unwrap_or_default(),
        };
        let mut columns = Vec::new();
        for column in session.client()?.query_typed(COLUMNS, &[(&identity.oid, Type::OID)])? {
            columns.push(Column {
                number: column.try_get(0)?,
                name: column.try_get(1)?,
                type_oid: column.try_get(2)?,
                may_be_long: column.try_get(3)?,
                is_generated: column.try_get(4)?,
                is_virtual: column.try_get(5)?,
            });
        }

        let key = identity
            .key
            .iter()
            .filter_map(|number| columns.iter().find(|column| column.number == *number));
        Ok(Table {
            name: name.clone(),
            key: key.map(|column| column.name.clone()).collect(),
            identity,
            columns,
            estimated_rows: row.try_get::<_, i64>("rows")?.unsigned_abs(),
            has_full_identity: row.try_get("has_full_identity")?,
            is_partitioned: row.try_get("is_partitioned")?,
            logs_keys: row.try_get("logs_keys")?,
            omits_long_values: row.try_get("has_long_values")?
                && !row.try_get::<_, bool>("logs_old_rows")?,
        })
    }

    /// Returns the table for a statement: with its partitions, and without the tables that inherit from it.
    pub fn in_statement(&self) -> String {
        let only = if self.is_partitioned { "" } else { "ONLY " };
        format!("{only}{}", quote_table(&self.name))
    }

    pub fn shape(&self, row_type: &RowType, kinds: &Kinds) -> Result<Shape, String> {
        let logged = self.columns.iter().filter(|column| !column.is_generated);
        Shape::new(
            logged.map(|column| (&*column.name, column.type_oid)),
            &self.key,
            row_type,
            kinds,
        )
    }

    /// Returns the columns for which the type has a field.
    fn read_columns(&self, row_type: &RowType) -> impl Iterator<Item = &Column> {
        let names: Vec<_> = self.columns.iter().map(|column| &*column.name).collect();
        let fields = row_type.fields(&names);
        self.columns.iter().zip(fields).filter_map(|(column, field)| field.map(|_| column))
    }

    /// Returns a column that the type reads, and whose values an update may leave out of the log.
    fn column_with_unlogged_values(&self, row_type: &RowType) -> Option<&str> {
        let may_be_omitted = |column: &&Column| {
            column.may_be_long && self.omits_long_values && !self.key.contains(&column.name)
        };
        self.read_columns(row_type).find(may_be_omitted).map(|column| &*column.name)
    }

    fn check(&self, row_type: &RowType, kinds: &Kinds) -> Result<(), String> {
        let name = &self.name;
        let identity_statement = format!("ALTER TABLE {} REPLICA IDENTITY", quote_table(name));

        // In a publication, such tables would refuse the updates of their own application.
        if self.key.is_empty() {
            return Err(format!(
                "the table '{name}' has no primary key, or a deferrable one; add one"
            ));
        }
        if !self.logs_keys {
            return Err(format!(
                "the log lacks the primary keys of '{name}'; use a logged table, and run {identity_statement} DEFAULT"
            ));
        }

        if let Some(column) = self.read_columns(row_type).find(|column| column.is_generated) {
            return Err(format!(
                "the column '{}' of '{name}' is generated, so the log lacks it; remove its field",
                column.name
            ));
        }
        row_type
            .check(&self.shape(row_type, kinds)?)
            .map_err(|reason| format!("the table '{name}' {reason}"))
    }
}
