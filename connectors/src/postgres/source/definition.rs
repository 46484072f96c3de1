//! The traces in PostgreSQL's catalog of those changes to a table that its log doesn't show. Checkpoints store them.

use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::statements::quote_table;
use postgres::Row;
use postgres::types::Type;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Begins a query with `family`: the table named `$1`, and its partitions. Unlike `pg_partition_tree`, it waits for no lock.
pub(super) const WITH_FAMILY: &str = "
    WITH RECURSIVE family (oid, path, writers) AS (
        SELECT to_regclass($1)::oid, '{}'::oid[], '{}'::oid[]
        UNION SELECT c.oid, path || c.oid, writers || i.xmin::text::oid
        FROM family JOIN pg_inherits i ON inhparent = family.oid JOIN pg_class c ON c.oid = inhrelid AND relispartition)";

const COLUMNS: &str = "
    SELECT a.xmin::text::oid, hashtext(to_jsonb(a)::text), attnum, attname::text, of_type.*, attacl IS NOT NULL
    FROM pg_attribute a, LATERAL (
        WITH RECURSIVE types (oid) AS (
            SELECT a.atttypid
            UNION SELECT unnest(ARRAY[typbasetype, typelem] || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid)
                || ARRAY(SELECT rngsubtype FROM pg_range WHERE oid IN (rngtypid, rngmultitypid)))
            FROM types JOIN pg_type USING (oid))
        SELECT coalesce(array_agg(oid), '{}'), coalesce(array_agg(enumlabel::text), '{}'), hashtext(ARRAY(
            SELECT (t.oid, f.attnum) FROM types JOIN pg_type t USING (oid) LEFT JOIN pg_attribute f ON f.attrelid = typrelid AND NOT f.attisdropped
            WHERE typtype <> 'd' AND typcategory NOT IN ('S', 'A') ORDER BY 1)::text),
            (SELECT typcategory = 'E' FROM pg_type WHERE oid = a.atttypid)
        FROM pg_enum WHERE enumtypid IN (TABLE types)) of_type
    WHERE attrelid = to_regclass($1) AND attnum = ANY($2)";

const PARTS: &str = "
    SELECT oid, relname::text, relfilenode, reltablespace, path, writers FROM pg_class JOIN family USING (oid) WHERE relkind = 'r'";

const PUBLICATION: &str = "
    SELECT p.xmin::text::oid, hashtext(to_jsonb(p)::text), pubtruncate, to_regclass('pg_catalog.pg_publication_namespace') IS NOT NULL,
        (SELECT count(*) FROM pg_attribute WHERE attrelid = to_regclass($1) AND attisdropped),
        (SELECT xmin::text::oid FROM pg_class WHERE oid = to_regclass($1)),
        pubviaroot AND EXISTS (SELECT FROM pg_partitioned_table WHERE partrelid <> to_regclass($1))
    FROM pg_publication p WHERE pubname = $2";

/// Begins a query with `line`: the table and its ancestors, each with the transactions that have attached the tables below it.
const WITH_LINE: &str = "
    WITH RECURSIVE line (relid, writers) AS (
        SELECT to_regclass($1)::oid, '{}'::oid[]
        UNION SELECT inhparent, writers || i.xmin::text::oid
        FROM line JOIN pg_inherits i ON inhrelid = relid JOIN pg_class c ON c.oid = relid AND relispartition)";

const ROUTES: &str = "
    SELECT coalesce(r.oid, p.oid) || writers, pubviaroot AND writers <> '{}', relid
    FROM line JOIN pg_publication p ON pubname = $2 LEFT JOIN pg_publication_rel r ON prpubid = p.oid AND prrelid = relid
    WHERE puballtables OR r.oid IS NOT NULL";

