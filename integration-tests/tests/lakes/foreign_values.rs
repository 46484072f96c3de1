//! A value that another tool has written is right, or refused with its file and its column. And other tools read ours.

use crate::lake::Lake;
use integration_tests::processes::{root, sql_program};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tidegate::prelude::*;
use tidegate::stream::Record;
use tidegate::testing;

/// Returns a lake with the files that some Python writes. `write` takes a path, the columns, and the footer's keys.
fn lake_with(code: &str) -> Option<Lake> {
    let lake = sql_program().and(Lake::new())?;
    lake.python(&format!(
        "from datetime import date, datetime; from decimal import Decimal
         def write(path, columns, keys=None, **more): os.makedirs(os.path.dirname(path), exist_ok=True); \
         pq.write_table(pa.table(columns, metadata=keys), path + '.parquet', **more)
         {code}"
    ));
    Some(lake)
}

fn table(name: &str, columns: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = 'filesystem', 'format' = 'parquet', 'path' = '{name}');"
    )
}

/// Returns the sorted rows of a query.
#[track_caller]
fn rows(lake: &Lake, script: &str) -> Vec<String> {
    let ended = lake.sql(script);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let mut rows: Vec<_> = ended.stdout.lines().skip(1).map(|row| row.replace('"', "")).collect();
    rows.sort();
    rows
}

#[track_caller]
fn assert_refused(lake: &Lake, script: &str, words: &[&str]) {
    let ended = lake.sql(script);
    assert!(
        ended.code == Some(1) && words.iter().all(|word| ended.stderr.contains(word)),
        "{ended:#?}"
    );
}

fn records<T: Record>(lake: &Lake, folder: &str) -> Vec<T> {
    testing::run(1, |env| env.source("in", FileSource::parquet::<T>(lake.path(folder))))
        .expect("they fit")
        .values()
}

#[test]
fn the_types_of_sql_hold_all_files_or_the_value_is_refused() {
    let Some(lake) = lake_with(
        "coarse = dict(d=[Decimal('1.5')], t=[date(2024, 1, 2)], f=pa.array([0.5], pa.float32()), n=[None])
         fine = dict(d=[Decimal('0.04')], t=[datetime(2024, 1, 2, 10)], f=[0.123456789012], n=['x'])
         write('two/a', coarse); write('two/b', fine)
         for nth in range(200): write(f'many/{nth:03}', fine if nth == 1 else coarse)",
    ) else { return };

    assert_eq!(
        rows(&lake, "SELECT * FROM 'two/*.parquet'"),
        ["0.04,2024-01-02 10:00:00,0.123456789012,x", "1.50,2024-01-02 00:00:00,0.5,"]
    );
    for (column, declared) in
        [("'d'", "d DECIMAL(9, 1)"), ("'t'", "t DATE"), ("'f'", "f DECIMAL(9, 2)")]
    {
        assert_refused(
            &lake,
            &(table("two", declared) + "SELECT * FROM two"),
            &["two/b.parquet", column, "would lose digits"],
        );
    }

    for column in ["d", "t", "f", "n"] {
        let query = format!("SELECT {column} FROM 'many/*.parquet'");
        assert_refused(
            &lake,
            &query,
            &["many/001.parquet", &format!("'{column}'"), "CREATE TABLE"],
        );
    }
    assert_eq!(
        rows(&lake, &(table("many", "d DECIMAL(9, 2)") + "SELECT min(d) FROM many")),
        ["0.04"]
    );
}

#[test]
fn a_column_with_another_meaning_in_one_file_is_refused() {
    let Some(lake) = lake_with(
        "usual = dict(i=[1], b=[True], f=[0.5], s=[dict(a=1)])
         other = dict(i=[datetime(2024, 1, 2)], b=[7], f=[Decimal('12345678901234567890.12')], s=[dict(A=2)])
         for nth in range(200): write(f'many/{nth:03}', other if nth == 1 else usual)",
    ) else { return };

    for column in ["i", "b", "f"] {
        assert_refused(
            &lake,
            &format!("SELECT {column} FROM 'many/*.parquet'"),
            &["many/001.parquet", &format!("'{column}'")],
        );
    }
    assert_eq!(rows(&lake, "SELECT t.s.a FROM 'many/00[01].parquet' AS t"), ["1", "2"]);
}

