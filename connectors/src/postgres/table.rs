//! The columns of the table, as the database describes them.

use super::failure::Failure;
use super::statements::{quote_all, quote_table};
use super::transactions::Target;
use super::value::ColumnKind;
use crate::kit::advice::CHOOSE_COLUMNS;
use postgres::GenericClient;
use postgres::types::Type;
use tidegate_engine::error::Error;

/// A column that the sink writes.
#[derive(Clone, Debug)]
pub(super) struct Column {
    pub(super) name: String,
    /// The type without its length, because a cast to `varchar(3)` cuts off what is too long.
    pub(super) base_type: String,
    pub(super) full_type: String,
    pub(super) kind: ColumnKind,
    /// `true` if the column can't be `NULL`.
    pub(super) required: bool,
    /// `true` if it is `GENERATED ALWAYS AS IDENTITY`.
    pub(super) is_identity: bool,
}

impl Column {
    pub(super) fn new(name: &str, base_type: &str, full_type: &str, required: bool) -> Self {
        Column {
            name: name.to_owned(),
            base_type: base_type.to_owned(),
            full_type: full_type.to_owned(),
            kind: ColumnKind::of(base_type),
            required,
            is_identity: false,
        }
    }
}

/// Columns of a domain type are written as its base type.
pub(super) const DESCRIBE: &str = "SELECT attname::text, \
    format_type(CASE typtype WHEN 'd' THEN typbasetype ELSE pg_type.oid END, -1), format_type(atttypid, atttypmod), \
    attnotnull, atthasdef OR attidentity <> '', atttypid, attidentity = 'a' \
    FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type ON pg_type.oid = atttypid \
    WHERE attrelid = to_regclass($1)::oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

/// Returns the columns of the target, in its order. Fails if the table doesn't fit the records.
pub(super) fn describe(
    client: &mut impl GenericClient,
    target: &Target,
) -> Result<Vec<Column>, Failure> {
    let table = &target.table;
    let rows = client.query_typed(DESCRIBE, &[(&quote_table(table), Type::TEXT)])?;
    if rows.is_empty() {
        return Err(Failure::Final(Error::user(format_args!(
            "could not find table '{table}' in the database; create it with the columns {}",
            quote_all(&target.columns)
        ))));
    }

    let mut found = Vec::new();
    for row in &rows {
        let name: String = row.get(0);
        let base: String = row.get(1);
        let full: String = row.get(2);
        let not_null: bool = row.get(3);
        let has_default: bool = row.get(4);
        if not_null && !has_default && !target.columns.contains(&name) {
            return Err(Failure::Final(Error::user(format_args!(
                "could not fill column '{name}' of table '{table}': it can't be NULL, and the records have no such \
                 field; add the field, or give the column a default"
            ))));
        }

        // NULLs differ in a unique index, so a row without its key would never be replaced.
        let required = not_null || target.key.contains(&name);
        found
            .push(Column { is_identity: row.get(6), ..Column::new(&name, &base, &full, required) });
    }

    let find_column = |name: &String| {
        found.iter().find(|column| column.name == *name).cloned().ok_or_else(|| {
            let names: Vec<&str> = found.iter().map(|column| column.name.as_str()).collect();
            Failure::Final(Error::user(format_args!(
                "could not find column '{name}' of table '{table}', which has {}; add it with ALTER TABLE, or {CHOOSE_COLUMNS}",
                names.join(", ")
            )))
        })
    };
    target.columns.iter().map(find_column).collect()
}
