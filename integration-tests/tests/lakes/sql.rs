//! SQL's tables of Iceberg, as another project reads them.

use crate::lake::Lake;
use integration_tests::kafka::{Topic, broker};
use integration_tests::processes::{Running, run_command, sql_program};
use integration_tests::until;
use serde_json::{Value, json};

const WITH: &str = "WITH ('connector' = 'iceberg', 'uri' = '${CATALOG}', 'catalog-database' = '@')";

/// Runs a script, and returns the rows of its table `t`, with their values as Python prints them.
fn rows_after(lake: &Lake, script: &str) -> Value {
    let ended = lake.sql(script);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    lake.python(
        "rows = catalog().load_table('@.t').scan().to_arrow().to_pylist()
         show(sorted([str(value) for value in row.values()] for row in rows))",
    )
}

#[test]
fn each_type_arrives_whole() {
    let Some(lake) = sql_program().and(Lake::new()) else { return };
    let columns = [
        ("TINYINT", "-128", "-128"),
        ("BIGINT", "9223372036854775807", "9223372036854775807"),
        ("BOOLEAN", "TRUE", "True"),
        ("FLOAT", "1.5", "1.5"),
        ("DECIMAL(20, 2)", "'12345678901234567.89'", "12345678901234567.89"),
        ("STRING", "'ü'", "ü"),
        ("BYTES", "'ab'", "b'ab'"),
        ("DATE", "'1969-12-31'", "1969-12-31"),
        ("TIME", "'10:20:30'", "10:20:30"),
        ("TIMESTAMP(0)", "'2026-01-02 03:04:05'", "2026-01-02 03:04:05+00:00"),
        ("TIMESTAMP(6)", "'2026-01-02 03:04:05.000006'", "2026-01-02 03:04:05.000006+00:00"),
        ("ARRAY<INT>", "ARRAY[1, 2]", "[1, 2]"),
        ("MAP<INT, STRING>", "MAP[1, 'a']", "[(1, 'a')]"),
        ("DOUBLE", "NULL", "None"),
    ];
    let declared: Vec<_> =
        (0..).zip(columns).map(|(number, (kind, ..))| format!("c{number} {kind}")).collect();
    let values = columns.map(|(kind, value, _)| format!("CAST({value} AS {kind})"));

    let script = format!(
        "CREATE TABLE t ({}) PARTITIONED BY (c7) {WITH}; INSERT INTO t SELECT {}",
        declared.join(", "),
        values.join(", ")
    );
    assert_eq!(rows_after(&lake, &script), json!([columns.map(|(.., read)| read)]));
    assert_eq!(lake.python("show(catalog().load_table('@.t').spec().fields[0].name)"), "c7");
}

#[test]
fn a_table_of_a_catalog_is_filled_once_through_a_kill() {
    let Some((program, lake)) = sql_program().zip(Lake::new()) else { return };
    let script = lake.expand(
        "SET pipeline.name = lake; SET state.checkpoints.dir = checkpoints; SET execution.checkpointing.interval = 100ms;
         CREATE TABLE g (n INT) WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence', 'fields.n.start' = '1', 'fields.n.end' = '9000');
         CREATE CATALOG c WITH ('type' = 'iceberg', 'catalog-type' = 'rest', 'uri' = '${CATALOG}');
         CREATE TABLE c.`@`.t WITH ('sink.rolling-policy.rollover-interval' = '1 s', 'commit.retry.num-retries' = '9') AS SELECT * FROM g",
    );

    let job = Running(lake.command(&program).args([&script, "--source-rate=50"]).spawn().unwrap());
    let has_rows =
        "show(catalog().table_exists('@.t') and len(catalog().load_table('@.t').snapshots()) > 0)";
    until("the first commit", || lake.python(has_rows) == true);
    drop(job);

    let ended =
        run_command(lake.command(&program).args([&script, "--restore=latest", "--parallelism=3"]));
    let found = lake.python(
        "table = catalog().load_table('@.t')
         show([sorted(table.scan().to_arrow()['n'].to_pylist()) == list(range(1, 9001)), table.properties['commit.retry.num-retries']])",
    );
    assert_eq!(found, json!([true, "9"]), "{ended:?}");
}

#[test]
fn a_primary_key_replaces_and_deletes_rows() {
    let Some((lake, broker)) = sql_program().and(Lake::new()).zip(broker()) else { return };
    let table =
        format!("CREATE TABLE t (n INT NOT NULL, shop STRING PRIMARY KEY NOT ENFORCED) {WITH};");
    rows_after(&lake, &format!("{table} INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')"));

    let topic = Topic::new(broker, "shops", 1);
    topic.append(0, Some("a"), Some(br#"{"n":7}"#), 1);
    topic.append(0, Some("b"), None, 2);
    topic.flush();
    let copy = format!(
        "{table} CREATE TABLE s (n INT, shop STRING PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'upsert-kafka',
            'topic' = '{}', 'properties.bootstrap.servers' = '{broker}', 'key.format' = 'raw', 'value.format' = 'json',
            'scan.bounded.mode' = 'latest-offset');
        INSERT INTO t SELECT * FROM s",
        topic.name
    );
    assert_eq!(rows_after(&lake, &copy), json!([["3", "c"], ["7", "a"]]));

    let other_key = format!(
        "CREATE TABLE t (n INT PRIMARY KEY, shop STRING) {WITH}; INSERT INTO t VALUES (3, 'd')"
    );
    let ended = lake.sql(&other_key);
    assert!(ended.stderr.contains("has the key (shop)"), "{ended:?}");
}

#[test]
fn a_row_that_does_not_fit_fails_the_job_or_becomes_a_dead_letter() {
    let Some(lake) = sql_program().and(Lake::new()) else { return };
    lake.python(
        "catalog().create_namespace('@')
         catalog().create_table('@.t', pa.schema([('m', pa.decimal128(4, 2))]))",
    );
    let script =
        format!("CREATE TABLE t (m DECIMAL(9, 1)) {WITH}; INSERT INTO t VALUES (100.5), (1.5)");
    let advice = "SET 'table.exec.on-error' = 'dead-letters'";

    let ended = lake.sql(&script);
    assert!(ended.stderr.contains(advice), "{ended:?}");
    assert_eq!(rows_after(&lake, &format!("{advice}; {script}")), json!([["1.50"]]));
    assert!(std::fs::read_to_string(lake.path("dead-letters.jsonl")).unwrap().contains("100.5"));
}

#[test]
fn options_choose_the_folder_and_the_history_of_a_table() {
    let Some(lake) = sql_program().and(Lake::new()) else { return };
    for (expires, snapshots) in [(false, 1), (false, 2), (true, 1)] {
        let options = format!(
            ", 'location' = 's3://lake/@/here', 'sink.expire-snapshots' = '{expires}', 'sink.owns-table' = 'true',
             'table-properties.history.expire.max-snapshot-age-ms' = '1')"
        );
        let ended = lake.sql(&format!(
            "CREATE TABLE t (n INT PRIMARY KEY) {}; INSERT INTO t VALUES (1)",
            WITH.replace(')', &options)
        ));

        let found =
            lake.python("show([metadata('@.t')['location'], len(metadata('@.t')['snapshots'])])");
        assert_eq!(found, json!([lake.expand("s3://lake/@/here"), snapshots]), "{ended:?}");
    }
}
