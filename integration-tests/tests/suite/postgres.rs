//! Tables of the shared PostgreSQL, which trusts its users. The sink has no policy for bad records.

mod keys;

use crate::{assert_fails, new_rows};
use integration_tests::{servers, until};
use postgres::{Client, NoTls};
use serde::Deserialize;
use tidegate::connectors::PostgresLookup;
use tidegate::prelude::*;
use tidegate::testing;
use tidegate::testing::connectors::*;

mod sink {
    super::sink_suite!(super::Tables: values, kills, cuts, old_run, outage, silence, long_rows, mistakes, other_target);
}

mod upserts {
    super::sink_suite!(super::Tables<true>: kills, cuts, old_run);
}

mod source {
    super::source_suite!(super::Tables<true>);
}

mod lookup {
    super::lookup_suite!(super::Tables<true>);
}

const COLUMNS: &str = "amount bigint, weight float8, price numeric(38, 2), sold_at timestamptz, note text, photo bytea";

/// Without a key, a second insert shows.
struct Tables<const HAS_KEY: bool = false> {
    url: String,
    client: Client,
    names: Vec<String>,
}

fn url_of(target: &Target) -> String {
    let user = if target.mistake == Some(Mistake::Password) { "nobody" } else { "postgres" };
    let mode = if target.mistake == Some(Mistake::Certificate) { "verify-full" } else { "disable" };
    format!("postgres://{user}:{}@{}/postgres?sslmode={mode}", target.password, target.address)
}

impl<const HAS_KEY: bool> Tables<HAS_KEY> {
    fn execute(&mut self, statements: &str) {
        self.client.batch_execute(statements).expect("they are right");
    }

    fn drop_slot(&mut self, name: &str) {
        let drop = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1";
        let end_reader = "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = $1";
        until("the slot is free", || {
            [end_reader, drop]
                .iter()
                .all(|statement| self.client.execute(*statement, &[&name]).is_ok())
        });
    }
}

impl<const HAS_KEY: bool> Drop for Tables<HAS_KEY> {
    fn drop(&mut self) {
        for name in std::mem::take(&mut self.names) {
            self.drop_slot(&name);
            // The proxy may still hold a connection in the middle of its transaction.
            self.execute(&format!(
                "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE relation = '{name}'::regclass;
                 DROP PUBLICATION IF EXISTS {name}; DROP TABLE {name}"
            ));
        }
    }
}

impl<const HAS_KEY: bool> Fixture for Tables<HAS_KEY> {
    fn start() -> Option<Self> {
        let url = servers::postgres()?;
        let client = Client::connect(&url, NoTls).expect("the server answers");
        Some(Tables { url, client, names: Vec::new() })
    }

    fn address(&self) -> Option<String> {
        self.url.rsplit(['@', '/']).nth(1).map(str::to_owned)
    }

    fn create(&mut self, name: &str) -> String {
        let key = if HAS_KEY { "PRIMARY KEY" } else { "" };
        self.execute(&format!("CREATE TABLE {name} (id bigint {key}, {COLUMNS}); ALTER TABLE {name} REPLICA IDENTITY FULL"));
        self.names.push(name.to_owned());
        name.to_owned()
    }

    fn mistakes(&self) -> &[Mistake] {
        &[Mistake::Password, Mistake::Certificate, Mistake::Table]
    }
}

impl<const HAS_KEY: bool> SinkFixture for Tables<HAS_KEY> {
    fn promise(&self) -> Promise {
        if HAS_KEY { Promise::LastRow } else { Promise::ExactlyOnce }
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        // The transaction of a frozen run keeps its locks for half of this time.
        let timeout = target.outage_timeout.min(Duration::from_secs(60));
        let sink = PostgresSink::table(&target.table).url(url_of(target)).outage_timeout(timeout);
        if HAS_KEY {
            changes.sink("table", sink.upsert_on(["id"]).changes());
        } else {
            new_rows(changes).sink("table", sink);
        }
        Ok(())
    }

