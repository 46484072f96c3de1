//! Each type of column arrives with the same value from the snapshot and from the log.

use integration_tests::processes::root;
use integration_tests::shop::Shop;
use serde_json::{Value, json};
use std::collections::HashSet;

/// A table for the job `types`, with one row.
pub const TYPES: &str = r#"
    CREATE TABLE types (line int, shop text, cents numeric(8, 2), price numeric(8, 2), amount numeric, day date, time time,
        local timestamp, at timestamptz, raw bytea, tags text[], document jsonb, note text, PRIMARY KEY (shop, line));
    ALTER TABLE types REPLICA IDENTITY FULL, ALTER note SET STORAGE EXTERNAL;
    INSERT INTO types VALUES (1, 'a', 12.3, 12.3, -0.125, '2026-03-01', '12:30', '2026-03-01 12:30:00.123456',
        '1970-01-01 01:00:01+01', '\x00ff', '{"a b",NULL}', '{"a":1}', repeat('x', 3000))"#;

/// Returns the output for that row, and for a change of its line to 2, which leaves the long note unchanged.
pub fn typed_changes() -> [Value; 3] {
    let row = json!({
        "cents": 1230, "price": "12.30", "amount": -0.125, "day": "2026-03-01", "time": "12:30:00",
        "local": "2026-03-01T12:30:00.123456", "at": 1000, "raw": [0, 255], "tags": ["a b", null],
        "document": r#"{"a": 1}"#, "note": "x".repeat(3000),
    });
    [json!([["a", 1], row]), json!([["a", 1], null]), json!([["a", 2], row])]
}

pub fn parse_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| line.parse().expect(line)).collect()
}

/// Returns what a job prints for the snapshot, and for some statements after it.
fn follow(shop: &Shop, arguments: &str, statements: &str) -> Vec<Value> {
    let mut job = shop.start(arguments);
    shop.catch_up(&mut job);
    shop.sql(statements);
    shop.catch_up(&mut job);
    parse_lines(&shop.read("stdout"))
}

#[test]
fn columns_become_the_fields_of_a_struct() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(TYPES);

    assert_eq!(follow(&shop, "types --table=types", "UPDATE types SET line = 2"), typed_changes());
}

#[test]
fn a_snapshot_has_each_row_once_whatever_orders_its_key() {
    let Some(shop) = Shop::new(0) else { return };
    let name = "(ARRAY['User', 'user'])[1 + n % 2] || n";
    let keys = [
        ("names", format!("({name})::extensions.citext AS a, 0 AS b"), "a"),
        ("paths", "('top.' || n)::extensions.ltree AS a, 0 AS b".to_owned(), "a"),
        ("spots", "ROW(n % 3, n)::spot AS a, 0 AS b".to_owned(), "a"),
        ("codes", "n::text::char(8) AS a, n::bit(16) AS b".to_owned(), "a, b"),
        (
            "mixed",
            format!(
                "(enum_range(NULL::side))[1 + n / 9000]::known AS a, ({name})::extensions.citext AS b"
            ),
            "a, b",
        ),
    ];
    shop.sql(
        "CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions; CREATE EXTENSION ltree SCHEMA extensions;
         CREATE TYPE spot AS (x int, y int); CREATE TYPE side AS ENUM ('port', 'bow'); CREATE DOMAIN known AS side",
    );
    assert_each_row_is_read_once(&shop, &keys, "postgres");
}

#[test]
fn a_snapshot_has_each_row_once_without_the_operators_of_its_index() {
    let Some(shop) = Shop::on_version_18(0) else { return };
    let ranges = "int4range(1, 2 + n % 5) AS a, int4range(n, n + 1) AS b";
    let names =
        "((ARRAY['User', 'user'])[1 + n % 2] || n)::extensions.citext::name_of_user AS a, 0 AS b";
    shop.sql(
        "CREATE SCHEMA extensions; CREATE EXTENSION citext SCHEMA extensions; CREATE DOMAIN name_of_user AS extensions.citext;
         CREATE USER reader REPLICATION; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
         CREATE PUBLICATION shop FOR ALL TABLES WITH (publish_via_partition_root)",
    );

    let keys = [
        ("stays", ranges.to_owned(), "a, b WITHOUT OVERLAPS"),
        ("names", names.to_owned(), "a, b"),
    ];
    assert_each_row_is_read_once(&shop, &keys, "reader");
}