#[test]
fn only_a_tuple_is_read_by_position() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Swapped {
        #[serde(rename = "1")]
        one: u8,
        #[serde(rename = "0")]
        zero: u8,
        shop: Option<u8>,
    }
    let Some(lake) = lake_with("write('in/shop=7/a', {'0': [10], '1': [99]})") else { return };

    assert_eq!(records::<Swapped>(&lake, "in"), [Swapped { one: 99, zero: 10, shop: Some(7) }]);
    assert_eq!(records::<(u8, u8)>(&lake, "in"), [(10, 99)]);
    assert_eq!(rows(&lake, "SELECT sum(`0`), count(*) FROM 'in/*/*.parquet'"), ["10,1"]);
}

#[test]
fn nested_and_old_times_keep_their_dates() {
    let Some(lake) = lake_with(
        "times = pa.array([[('a', datetime(2024, 1, 2, 3))]], pa.map_(pa.string(), pa.timestamp('us')))
         write('nested/a', dict(m=times, l=[[datetime(9999, 12, 31)]]), use_deprecated_int96_timestamps=True)
         days = [-719164, -171503, -141427]
         old = dict(d=pa.array(days, pa.date32()), t=pa.array([day * 86400000 for day in days], pa.timestamp('ms', 'UTC')))
         for zone in ['UTC', 'CET']: write(zone + '/a', old, {'org.apache.spark.legacyDateTime': '', 'org.apache.spark.timeZone': zone})",
    ) else { return };
    let dates = ["0001-01-01", "1500-06-01", "1582-10-15"];

    assert_eq!(
        rows(&lake, "SELECT m, l[1] FROM 'nested/a.parquet'"),
        ["{a:2024-01-02T03:00:00Z},9999-12-31 00:00:00"]
    );
    assert_eq!(rows(&lake, "SELECT d FROM 'CET/a.parquet'"), dates);
    assert_eq!(
        rows(&lake, "SELECT t FROM 'UTC/a.parquet'"),
        dates.map(|date| format!("{date} 00:00:00"))
    );
    assert_refused(&lake, "SELECT t FROM 'CET/a.parquet'", &["CET/a.parquet", "'t'", "CORRECTED"]);
}

#[test]
fn folders_give_times_and_names_as_others_write_them() {
    #[derive(Serialize, Deserialize)]
    struct Row {
        k: Timestamp,
    }
    let Some(lake) = lake_with(
        "for value in ['2024-01-31 10%3A00%3A00', '20240131']: write(f't/k={value}/ship%20mode=x/a', dict(id=[1]))
         write('hours/k=2024013110/a', dict(id=[1]))",
    ) else { return };

    let times: Vec<_> = records::<Row>(&lake, "t").iter().map(|row| row.k.0).collect();
    assert_eq!(times, [1_706_695_200_000, 1_706_659_200_000]);
    assert_eq!(
        rows(&lake, &(table("t", "k TIMESTAMP") + "SELECT k FROM t")),
        ["2024-01-31 00:00:00", "2024-01-31 10:00:00"]
    );
    assert_eq!(rows(&lake, "SELECT `ship mode` FROM 't/**/*.parquet'"), ["x", "x"]);
    assert_refused(
        &lake,
        &(table("hours", "k TIMESTAMP") + "SELECT k FROM hours"),
        &["a.parquet", "'k'", "several times"],
    );
}

