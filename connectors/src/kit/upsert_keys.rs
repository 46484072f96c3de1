//! The rule that all sinks of changes share: a change's key is the columns of `upsert_on`.

/// Returns the reason for refusing a change whose key differs from these columns of its row.
pub(crate) fn key_disagrees(columns: &[String]) -> String {
    format!(
        "the key of a change differs from the columns ({}) of its row, so a deletion would remove another row; use a struct \
         with these fields as the key, name the columns in the key's order in .upsert_on(..), or add .with_old_rows()",
        columns.join(", ")
    )
}
