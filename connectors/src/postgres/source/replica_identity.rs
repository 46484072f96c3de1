//! Keeps `REPLICA IDENTITY FULL` from harming the database's application.
//!
//! PostgreSQL refuses all updates and deletions of such a table while a publication leaves out one of its columns: by a list of
//! columns, or from version 18 on because the column is generated.

use super::definition::WITH_FAMILY;
use crate::postgres::connection::Session;
use crate::postgres::failure::Failure;
use crate::postgres::statements::{quote, quote_table};
use postgres::types::Type;

/// The first version that counts generated columns as a part of the identity, and that can publish the stored ones.
pub(super) const GENERATED_VERSION: i32 = 180_000;

/// The option with which a publication has the stored generated columns.
pub(super) const WITH_GENERATED: &str = "publish_generated_columns = stored";

/// Older versions lack these columns of the catalog, and JSON tolerates that.
const PUBLICATIONS: &str = "
    SELECT pubname::text, bool_or(to_jsonb(r) ->> 'prattrs' IS NOT NULL), bool_or(to_jsonb(p) ->> 'pubgencols' IS NOT DISTINCT FROM 'n')
    FROM pg_publication p CROSS JOIN pg_get_publication_tables(pubname)
    LEFT JOIN pg_publication_rel r ON prpubid = p.oid AND prrelid = relid
    WHERE (pubupdate OR pubdelete) AND relid IN (SELECT oid FROM family UNION SELECT pg_partition_ancestors(to_regclass($1))::oid)
    GROUP BY 1 ORDER BY 1";

/// Introduces advice that changes a publication of others.
pub(super) const UNLESS_SUBSCRIBED: &str =
    "if no subscriber generates these columns itself, as that one would stop,";

/// The generated columns of a table that count as a part of a full identity.
#[derive(Default)]
pub(super) struct Generated {
    pub has_stored: bool,
    /// The name of a virtual one. No publication can have those.
    pub virtual_column: Option<String>,
}

/// Returns the statement that lets a publication have the stored generated columns.
pub(super) fn publish_generated(publication: &str) -> String {
    format!("ALTER PUBLICATION {} SET ({WITH_GENERATED})", quote(publication))
}

/// Returns the statements that make `REPLICA IDENTITY FULL` safe for a table, or the reason why none can.
pub(super) fn prepare_full_identity(
    session: &mut Session,
    table: &str,
    generated: &Generated,
) -> Result<Result<Vec<String>, String>, Failure> {
    if let Some(column) = &generated.virtual_column {
        return Ok(Err(format!("no publication can have the virtual column '{column}'")));
    }

    let query = format!("{WITH_FAMILY}{PUBLICATIONS}");
    let mut statements = Vec::new();
    for row in session.client()?.query_typed(&query, &[(&quote_table(table), Type::TEXT)])? {
        let publication: &str = row.try_get(0)?;
        let lists_columns: bool = row.try_get(1)?;
        let omits_generated: bool = row.try_get(2)?;

        if lists_columns {
            return Ok(Err(format!("the publication '{publication}' lists its columns")));
        }
        if omits_generated && generated.has_stored {
            statements.push(publish_generated(publication));
        }
    }
    Ok(Ok(statements))
}