    fn read(&mut self, table: &str) -> Vec<Sample> {
        let query = format!(
            "SELECT *, price::text AS digits, (extract(epoch FROM sold_at) * 1000)::bigint AS millis FROM {table}"
        );
        let rows =
            self.client.query(&query, &[]).expect("it exists").into_iter().map(|row| Sample {
                id: row.get("id"),
                amount: row.get("amount"),
                weight: row.get("weight"),
                price: row.get("digits"),
                sold_at: Timestamp(row.get("millis")),
                note: row.get("note"),
                photo: row.get("photo"),
            });
        rows.collect()
    }
}

impl SourceFixture for Tables<true> {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        let source = PostgresSource::<i64, Sample>::table(&target.table)
            .url(url_of(target))
            .slot(&target.table);
        let source = source.outage_timeout(target.outage_timeout).on_error(target.on_error());

        // A row that is inserted during the snapshot may come in the log, too. So this only shows that none is lost or
        // wrong; `tests/changes/` counts them.
        let changes = env.source("table", source).with_old_rows();
        Ok(new_rows(changes.filter(|change| change.before.is_none()).boxed()))
    }

    fn fill(&mut self, table: &str, samples: &[Sample]) {
        let insert = format!(
            "INSERT INTO {table} VALUES ($1, $2, $3, $4::text::numeric, 'epoch'::timestamptz + ($5::bigint || ' ms')::interval, $6, $7)"
        );
        let mut transaction = self.client.transaction().expect("the server answers");
        let insert = transaction.prepare(&insert).expect("it is right");
        for Sample { id, amount, weight, price, sold_at, note, photo } in samples {
            transaction
                .execute(&insert, &[id, amount, weight, price, &sold_at.0, note, photo])
                .expect("it fits");
        }
        transaction.commit().expect("the server answers");
    }

    fn fill_bad(&mut self, table: &str, id: i64) {
        self.execute(&format!("INSERT INTO {table} VALUES ({id})"));
    }

    fn expire(&mut self, table: &str) {
        self.drop_slot(table);
    }
}

impl LookupFixture for Tables<true> {
    fn look_up(target: &Target, ids: DataStream<i64>) -> DataStream<(i64, Option<Sample>)> {
        let table = PostgresLookup::table(&target.table).url(url_of(target)).by(["id"]);
        ids.lookup_with(target.lookup_settings(), table, |id| *id).boxed()
    }

    fn fill(&mut self, table: &str, samples: &[Sample]) {
        SourceFixture::fill(self, table, samples);
    }

    fn fill_bad(&mut self, table: &str, id: i64) {
        SourceFixture::fill_bad(self, table, id);
    }
}

#[test]
fn a_key_of_several_columns_finds_all_its_rows_and_no_rounded_one() {
    #[derive(Clone, Deserialize)]
    struct Id {
        id: i64,
    }

    let Some(mut tables) = Tables::<true>::start() else { return };
    let name = tables.create(&format!("keys{}", std::process::id()));
    tables.execute(&format!(r"INSERT INTO {name} (id, price, note) VALUES (1, 1.5, 'o''\'), (2, 1.5, 'o''\'), (3, 2, 'x')"));
    let keys = [("1.5", r"o'\"), ("1.501", r"o'\"), ("free", "x"), ("2", "x\0"), ("2", "x")];
    let find_by = |columns: &[&str]| {
        let table =
            PostgresLookup::<_, Id>::table(&name).url(&tables.url).by(columns.iter().copied());
        testing::run(1, |env| {
            env.source("keys", Values::new(keys))
                .lookup(table, |key| *key)
                .map(|(_, row)| row.map(|row| row.id))
        })
    };

    assert_eq!(
        find_by(&["price", "note"]).unwrap().sorted(),
        [None, None, None, Some(1), Some(2), Some(3)]
    );
    assert_fails(find_by(&[]), "add .by([..])");
    assert_fails(find_by(&["cost", "note"]), "it has no column 'cost'");
    assert_fails(find_by(&["id", "price", "note"]), "the key doesn't fit (id, price, note)");
    assert_fails(find_by(&["price"]), "the key doesn't fit (price)");
}
