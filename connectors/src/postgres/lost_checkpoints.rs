//! Recognizes from the markers of commits that a job has lost checkpoints. Resuming would write rows twice.

use super::connection::Connection;
use super::epoch::Epoch;
use super::recovery::Attempt;
use super::statements::{HAS_CHECKPOINTED_MARKERS, HAS_LATER_MARKER, TABLE_SUFFIX, quote_table};
use super::transactions::has_markers;
use postgres::error::SqlState;
use postgres::types::{ToSql, Type};
use std::collections::BTreeMap;
use tidegate_engine::error::Result;

/// Appends the number of its table to the id of an attempt. A sink with the same name may write another table, or a new one of that name.
pub(super) fn add_table(connection: &mut Connection, attempt: &mut Attempt, table: &str) -> Result {
    let quoted = quote_table(table);
    let suffix: String = connection.run(format!("look for '{table}'"), move |session| {
        Ok(session.client()?.query_typed_one(TABLE_SUFFIX, &[(&quoted, Type::TEXT)])?.get(0))
    })?;
    attempt.id += &suffix;
    Ok(())
}

/// Returns `true` if a sink with one of these names has committed rows to a table with a checkpoint, and that still has rows.
///
/// The id of a job is lost with its folder, so only the names can tell.
pub(super) fn has_committed(
    connection: &mut Connection,
    sinks: Vec<String>,
    table: &str,
) -> Result<bool> {
    let quoted = quote_table(table);
    let query = format!("{HAS_CHECKPOINTED_MARKERS} AND EXISTS (SELECT FROM {quoted})");

    connection.run(format!("look for rows in '{table}'"), move |session| {
        if !has_markers(session)? {
            return Ok(false);
        }
        let parameters: [(&(dyn ToSql + Sync), Type); 2] =
            [(&quoted, Type::TEXT), (&sinks, Type::TEXT_ARRAY)];
        match session.client()?.query_typed_one(&query, &parameters) {
            // A user who may only insert can't be told.
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(false),
            found => Ok(found?.get(0)),
        }
    })
}

/// Returns `true` if a subtask has committed a later epoch than those that a checkpoint holds of it.
pub(super) fn has_later_commit(connection: &mut Connection, epochs: &[Epoch]) -> Result<bool> {
    // The epochs of a subtask are in order, so its last one stays.
    let ids = epochs.iter().map(Epoch::id);
    let last: BTreeMap<_, _> =
        ids.map(|(attempt, subtask, number)| ((attempt.to_owned(), subtask), number)).collect();

    connection.run("read table 'tidegate_commits'", move |session| {
        for ((attempt, subtask), number) in &last {
            let id: [(&(dyn ToSql + Sync), Type); 3] =
                [(attempt, Type::TEXT), (subtask, Type::INT8), (number, Type::INT8)];
            if session.client()?.query_typed_one(HAS_LATER_MARKER, &id)?.get(0) {
                return Ok(true);
            }
        }
        Ok(false)
    })
}
