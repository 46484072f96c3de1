//! The SQL of the sink. Names are quoted, and values are parameters: one array of texts for each column, so that a
//! statement takes any number of rows.

use super::rules::Rules;
use super::table::Column;
use super::transactions::Target;

/// Finds the markers in the search path.
pub(super) const FIND_MARKERS: &str = "SELECT to_regclass('tidegate_commits') IS NOT NULL";

/// One row per attempt and subtask is enough, because a subtask commits its transactions in order.
pub(super) const CREATE_MARKERS: &str = "CREATE TABLE IF NOT EXISTS tidegate_commits (\
    attempt text, subtask bigint, transaction bigint NOT NULL, sink text NOT NULL, \
    committed_at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (attempt, subtask))";

/// Changes no row if the transaction was committed before. Waits for another session that is committing it.
pub(super) const MARK: &str = "INSERT INTO tidegate_commits AS marker (attempt, subtask, transaction, sink) \
    VALUES ($1, $2, $3, $4) ON CONFLICT (attempt, subtask) DO UPDATE \
    SET transaction = EXCLUDED.transaction, committed_at = now() WHERE marker.transaction < EXCLUDED.transaction";

/// Ends the sessions that have locked a marker of an attempt, and whose client has fallen silent.
pub(super) const END_ABANDONED_COMMITS: &str = "SELECT pg_terminate_backend(session.pid) \
    FROM tidegate_commits marker JOIN pg_catalog.pg_stat_activity session ON session.backend_xid = marker.xmax \
    WHERE marker.attempt = $1 AND session.usename = session_user \
    AND session.wait_event = 'ClientRead' AND session.state_change < now() - interval '2 seconds'";

/// Deletes the markers of earlier attempts. None of their processes keeps trying to commit for a whole day.
pub(super) const DELETE_MARKERS: &str = "DELETE FROM tidegate_commits \
    WHERE sink = $1 AND attempt <> $2 AND committed_at < now() - interval '1 day'";

/// Tells if a foreign key connects a table with one of several others.
pub(super) const REFERS: &str = "SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_constraint \
    WHERE contype = 'f' AND CASE to_regclass($1)::oid WHEN conrelid THEN confrelid WHEN confrelid THEN conrelid END \
    IN (SELECT to_regclass(name)::oid FROM unnest($2) AS others(name)))";

/// Changes bring the values of identity columns with them.
const OVERRIDING: &str = " OVERRIDING SYSTEM VALUE";

/// Tells if a sink with this name has committed before, in any job.
pub(super) const HAS_MARKERS: &str = "SELECT EXISTS (SELECT FROM tidegate_commits WHERE split_part(sink, ' of ', 1) = split_part($1, ' of ', 1))";

/// Returns the end of the ids of attempts that write a table.
pub(super) const TABLE_SUFFIX: &str = "SELECT coalesce('-' || to_regclass($1)::oid, '')";

/// Tells if one of several sinks has committed to a table, in a job that took checkpoints.
pub(super) const HAS_CHECKPOINTED_MARKERS: &str = "SELECT EXISTS (SELECT FROM tidegate_commits, unnest($2) AS names(name) \
    WHERE attempt LIKE '%-' || to_regclass($1)::oid AND starts_with(sink, name || ' of '))";

/// Tells if a subtask of an attempt has committed a later transaction than this one.
pub(super) const HAS_LATER_MARKER: &str = "SELECT EXISTS (SELECT FROM tidegate_commits WHERE attempt = $1 AND subtask = $2 AND transaction > $3)";

/// Quotes a name.
pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Quotes a value, for statements that can't have parameters. This form means the same with all settings.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''"))
}

/// Quotes the name of a table and of its schema, if it has one.
pub(super) fn quote_table(name: &str) -> String {
    match name.split_once('.') {
        Some((schema, table)) => format!("{}.{}", quote(schema), quote(table)),
        None => quote(name),
    }
}

/// Quotes names and separates them by commas.
pub(super) fn quote_all(names: &[String]) -> String {
    join(names.iter().map(|name| quote(name)))
}

fn join(texts: impl Iterator<Item = String>) -> String {
    texts.collect::<Vec<_>>().join(", ")
}

/// Inserts rows. With a key, the last row of each key replaces the one in the table.
pub(super) fn insert(target: &Target, columns: &[Column], rules: Option<Rules>) -> String {
    let into = insert_into(target);
    let values = join(columns.iter().enumerate().map(value));
    if target.key.is_empty() {
        return format!("{into} SELECT {values} FROM {}", rows(columns, ""));
    }

    let order = if rules.is_some_and(|rules| rules.keeps_order) { "ORDER BY number " } else { "" };
    format!(
        "{into}{} SELECT {values} FROM {} {order}{}",
        if rules.is_some() { OVERRIDING } else { "" },
        last_rows(target, columns),
        on_conflict(target, columns)
    )
}

/// Adds the keys of rows to another table.
pub(super) fn note_keys(target: &Target, columns: &[Column], table: &str) -> String {
    format!(
        "INSERT INTO {table} ({}) SELECT {} FROM {}",
        key_names(target),
        key_values(target, columns),
        rows(columns, "")
    )
}

/// Finds the rows whose upsert has left an old value in an identity column; `None` if only the key has such columns.
pub(super) fn stale_identities(target: &Target, columns: &[Column]) -> Option<String> {
    let identities = columns
        .iter()
        .enumerate()
        .filter(|(_, column)| column.is_identity && !target.key.contains(&column.name));
    let (old, new): (Vec<_>, Vec<_>) = identities
        .map(|(position, column)| (quote(&column.name), value((position, column))))
        .unzip();

    let keys = key_values(target, columns);
    (!old.is_empty()).then(|| {
        format!(
            "SELECT FROM {} WHERE EXISTS (SELECT FROM {} WHERE ({}) = ({keys}) AND ({}) <> ({}))",
            last_rows(target, columns),
            quote_table(&target.table),
            key_names(target),
            old.join(", "),
            new.join(", ")
        )
    })
}

