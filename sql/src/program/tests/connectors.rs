//! The tables of a program's own connectors.

use crate::{Connector, OptionKind, Sql, TableOption, TableRow};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tidegate::connectors::format::fields::read_json;
use tidegate::connectors::kit::{Connect, Found, Lookup};
use tidegate::connectors::{AsyncSource, AsyncSourceContext};
use tidegate::prelude::*;
use tidegate::testing::TempDir;

/// Has a row for each key `k`, whose `v` is a multiple of that.
struct Multiples(i64);

impl Connect for Multiples {
    const SYSTEM: &'static str = "arithmetic";
    type Connection = ();

    fn address(&self) -> String {
        String::new()
    }

    fn connect(&self) -> Result {
        Ok(())
    }
}

impl Lookup for Multiples {
    type Key = TableRow;
    type Row = TableRow;

    fn find(&self, _: &mut (), keys: &[TableRow]) -> Result<Vec<Found<TableRow>>> {
        let rows =
            keys.iter().map(|key| json!({ "v": json!(key)["k"].as_i64().unwrap() * self.0 }));
        Ok(rows
            .enumerate()
            .map(|(index, row)| Found::Row(index, serde_json::from_value(row).unwrap()))
            .collect())
    }
}

/// Runs a script, and returns the key and the row of each change that it writes to 'multiples'.
fn run(script: &str) -> Result<Value> {
    let journal = Connector::new("journal")
        .option(TableOption::new("folder", OptionKind::Text, "The folder with the entries."))
        .option(TableOption::new("roll", OptionKind::Time, "").default_value("1 h"))
        .option(TableOption::new("size", OptionKind::Size, "").default_value("1 MB"))
        .option(TableOption::new("deep", OptionKind::Flag, "").default_value("true"))
        .source(|table| {
            Ok(FileSource::json_lines(table.text("folder")?)
                .recursive(table.flag("deep")?)
                .on_error(table.on_error()))
        })
        .sink(|table| {
            Ok(FileSink::json_lines(table.text("folder")?)
                .roll_every(table.time("roll")?)
                .roll_bytes(table.size("size")?))
        });

    let changes = Collect::new();
    let sink = changes.clone();
    let multiples = Connector::new("multiples")
        .option(TableOption::new("factor", OptionKind::Number, "").default_value("10"))
        .option(TableOption::new("pin", OptionKind::Secret, ""))
        .lookup(|table| Ok(Multiples(table.number("factor")?)))
        .upsert_sink(move |table| {
            assert_eq!(
                json!([table.name(), table.columns(), table.key()]),
                json!(["o", ["k", "v"], ["k"]])
            );
            Ok(sink.clone())
        });

    let env = StreamEnv::with_parallelism(1);
    Sql::new(&env).connector(journal).connector(multiples).execute(script)?;
    let job = env.start("own")?;
    assert!(!job.job().views().scripts[0].contains("tulip"));
    job.wait()?;
    Ok(changes.values().iter().map(|change| json!([change.key, change.after])).collect())
}

fn multiples(name: &str, more: &str) -> String {
    format!(
        "CREATE TABLE {name} (k INT PRIMARY KEY, v INT) WITH ('connector' = 'multiples', 'pin' = 'tulip'{more});"
    )
}

#[test]
fn own_tables_are_appended_to_read_looked_up_and_upserted() {
    let folder = TempDir::new().unwrap();
    let journal = format!(
        "CREATE TABLE j (n INT) WITH ('connector' = 'journal', 'folder' = '{}');",
        folder.path().display()
    );
    run(&format!("{journal} INSERT INTO j VALUES (7), (NULL)")).unwrap();

    let tables = journal + &multiples("m", ", 'lookup.cache' = 'PARTIAL'") + &multiples("o", "");
    let changes = run(&format!(
        "{tables} INSERT INTO o SELECT k, v FROM j JOIN m FOR SYSTEM_TIME AS OF PROCTIME() ON k = n"
    ));

    assert_eq!(changes, Ok(json!([[{ "k": 7 }, { "k": 7, "v": 70 }]])));
}

#[test]
fn options_and_abilities_are_checked() {
    let keyless =
        |connector| format!("CREATE TABLE t (k INT, v INT) WITH ('connector' = '{connector}');");
    let refusals = [
        (multiples("t", ", 'facter' = '2'"), "'factor'"),
        (multiples("t", ", 'factor' = 'two'"), "expected a whole number"),
        (multiples("t", ""), "can only be read by its key"),
        (keyless("multiples"), "needs a key"),
        (
            keyless("journal"),
            "lacks the option 'folder'; add it after WITH: The folder with the entries.",
        ),
    ];

    for (table, words) in refusals {
        let error = run(&format!("{table} {} INSERT INTO o SELECT * FROM t", multiples("o", "")))
            .unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
}

/// Runs a query over the row `(1, 'a')`, which the future of a source reads with `read`. Returns what its sink learns and gets.
fn run_async<F: Future<Output = Result<TableRow, String>> + 'static>(
    read: fn(&'static [u8]) -> F,
    query: &str,
) -> Result<Value> {
    let changes = Collect::new();
    let has_changes = Arc::new(AtomicBool::new(false));
    let (sink, learned) = (changes.clone(), has_changes.clone());
    let future = Connector::new("future")
        .source(move |_| {
            Ok(AsyncSource::new(move |mut context: AsyncSourceContext<TableRow>| async move {
                context.collect(read(br#"{"id": 1, "v": "a"}"#).await?).await;
                Ok::<(), String>(())
            }))
        })
        .upsert_sink(move |table| {
            learned.store(table.has_changes(), SeqCst);
            Ok(sink.clone())
        });

    let env = StreamEnv::with_parallelism(1);
    Sql::new(&env).connector(future).execute(&format!(
        "CREATE TABLE i (id BIGINT, v STRING) WITH ('connector' = 'future');
         CREATE TABLE o (id BIGINT, v STRING PRIMARY KEY) WITH ('connector' = 'future'); INSERT INTO o {query}"
    ))?;
    env.execute("future")?;
    Ok(json!([has_changes.load(SeqCst), changes.values().pop().map(|change| change.after)]))
}

#[test]
fn the_future_of_a_source_knows_the_columns_and_a_thread_of_its_own_does_not() {
    let row = json!({ "id": 1, "v": "a" });
    let in_future = |json| async move { read_json(json) };
    assert_eq!(run_async(in_future, "SELECT * FROM i"), Ok(json!([false, row])));
    assert_eq!(
        run_async(in_future, "SELECT count(*), v FROM i GROUP BY v"),
        Ok(json!([true, row]))
    );

    let in_pool =
        |json| async move { tokio::task::spawn_blocking(move || read_json(json)).await.unwrap() };
    assert_eq!(run_async(in_pool, "SELECT * FROM i"), Ok(json!([false, row])));

    let in_thread =
        |json| async move { std::thread::spawn(move || read_json(json)).join().unwrap() };
    let error = run_async(in_thread, "SELECT * FROM i").unwrap_err();
    assert!(error.message().contains("doesn't know the columns"), "{error}");
}
