//! The key and the columns of a table that is followed.

use super::Settings;
use super::definition::{Identity, WITH_FAMILY};
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::kinds::Kinds;
use crate::postgres::shape::{RowType, Shape};
use crate::postgres::statements::quote_table;
use postgres::types::Type;

const TABLE: &str = "
    SELECT t.oid, relkind = 'p' AS is_partitioned, greatest(reltuples, 0)::int8 AS rows, whole.*, row_security_active(t.oid) AS hides_rows,
        (SELECT (indkey::int2[])[0:indnkeyatts - 1] FROM pg_index WHERE indrelid = t.oid AND indisprimary AND indimmediate) AS key,
        (SELECT r.oid FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
         WHERE prrelid = t.oid AND pubname = $2) AS membership
    FROM pg_class t, (
        SELECT bool_and(relreplident = 'f') AS logs_old_rows, bool_or(relreplident = 'f' AND relkind <> 'p') AS has_full_identity,
            bool_and(relpersistence = 'p' AND (relreplident IN ('d', 'f')
                OR EXISTS (SELECT FROM pg_index WHERE indrelid = oid AND indisprimary AND indisreplident))) AS logs_keys,
            bool_or(reltoastrelid <> 0) AS has_long_values
        FROM pg_class JOIN family USING (oid)) whole
    WHERE t.oid = to_regclass($1)";

/// The server moves the longest values out of a row until that has 2,000 bytes, and none of up to 24. So a short `varchar` stays
/// if a whole row of such values would fit.
const COLUMNS: &str = "
    SELECT attnum, attname::text, atttypid,
        attstorage IN ('x', 'e') AND NOT (atttypid IN ('varchar'::regtype, 'bpchar'::regtype) AND atttypmod > 0
            AND 4 * atttypmod - 12 <= greatest(24, 1900 / count(*) OVER ())),
        attgenerated <> '', attgenerated = 'v', has_column_privilege(attrelid, attnum, 'SELECT') IS NOT FALSE
    FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

#[derive(PartialEq)]
pub(super) struct Column {
    pub number: i16,
    pub name: String,
    pub type_oid: u32,
    /// `true` if values may be stored outside of their row. An update logs those only if it changes them.
    may_be_long: bool,
    pub is_generated: bool,
    pub is_virtual: bool,
    is_readable: bool,
}

pub(super) struct Table {
    pub name: String,
    pub identity: Identity,
    pub columns: Vec<Column>,
    pub key: Vec<String>,
    pub estimated_rows: u64,
    /// `true` if the table or a partition has `REPLICA IDENTITY FULL`.
    pub has_full_identity: bool,
    pub is_partitioned: bool,
    hides_rows: bool,
    pub logs_keys: bool,
    pub omits_long_values: bool,
}

impl Table {
    pub fn load(
        session: &mut Session,
        settings: &Settings,
        number: usize,
    ) -> Result<Self, Failure> {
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
                is_readable: column.try_get(6)?,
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
            hides_rows: row.try_get("hides_rows")?,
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
    pub fn read_columns(&self, row_type: &RowType) -> impl Iterator<Item = &Column> {
        let names: Vec<_> = self.columns.iter().map(|column| &*column.name).collect();
        let fields = row_type.fields(&names);
        self.columns.iter().zip(fields).filter_map(|(column, field)| field.map(|_| column))
    }

    /// Returns a column that the type reads, and whose values an update may leave out of the log.
    pub fn column_with_unlogged_values(&self, row_type: &RowType) -> Option<&str> {
        let may_be_omitted = |column: &&Column| {
            column.may_be_long && self.omits_long_values && !self.key.contains(&column.name)
        };
        self.read_columns(row_type).find(may_be_omitted).map(|column| &*column.name)
    }

    /// Returns the columns of the type and of the key.
    pub fn needed_columns(&self, row_type: &RowType) -> Vec<&Column> {
        let read: Vec<_> = self.read_columns(row_type).collect();
        self.columns
            .iter()
            .filter(|column| read.contains(column) || self.key.contains(&column.name))
            .collect()
    }

    /// Fails unless the user may read all rows.
    pub fn check_access(&self, row_type: &RowType) -> Result<(), String> {
        let name = &self.name;
        if self.hides_rows {
            return Err(format!(
                "row-level security may hide rows of '{name}'; give the user of the URL the attribute BYPASSRLS"
            ));
        }
        match self.needed_columns(row_type).iter().find(|column| !column.is_readable) {
            Some(column) => Err(format!(
                "the user of the URL may not read the column '{}' of '{name}'; grant SELECT on it",
                column.name
            )),
            None => Ok(()),
        }
    }

    pub fn check(&self, row_type: &RowType, kinds: &Kinds) -> Result<(), String> {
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
                "the log lacks the primary keys of '{name}'; use a logged table, and run {identity_statement} DEFAULT; the same goes for each partition"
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