/// Returns the names of the key in the order of the columns.
fn key_names(target: &Target) -> String {
    join(target.columns.iter().filter(|name| target.key.contains(name)).map(|name| quote(name)))
}

/// Applies the last change of each key. One more parameter is `true` for the rows that are deletions.
pub(super) fn delete_and_upsert(target: &Target, columns: &[Column]) -> [String; 2] {
    let keys = key_values(target, columns);
    let last = last_rows(target, columns);
    let is_deleted = format!("(${}::bool[])[number]", columns.len() + 1);

    let names = key_names(target);
    let values = join(columns.iter().enumerate().map(value));
    [
        format!(
            "DELETE FROM {} WHERE ({names}) IN (SELECT {keys} FROM {last} WHERE {is_deleted})",
            quote_table(&target.table)
        ),
        format!(
            "{}{OVERRIDING} SELECT {values} FROM {last} WHERE NOT {is_deleted} {}",
            insert_into(target),
            on_conflict(target, columns)
        ),
    ]
}

/// Selects the last row of each key, because one statement can't change a row twice. The order of keys keeps subtasks from waiting
/// for each other in a cycle.
fn last_rows(target: &Target, columns: &[Column]) -> String {
    let keys = key_values(target, columns);
    let numbered = rows(columns, " WITH ORDINALITY");
    format!("(SELECT DISTINCT ON ({keys}) * FROM {numbered} ORDER BY {keys}, number DESC) AS last")
}

fn insert_into(target: &Target) -> String {
    format!("INSERT INTO {} ({})", quote_table(&target.table), quote_all(&target.columns))
}

/// The full type rounds as the column does. Otherwise two keys could become one in the table.
fn key_values(target: &Target, columns: &[Column]) -> String {
    let key_columns =
        columns.iter().enumerate().filter(|(_, column)| target.key.contains(&column.name));
    join(key_columns.map(|(i, column)| format!("v{i}::{}", column.full_type)))
}

fn on_conflict(target: &Target, columns: &[Column]) -> String {
    // No statement can update a column that is always an identity.
    let updatable = columns.iter().filter(|column| !column.is_identity).map(|column| &column.name);
    let other_columns = updatable.filter(|name| !target.key.contains(name));
    let updated = join(other_columns.map(|name| format!("{0} = EXCLUDED.{0}", quote(name))));
    let action =
        if updated.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {updated}") };
    format!("ON CONFLICT ({}) DO {action}", quote_all(&target.key))
}

/// Tells if a column takes a text, or fails as it would. A cast cuts off what is too long, so the lengths must be equal.
pub(super) fn takes(column: &Column) -> String {
    let base = &column.base_type;
    let full = &column.full_type;
    let has_length = ["character varying", "bpchar", "\"bit\"", "bit varying"].contains(&&**base);
    let compared = if has_length {
        format!("rtrim(value::{base}::text) = rtrim(value::{full}::text)")
    } else {
        format!("value::{full} IS NOT NULL")
    };
    format!("SELECT {compared} FROM (VALUES ($1::text)) AS r(value)")
}

fn value((i, column): (usize, &Column)) -> String {
    format!("v{i}::{}", column.base_type)
}

fn rows(columns: &[Column], with: &str) -> String {
    let arrays = join((1..=columns.len()).map(|i| format!("${i}::text[]")));
    let mut names = join((0..columns.len()).map(|i| format!("v{i}")));
    if !with.is_empty() {
        names += ", number";
    }
    format!("unnest({arrays}){with} AS r({names})")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(columns: &[(&str, &str)], key: &[&str]) -> (Target, Vec<Column>) {
        let target = Target {
            table: "shop.to\"tals".into(),
            columns: columns.iter().map(|(name, _)| (*name).into()).collect(),
            key: key.iter().map(|name| (*name).into()).collect(),
        };
        let column =
            |(name, type_name): &(&str, &str)| Column::new(name, type_name, type_name, false);
        (target, columns.iter().map(column).collect())
    }

    #[test]
    fn names_are_quoted_and_values_are_parameters() {
        let (target, columns) = target(&[("id", "bigint"), ("a\"; --", "text")], &[]);
        assert_eq!(
            insert(&target, &columns, None),
            "INSERT INTO \"shop\".\"to\"\"tals\" (\"id\", \"a\"\"; --\") \
             SELECT v0::bigint, v1::text FROM unnest($1::text[], $2::text[]) AS r(v0, v1)"
        );
    }

    #[test]
    fn an_upsert_keeps_the_last_row_of_a_key() {
        let (all, columns) = target(&[("id", "bigint"), ("n", "text")], &["id"]);
        assert_eq!(
            insert(&all, &columns, None),
            "INSERT INTO \"shop\".\"to\"\"tals\" (\"id\", \"n\") \
             SELECT v0::bigint, v1::text FROM (SELECT DISTINCT ON (v0::bigint) * \
             FROM unnest($1::text[], $2::text[]) WITH ORDINALITY AS r(v0, v1, number) \
             ORDER BY v0::bigint, number DESC) AS last ON CONFLICT (\"id\") DO UPDATE SET \"n\" = EXCLUDED.\"n\""
        );
        let (keys, columns) = target(&[("id", "bigint")], &["id"]);
        assert!(insert(&keys, &columns, None).ends_with("ON CONFLICT (\"id\") DO NOTHING"));
    }
}