#[test]
fn uuids_and_enums_are_text_unless_bytes_are_wanted() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Colour {
        Red,
    }
    let uuid = "0191f3a2-7c4e-7b1a-9d2e-5f6a7b8c9d0e";
    let Some(lake) = lake_with(&format!(
        r#"import duckdb
        duckdb.sql("""COPY (SELECT '{uuid}'::UUID AS "0", 'Red' AS "1", 18446744073709551615::UBIGINT AS "2") TO 'a.parquet'""")
        # Only Java's writers mark a column as ENUM. In the footer, that is the converted type 4 instead of 0.
        before, after = open('a.parquet', 'rb').read().split(b'\x011\x25\x00')
        with open('a.parquet', 'wb') as file: file.write(before + b'\x011\x25\x08' + after)"#
    )) else {
        return;
    };

    assert_eq!(
        records::<(String, Colour, u64)>(&lake, "a.parquet"),
        [(uuid.to_owned(), Colour::Red, u64::MAX)]
    );
    let (bytes, symbol, _): ([u8; 16], Vec<u8>, u64) = records(&lake, "a.parquet").remove(0);
    assert_eq!((bytes[1], &symbol[..]), (0x91, &b"Red"[..]));
    assert_eq!(
        rows(&lake, &format!("SELECT `1`, `2` FROM 'a.parquet' WHERE `0` = '{uuid}'")),
        ["Red,18446744073709551615"]
    );
}

#[test]
fn sql_writes_instants_as_such() {
    let Some(lake) = sql_program().and(Lake::new()) else { return };
    let columns = "a TIMESTAMP(3), b TIMESTAMP_LTZ(3), c ARRAY<TIMESTAMP WITH LOCAL TIME ZONE>";
    rows(
        &lake,
        &(table("t", columns)
            + "INSERT INTO t SELECT x, x, ARRAY[x] FROM (SELECT TIMESTAMP '2024-01-02 10:00:00' AS x)"),
    );

    let [local, instant] = ["2024-01-02 10:00:00", "2024-01-02 10:00:00+00:00"];
    assert_eq!(
        lake.python("show(pq.read_table('t').to_pylist())"),
        json!([{ "a": local, "b": instant, "c": [instant] }])
    );
}

#[test]
fn pyarrow_reads_partitions_whose_column_is_left_out() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        shop: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
    }
    let Some(lake) = Lake::new() else { return };
    let order =
        |nth: u64| Order { shop: ["", "a", "q=1"][nth as usize].to_owned(), tags: Vec::new() };
    let write = |left_out: &[&str]| {
        let sink = FileSink::parquet(lake.path("out"))
            .partition_by(|order: &Order| format!("shop={}", order.shop));
        let env = StreamEnv::with_parallelism(1);
        env.source("in", Generator::new(3, order))
            .sink("out", sink.without_columns(left_out.to_vec()));
        env.execute("orders").map(drop).map_err(|error| error.to_string())
    };

    assert!(write(&["store"]).unwrap_err().contains("the records have only shop, tags"));
    assert!(write(&["shop", "tags"]).unwrap_err().contains("needs a column"));
    write(&["shop"]).unwrap();
    assert_eq!(records::<Order>(&lake, "out"), [0, 1, 2].map(order));

    // `pandas.read_parquet` calls this function.
    let found = lake.python("show(pq.read_table('out').to_pydict())");
    assert_eq!(found, json!({ "shop": [null, "a", "q=1"], "tags": [[], [], []] }));
}

#[test]
fn random_tables_go_both_ways() {
    let (Some(program), Some(lake)) = (sql_program(), Lake::new()) else { return };
    let mut command = lake.command(root().join(".ci/lake"));
    command.args(["python", "-B"]).arg(root().join("integration-tests/lake/chaos_formats.py"));

    let output = command.arg(program.with_file_name("")).args(["50", "0"]).status();
    assert!(output.unwrap().success());
}

#[test]
fn an_infinity_in_a_map_has_the_text_of_the_manual() {
    let Some(lake) = lake_with(
        r#"import duckdb
        duckdb.sql("COPY (SELECT MAP {'a': 'inf'::DOUBLE} AS m) TO 'a.parquet'")"#,
    ) else {
        return;
    };

    assert!(lake.sql("SELECT * FROM 'a.parquet'").stdout.contains(r#"""inf"""#));
}
