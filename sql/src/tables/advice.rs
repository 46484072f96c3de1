//! The advice of connectors in the words of SQL.

use tidegate_connectors::kit::advice::*;

const IN_SQL: &[(Advice, &str)] = &[
    (OUTAGE_TIMEOUT, "'outage-timeout'"),
    (SET_ON_ERROR, "SET 'table.exec.on-error' = 'dead-letters'"),
    (SET_DEAD_LETTERS, "SET 'table.exec.on-error' = 'dead-letters'"),
    (ALLOW_REEMIT, "'sink.allow-reemit' = 'true'"),
    (ALLOW_NULL, "a row must be an object"),
    (RENAME_SINK, "rename the table in the script"),
    (RENAME_FIELD, "spell its name in CREATE TABLE as it is there"),
    // Files and formats
    (WRITE_BESIDE, "empty this one"),
    (REPLACE_OUTPUT, "empty this one"),
    (
        SKIP_FILE,
        "name it in 'source.skip-files' to go on without it (for FROM 'path', create a table named `path`)",
    ),
    (TRUST_FILE, "name it in 'source.trust-files'"),
    (FOLLOW, "'source.monitor-interval'"),
    (ENCODING, "'encoding'"),
    (WESTERN_ENCODING, "'encoding' = 'windows-1252' in CREATE TABLE"),
    (MAX_RECORD_BYTES, "the 'max-record-size' of files"),
    (NO_HEADER, "'csv.header' = 'false'"),
    (SKIP_LINES, "'csv.skip-lines'"),
    (NO_QUOTING, "'csv.disable-quote-character' = 'true'"),
    (BACKSLASH_ESCAPES, "'csv.escape-in-quotes' = '\\'"),
    (DELIMITER, "'csv.field-delimiter' = {}"),
    (DECIMAL_POINT, "'csv.decimal-comma' = 'false' in CREATE TABLE"),
    (DECIMAL_COMMA, "'csv.decimal-comma' = 'true'"),
    (THOUSANDS, "'csv.thousands-separator' = {}"),
    (DECIMAL_COMMA_AND_THOUSANDS, "'csv.decimal-comma' = 'true', 'csv.thousands-separator' = {}"),
    (CSV_COLUMNS, "CREATE TABLE"),
    (ONE_MESSAGE_PACK, "a message must have one row"),
    (REGISTRY_LOGIN, "the format's 'basic-auth.user-info' or 'bearer-auth.token'"),
    (REGISTRY_TIMEOUT, "the format's 'outage-timeout'"),
    (REGISTER, "the format's 'schema'"),
    // Iceberg
    (CATALOG_LOGIN, "'credential', 'token' or the keys for 'rest.signing-name'"),
    (CATALOG_TLS, "'ssl.ca.location' and 'ssl.certificate.location'"),
    (WAREHOUSE, "'warehouse'"),
    (PARTITION_BY, "PARTITIONED BY"),
    (LOCATION, "'location'"),
    // Kafka
    (BROKERS, "'properties.bootstrap.servers'"),
    (NAMED_GROUP, "'scan.startup.mode' = 'group-offsets' needs 'properties.group.id'"),
    (GROUP_ID, "'properties.group.id'"),
    (BOUNDED, "'scan.bounded.mode' = 'latest-offset'"),
    (EXACTLY_ONCE, "'sink.delivery-guarantee' = 'exactly-once' and 'sink.transactional-id-prefix'"),
    (ID_PREFIX, "'sink.transactional-id-prefix' = 'my-job'"),
    (AT_LEAST_ONCE, "'sink.delivery-guarantee' = 'at-least-once'"),
    (NO_GUARANTEE, "'sink.delivery-guarantee' = 'none'"),
    (TRANSACTION_TIMEOUT, "'properties.transaction.timeout.ms'"),
    (MAX_UNACKNOWLEDGED, "'sink.max-unacknowledged'"),
    (MAX_EPOCH_BYTES, "'sink.max-transaction-size'"),
    (SPILL_DIR, "'sink.spill-dir'"),
    (CHOOSE_TIMESTAMP, "correct the METADATA column, or declare it as VIRTUAL"),
    // PostgreSQL
    (SET_DATABASE_URL, "write 'url' = 'jdbc:postgresql://host:5432/database'"),
    (DATABASE_LOGIN, "'url', 'username' and 'password'"),
    (UPSERT_ON, "a PRIMARY KEY"),
    (CHOOSE_COLUMNS, "remove it from CREATE TABLE"),
    (COMPLETE_KEY, "filter the rows whose PRIMARY KEY has a NULL"),
    (SLOT, "'slot.name'"),
    (PUBLICATION, "'publication.name'"),
    (RESTART_SNAPSHOT, "'scan.restart-snapshot' = 'true'"),
    (READ_AGAIN, "'scan.read-again'"),
    (READ_ALL_AGAIN, "'scan.read-again'"),
    (KEEP_PARTITIONS, "'scan.keep-dropped-partitions' = 'true'"),
    (OWNS_TABLE, "'sink.owns-table' = 'true'"),
    (
        KEEP_ROWS,
        "write to a table of PostgreSQL or Iceberg, or of Redis with a 'target.key_prefix', without 'table.exec.state.ttl'",
    ),
];

/// Words advice for a job that a script defines alone.
pub fn in_sql(advice: Advice, character: Option<char>) -> String {
    let Some((_, words)) = IN_SQL.iter().find(|(known, _)| *known == advice) else {
        return advice.in_rust(character);
    };

    let literal = match character.unwrap_or_default() {
        '\'' => "''''".to_owned(),
        '\t' => r"'\t'".to_owned(),
        other => format!("'{other}'"),
    };
    words.replace("{}", &literal)
}

/// Words advice for a program that has connectors in Rust and tables in SQL.
pub fn in_rust_and_sql(advice: Advice, character: Option<char>) -> String {
    format!("{} [in SQL: {}]", advice.in_rust(character), in_sql(advice, character))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::is_listed;
    use crate::tables::format::Kind;
    use crate::tables::{CONNECTORS, files};

    #[test]
    fn sql_has_words_and_options_for_all_advice() {
        assert!(IN_SQL.iter().map(|(advice, _)| advice).eq(ALL));

        let declared = CONNECTORS.iter().flat_map(|listed| listed.options());
        let mut known: Vec<_> = declared.map(|option| option.name).collect();
        known.extend(Kind::RegistryAvro.options());
        known.extend(files::CSV_OPTIONS);
        known.extend(["table.exec.on-error", "table.exec.state.ttl"]);

        let option = regex::Regex::new("'([a-z.-]+)'( = '[^']*')?").unwrap();
        for found in IN_SQL.iter().flat_map(|(_, words)| option.captures_iter(words)) {
            let is_of_csv = found[1]
                .strip_prefix("csv.")
                .is_some_and(|name| Kind::Csv.options().contains(&name));
            assert!(is_of_csv || is_listed(&found[1], &known), "{}", &found[1]);
        }
    }
}
