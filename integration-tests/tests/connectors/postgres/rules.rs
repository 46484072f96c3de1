//! Rows that violate a rule of their table: the job fails before a checkpoint holds them, so a corrected program resumes.

use super::{Number, Schema};
use std::path::Path;
use std::sync::Arc;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::{Checkpointing, Restore};
use tidegate::connectors::{Generator, PostgresSink, Values};
use tidegate::engine::checkpoint::{CheckpointSettings, RestartStrategy};
use tidegate::prelude::*;

const COUNT: u64 = 4_000;
/// The number of the row that the table rejects.
const BAD: u64 = 2_000;

fn number(n: u64) -> Number {
    Number { n, text: format!("number {n}") }
}

/// A job that resumes from its newest checkpoint and never restarts by itself.
fn job(checkpoints: &Path, parallelism: u32) -> StreamEnv {
    let mut env = StreamEnv::with_parallelism(parallelism);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(20)));
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(checkpoints)));
    checkpointing.restore = Restore::Latest;
    checkpointing.restart = RestartStrategy::None;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    env
}

/// Writes all numbers, except the bad one if the program is `corrected`.
fn write(sink: PostgresSink<Number>, checkpoints: &Path, corrected: bool) -> Result<()> {
    let env = job(checkpoints, 2);
    env.source("numbers", Generator::new(COUNT, number))
        .filter(move |number| !corrected || number.n != BAD)
        .sink("table", sink);
    env.execute("rules").map(drop)
}

/// Each rule with the table that has it. `$` stands for the schema.
const RULES: [(&str, &str); 9] = [
    ("items_n_check", "CREATE TABLE $.items (n bigint CHECK (n <> 2000), text text)"),
    (
        "items_pkey",
        "CREATE TABLE $.items (n bigint PRIMARY KEY, text text); INSERT INTO $.items VALUES (2000, 'there')",
    ),
    (
        "items_n_fkey",
        "CREATE TABLE $.known AS SELECT n FROM generate_series(0, 4000) n WHERE n <> 2000; \
         ALTER TABLE $.known ADD PRIMARY KEY (n); \
         CREATE TABLE $.items (n bigint REFERENCES $.known DEFERRABLE INITIALLY DEFERRED, text text)",
    ),
    (
        "conflicting key value violates exclusion constraint",
        "CREATE TABLE $.items (n bigint, text text, EXCLUDE USING gist (int8range(n, n, '[]') WITH &&)); \
         INSERT INTO $.items VALUES (2000, 'there')",
    ),
    (
        "7 is better (row n = 2000, text = number 2000)",
        "CREATE FUNCTION $.refuse() RETURNS trigger LANGUAGE plpgsql AS \
         $$BEGIN IF NEW.n = 2000 THEN RAISE '7 is better'; END IF; RETURN NEW; END$$; \
         CREATE TABLE $.items (n bigint, text text); \
         CREATE TRIGGER refuse BEFORE INSERT ON $.items FOR EACH ROW EXECUTE FUNCTION $.refuse()",
    ),
    (
        "division by zero (row n = 2000, text = number 2000)",
        "CREATE TABLE $.items (n bigint, text text, inverse bigint GENERATED ALWAYS AS (1 / (n - 2000)) STORED)",
    ),
    (
        "value for domain",
        "CREATE DOMAIN $.other AS text CHECK (value <> 'number 2000'); CREATE TABLE $.items (n bigint, text $.other)",
    ),
    (
        "no partition of relation",
        "CREATE TABLE $.items (n bigint, text text) PARTITION BY RANGE (n); \
         CREATE TABLE $.low PARTITION OF $.items FOR VALUES FROM (0) TO (2000); \
         CREATE TABLE $.high PARTITION OF $.items FOR VALUES FROM (2001) TO (4000)",
    ),
    (
        "row-level security policy",
        "CREATE TABLE $.items (n bigint, text text); ALTER TABLE $.items ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY others ON $.items USING (true) WITH CHECK (n <> 2000); CREATE ROLE $ LOGIN; \
         GRANT USAGE ON SCHEMA $ TO $; GRANT ALL ON $.items TO $; GRANT ALL ON tidegate_commits TO $",
    ),
];