/// Creates tables of several chunks, each from its name, its columns and its key, and reads them as a user.
fn assert_each_row_is_read_once(shop: &Shop, tables: &[(&str, String, &str)], user: &str) {
    let mut job = format!("any --url={}", shop.url.replace("postgres@", &format!("{user}@")));
    for (table, columns, key) in tables {
        shop.sql(&format!(
            "CREATE TABLE {table} AS SELECT {columns} FROM generate_series(1, 15000) n;
             ALTER TABLE {table} ADD PRIMARY KEY ({key}), REPLICA IDENTITY FULL"
        ));
        job += &format!(" --table={table}");
    }

    shop.catch_up(&mut shop.start(&job));
    let printed = shop.read("stdout");
    for (table, ..) in tables {
        let rows: Vec<_> = printed.lines().filter(|line| line.contains(table)).collect();
        let distinct: HashSet<_> = rows.iter().collect();
        assert_eq!((rows.len(), distinct.len()), (15_000, 15_000), "{table}");
    }
}

#[test]
fn each_type_arrives_as_the_manual_says() {
    let Some(shop) = Shop::new(0) else { return };
    let manual = std::fs::read_to_string(root().join("docs/connectors/changes.md")).unwrap();
    let table = manual
        .lines()
        .skip_while(|line| !line.starts_with("| column |"))
        .skip(2)
        .take_while(|line| !line.is_empty());
    let cases =
        Vec::from_iter(table.map(|line| Vec::from_iter(line.split('`').skip(1).step_by(2))));
    assert!(cases.len() > 20);

    let columns = cases
        .iter()
        .enumerate()
        .map(|(nth, case)| format!("c{nth} {} DEFAULT '{}'", case[0], case[1]));
    shop.sql(&format!("CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN positive AS int;
         CREATE TABLE cases (id serial PRIMARY KEY, {}); ALTER TABLE cases REPLICA IDENTITY FULL; INSERT INTO cases DEFAULT VALUES", Vec::from_iter(columns).join(", ")));
    for setting in [
        "DateStyle = German",
        "TimeZone = 'Asia/Tokyo'",
        "bytea_output = escape",
        "extra_float_digits = -10",
    ] {
        shop.set(setting);
    }

    let changes = follow(&shop, "any --table=cases", "INSERT INTO cases DEFAULT VALUES");
    assert_eq!(changes.len(), 2);
    for (nth, case) in cases.iter().enumerate() {
        let expected: Value = case[2].parse().unwrap();
        assert_eq!(
            [0, 1].map(|change| &changes[change][2][format!("c{nth}")]),
            [&expected; 2],
            "{case:?}"
        );
    }
}

#[test]
fn partitions_are_one_table_and_names_and_keys_stay_text() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(r#"CREATE TABLE "it's" ("a""b" text, n int, PRIMARY KEY ("a""b", n)) PARTITION BY RANGE (n);
           CREATE TABLE low PARTITION OF "it's" FOR VALUES FROM (0) TO (100); CREATE TABLE high PARTITION OF "it's" DEFAULT;
           INSERT INTO "it's" SELECT '\''); --', generate_series(1, 10001)"#);

    let changes = follow(&shop, "any --table=it's", r#"UPDATE "it's" SET n = 0 WHERE n = 500"#);
    let seen = changes.iter().map(|change| (change[1]["n"].as_u64().unwrap(), change[2].is_null()));
    assert!(seen.eq((1..=10_001).map(|n| (n, false)).chain([(500, true), (0, false)])));
}

#[test]
fn times_keep_their_meaning_and_no_key_is_rounded() {
    let Some(shop) = Shop::new(0) else { return };
    shop.sql(
        r#"CREATE TABLE times (at timestamptz PRIMARY KEY, span interval, hour timetz, documents jsonb[]); ALTER TABLE times REPLICA IDENTITY FULL;
           CREATE TABLE times_copy (LIKE times INCLUDING ALL); ALTER TABLE times_copy ALTER hour TYPE time;
           INSERT INTO times VALUES ('2026-03-01Z', '-1 day -1.5 seconds', '02:00+05', ARRAY['0.12345678901234567890123', '"7"']::jsonb[])"#,
    );
    let mut job = shop.start("times --table=times");
    shop.until_true(&mut job, "count(*) = 1 FROM times_copy");
    assert_eq!(
        shop.sql("SELECT c.hour FROM times JOIN times_copy c USING (at, span, documents)"),
        "21:00:00"
    );

    shop.sql("UPDATE times SET at = at + '100 microseconds'");
    shop.assert_fails(job, &["'at'", "two rows could become one", "jiff::Timestamp"]);
}