/// `SET SCHEMA` writes the dependency again. Version 14 can't publish schemas.
const ROUTES_BY_SCHEMA: &str = "
    UNION SELECT ARRAY[n.oid, d.xmin::text::oid] || writers, pubviaroot AND writers <> '{}', relid
    FROM line JOIN pg_publication p ON pubname = $2 JOIN pg_publication_namespace n ON pnpubid = p.oid
    JOIN pg_class c ON c.oid = relid AND relnamespace = pnnspid
    JOIN pg_depend d ON classid = 'pg_class'::regclass AND objid = relid AND refclassid = 'pg_namespace'::regclass";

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
    /// The ways in which the publication has the table: the id of an entry, and the transactions that have put the table under it.
    pub routes: BTreeSet<Vec<u32>>,
    /// The ancestors under whose names the publication would send its changes.
    pub roots: BTreeSet<u32>,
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
    /// The hash of the types and fields that decide how its values are spelled.
    pub spelling: i32,
    /// Its values are those labels themselves, and not arrays, ranges or rows of them.
    pub is_enum: bool,
    /// Each `GRANT` or `REVOKE` for the table may then write its row again.
    pub has_grants: bool,
}

impl NeededColumn {
    fn of(row: &Row) -> Result<Self, Failure> {
        let ids: Vec<u32> = row.try_get(4)?;
        let labels: Vec<String> = row.try_get(5)?;
        Ok(NeededColumn {
            name: row.try_get(3)?,
            version: Version::of(row)?,
            labels: ids.into_iter().zip(labels).collect(),
            spelling: row.try_get(6)?,
            is_enum: row.try_get(7)?,
            has_grants: row.try_get(8)?,
        })
    }

    /// Returns `true` for a value that its enum doesn't have. Arrays, ranges and composite values are not looked into.
    pub fn lacks_label(&self, value: &[u8]) -> bool {
        self.is_enum && self.labels.values().all(|label| label.as_bytes() != value)
    }
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Part {
    pub name: String,
    /// Each rewrite and each truncation gives it another file.
    pub file: u32,
    pub tablespace: u32,
    /// The partitions from the table down to this one, each with the transaction that has attached it.
    pub path: Vec<(u32, u32)>,
}

impl Part {
    fn of(row: &Row) -> Result<Self, Failure> {
        let partitions: Vec<u32> = row.try_get(4)?;
        let writers: Vec<u32> = row.try_get(5)?;
        Ok(Part {
            name: row.try_get(1)?,
            file: row.try_get(2)?,
            tablespace: row.try_get(3)?,
            path: partitions.into_iter().zip(writers).collect(),
        })
    }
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
        let client = session.client()?;

        for row in
            client.query_typed(COLUMNS, &[(&table, Type::TEXT), (&columns, Type::INT2_ARRAY)])?
        {
            definition.columns.insert(row.try_get(2)?, NeededColumn::of(&row)?);
        }
        for row in client.query_typed(&format!("{WITH_FAMILY}{PARTS}"), &[(&table, Type::TEXT)])? {
            definition.parts.insert(row.try_get(0)?, Part::of(&row)?);
        }

        let names = [(&table as _, Type::TEXT), (&publication as _, Type::TEXT)];
        let Some(row) = client.query_typed(PUBLICATION, &names)?.pop() else {
            return Ok(definition);
        };
        definition.publication = Version::of(&row)?;
        definition.logs_truncation = row.try_get(2)?;
        definition.dropped_columns = row.try_get(4)?;
        definition.writer = row.try_get(5)?;
        definition.may_have_root = row.try_get(6)?;

        let by_schema = if row.try_get(3)? { ROUTES_BY_SCHEMA } else { "" };
        for row in client.query_typed(&format!("{WITH_LINE}{ROUTES}{by_schema}"), &names)? {
            definition.routes.insert(row.try_get(0)?);
            if row.try_get(1)? {
                definition.roots.insert(row.try_get(2)?);
            }
        }
        Ok(definition)
    }

    /// Returns `true` if the publication has had the table all the time since an earlier definition.
    pub fn has_stayed_published(&self, old: &Definition) -> bool {
        let has_old_route = self.routes == old.routes || !self.routes.is_disjoint(&old.routes);
        has_old_route && self.roots == old.roots
    }
}