#[test]
fn a_corrected_program_resumes_after_a_row_that_violates_a_rule() {
    let Some(schema) = Schema::new("rules") else {
        return;
    };
    for (rule, sql) in RULES {
        schema.execute(&sql.replace("$$", "€").replace('$', &schema.name).replace('€', "$$"));
        let table = format!("{}.items", schema.name);
        let has_role = sql.contains("CREATE ROLE");
        let url = match has_role {
            // A superuser ignores policies.
            true => schema.url.replacen("postgres@", &format!("{}@", schema.name), 1),
            false => schema.url.clone(),
        };
        let sink = || PostgresSink::table(&table).url(&url);
        let folder = tempfile::tempdir().expect("a folder");
        let error = write(sink(), folder.path(), false).expect_err(rule).to_string();
        for words in [rule, "2000", &table] {
            assert!(error.contains(words), "{words}: {error}");
        }
        write(sink(), folder.path(), true).expect(rule);
        let rows = format!(
            "SELECT count(DISTINCT n) || ' of ' || count(*) FROM {table} WHERE text LIKE 'number %'"
        );
        assert_eq!(schema.text(&rows), "3999 of 3999", "{rule}");
        println!("{error}");
        schema.execute(&format!("DROP TABLE {table}; DROP TABLE IF EXISTS {}.known", schema.name));
        if has_role {
            schema.execute(&format!("DROP OWNED BY {0}; DROP ROLE {0}", schema.name));
        }
    }
}

#[test]
fn a_row_that_only_its_commit_rejects_needs_another_table_or_an_upsert() {
    let Some(schema) = Schema::new("late") else {
        return;
    };
    for is_fixed_by_upsert in [true, false] {
        let name = format!("numbers_{is_fixed_by_upsert}");
        let table = schema.table(&name, "n bigint PRIMARY KEY, text text");
        let folder = tempfile::tempdir().expect("a folder");
        let run = |key: &[&str]| {
            let sink = schema.sink(&table).upsert_on(key.iter().copied());
            let mut env = job(folder.path(), 2);
            // All rows are in one checkpoint.
            env.settings_mut().checkpoints =
                Some(CheckpointSettings::every(Duration::from_secs(60)));
            // Both subtasks write the same key, and neither sees the other's row before the commit.
            env.source("numbers", Values::new([number(7), number(7)])).sink("table", sink);
            env.execute("late").map(drop)
        };
        for _ in 0..2 {
            let error = run(&[]).expect_err("one is too many").to_string();
            for words in ["Key (n)=(7) already exists", &table, "a checkpoint holds this row"] {
                assert!(error.contains(words), "{words}: {error}");
            }
        }
        if is_fixed_by_upsert {
            run(&["n"]).expect("the second row replaces the first one");
        } else {
            schema.execute(&format!("DELETE FROM {table}"));
            run(&[]).expect("there is room now");
        }
        let rows = schema.text(&format!("SELECT string_agg(text, ',') FROM {table}"));
        assert_eq!(rows, "number 7");
    }
}

#[test]
fn rows_may_refer_to_those_of_another_sink() {
    let Some(schema) = Schema::new("references") else {
        return;
    };
    let orders = schema.table("orders", "n bigint PRIMARY KEY, text text");
    let rules = "text text CHECK (text <> 'number 2000')";
    let lines = schema.table("lines", &format!("n bigint REFERENCES {orders}, {rules}"));
    let folder = tempfile::tempdir().expect("a folder");
    let run = |corrected: bool, timeout| {
        let mut env = job(folder.path(), 2);
        if corrected {
            let checkpointing = env.run_settings_mut().checkpointing.as_mut();
            checkpointing.expect("it was set").restart =
                RestartStrategy::FixedDelay { attempts: 1_000, delay: Duration::from_millis(1) };
        }
        let sink = |table: &str| schema.sink(table).outage_timeout(timeout);
        let numbers = Generator::new(COUNT, number).per_second(4_000.0);
        let numbers = env.source("numbers", numbers);
        let numbers = numbers.filter(move |number| !corrected || number.n != BAD);
        let (first, second) = numbers.fork();
        // Recoveries commit in this order.
        first.sink("lines", sink(&lines));
        second.sink("orders", sink(&orders));
        env.execute("references").map(drop)
    };
    // The orders are missing in each trial, but another rule applies nevertheless.
    let error = run(false, Duration::from_secs(60)).expect_err("it is rejected");
    assert!(error.to_string().contains("lines_text_check"), "{error}");
    // Sinks without patience leave much to recoveries.
    run(true, Duration::ZERO).expect("comes to a good end");
    for table in [orders, lines] {
        let rows = format!("SELECT count(DISTINCT n) || ' of ' || count(*) FROM {table}");
        assert_eq!(schema.text(&rows), "3999 of 3999", "{table}");
    }
}
