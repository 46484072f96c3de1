//! The traces in PostgreSQL's catalog of those changes to a table that its log doesn't show. Checkpoints store them.

use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::statements::quote_table;
use postgres::Row;
use postgres::types::Type;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Begins a query with `family`: the table named `$1`, and its partitions. Unlike `pg_partition_tree`, it waits for no lock.
pub(super) const WITH_FAMILY: &str = "
    WITH RECURSIVE family (oid) AS (
        SELECT to_regclass($1)::oid
        UNION SELECT c.oid FROM family JOIN pg_inherits ON inhparent = family.oid JOIN pg_class c ON c.oid = inhrelid AND relispartition)";

const COLUMNS: &str = "
    SELECT a.xmin::text::oid, hashtext(to_jsonb(a)::text), attnum, attname::text, labels.*
    FROM pg_attribute a, LATERAL (
        WITH RECURSIVE types (oid) AS (
            SELECT a.atttypid
            UNION SELECT unnest(ARRAY[typbasetype, typelem] || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid))
            FROM types JOIN pg_type USING (oid))
        SELECT coalesce(array_agg(oid), '{}'), coalesce(array_agg(enumlabel::text), '{}') FROM pg_enum WHERE enumtypid IN (TABLE types)) labels
    WHERE attrelid = to_regclass($1) AND attnum = ANY($2)";

const PARTS: &str = "
    SELECT oid, relname::text, relfilenode, (SELECT max(xmin::text::oid) FROM pg_inherits WHERE inhrelid = oid)
    FROM pg_class JOIN family USING (oid) WHERE relkind = 'r'";

const PUBLICATION: &str = "
    SELECT p.xmin::text::oid, hashtext(to_jsonb(p)::text), pubtruncate, to_regclass('pg_catalog.pg_publication_namespace') IS NOT NULL,
        (SELECT count(*) FROM pg_attribute WHERE attrelid = to_regclass($1) AND attisdropped),
        ARRAY(SELECT relid::oid FROM pg_partition_ancestors(to_regclass($1)) WHERE pubviaroot AND relid <> to_regclass($1)
              AND (puballtables OR relid IN (SELECT prrelid FROM pg_publication_rel WHERE prpubid = p.oid))),
        (SELECT xmin::text::oid FROM pg_class WHERE oid = to_regclass($1)),
        pubviaroot AND EXISTS (SELECT FROM pg_partitioned_table WHERE partrelid <> to_regclass($1))
    FROM pg_publication p WHERE pubname = $2";

/// The entry for the table's schema, and the table's ancestors in published schemas. Version 14 has no such entries.
const SCHEMAS: &str = "
    SELECT ARRAY(
        SELECT n.oid FROM pg_publication_namespace n JOIN pg_publication p ON p.oid = pnpubid JOIN pg_class c ON relnamespace = pnnspid
        WHERE pubname = $2 AND (c.oid = to_regclass($1) OR pubviaroot AND c.oid IN (SELECT pg_partition_ancestors(to_regclass($1))))
        ORDER BY 1)";

/// The traces that tell a table from another one with its name.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub oid: u32,
    /// The id of its entry in the publication; `None` if that has whole schemas, or lacks it.
    pub membership: Option<u32>,
    /// The numbers of the primary key's columns.
    pub key: Vec<i16>,
}

/// The other traces.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Definition {
    /// The columns that the job needs, by their numbers.
    pub columns: BTreeMap<i16, NeededColumn>,
    pub dropped_columns: i64,
    /// The transaction that has last altered the table itself.
    pub writer: Option<u32>,
    /// `false` if there is no table under whose name the publication could send its changes.
    pub may_have_root: bool,
    /// The partitions with rows, or else the table itself, by their ids.
    pub parts: BTreeMap<u32, Part>,
    pub publication: Version,
    pub logs_truncation: bool,
    /// The ids of the schemas' entries and of the ancestors through which the publication has the table.
    pub route: Vec<u32>,
}

/// A row of the catalog.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Version {
    writer: u32,
    /// The hash of its values.
    pub content: i32,
}

impl Version {
    fn of(row: &Row) -> Result<Self, Failure> {
        Ok(Version { writer: row.try_get(0)?, content: row.try_get(1)? })
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct NeededColumn {
    pub name: String,
    pub version: Version,
    /// The values of the enums in its type, by their ids.
    pub labels: BTreeMap<u32, String>,
}

impl NeededColumn {
    /// Returns `true` for a value that its enum doesn't have. Arrays and composite values are not looked into.
    pub fn lacks_label(&self, value: &[u8]) -> bool {
        !matches!(value, [b'{' | b'(' | b'[', ..])
            && !self.labels.is_empty()
            && self.labels.values().all(|label| label.as_bytes() != value)
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Part {
    pub name: String,
    /// Each rewrite and each truncation gives it another file.
    pub file: u32,
    /// The transaction that has attached it.
    pub attached_by: Option<u32>,
}

impl Definition {
    /// Reads the traces of a table and of some of its columns. It waits for no lock.
    pub fn load(
        session: &mut Session,
        table: &str,
        columns: &[i16],
        publication: &str,
    ) -> Result<Self, Failure> {
        let table = quote_table(table);
        let mut definition = Definition::default();

        for row in session
            .client()?
            .query_typed(COLUMNS, &[(&table, Type::TEXT), (&columns, Type::INT2_ARRAY)])?
        {
            let labels = row
                .try_get::<_, Vec<u32>>(4)?
                .into_iter()
                .zip(row.try_get::<_, Vec<String>>(5)?)
                .collect();
            definition.columns.insert(
                row.try_get(2)?,
                NeededColumn { name: row.try_get(3)?, version: Version::of(&row)?, labels },
            );
        }
        for row in session
            .client()?
            .query_typed(&format!("{WITH_FAMILY}{PARTS}"), &[(&table, Type::TEXT)])?
        {
            definition.parts.insert(
                row.try_get(0)?,
                Part { name: row.try_get(1)?, file: row.try_get(2)?, attached_by: row.try_get(3)? },
            );
        }

        let names = [(&table as _, Type::TEXT), (&publication as _, Type::TEXT)];
        if let Some(row) = session.client()?.query_typed(PUBLICATION, &names)?.pop() {
            definition.publication = Version::of(&row)?;
            definition.logs_truncation = row.try_get(2)?;
            definition.dropped_columns = row.try_get(4)?;
            definition.route = row.try_get(5)?;
            definition.writer = row.try_get(6)?;
            definition.may_have_root = row.try_get(7)?;
            if row.try_get(3)? {
                definition
                    .route
                    .append(&mut session.client()?.query_typed_one(SCHEMAS, &names)?.try_get(0)?);
            }
        }
        Ok(definition)
    }
}
