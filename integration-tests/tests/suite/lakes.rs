//! Tables of Iceberg with the proxy before their catalog, and Parquet in a bucket with the proxy before that.
//! Parquet holds any sample, so none is a bad record there.

use crate::new_rows;
use integration_tests::processes::{ONE_AUTHORITY, root, run_command};
use integration_tests::servers;
use std::process::Command;
use tidegate::prelude::*;
use tidegate::testing::connectors::*;

mod iceberg {
    super::sink_suite!(super::Lake<{ super::APPENDS }>);
    super::sink_suite!(super::Lake<{ super::APPENDS }>: long_rows);
}

mod upserts {
    super::sink_suite!(super::Lake<{ super::UPSERTS }>: kills, cuts, old_run);
}

mod bucket {
    super::sink_suite!(super::Lake<{ super::PARQUET }>: values, kills, cuts, old_run, outage, silence, long_rows, mistakes, other_target);
}

const APPENDS: u8 = 0;
const UPSERTS: u8 = 1;
const PARQUET: u8 = 2;

/// A file spans a few checkpoints.
const ROLL_INTERVAL: Duration = Duration::from_millis(100);

/// Shows the rows in `parts`. JSON has no `NaN`, so the weight is text beside its row.
const SHOW_ROWS: &str = "
millis = lambda part: part['sold_at'].cast(pa.timestamp('ms', 'UTC')).cast(pa.int64()).to_pylist()
rows = [pair for part in parts for pair in zip(part.drop_columns('sold_at').to_pylist(), millis(part))]
show([[repr(row['weight']), row | dict(weight=0, sold_at=at, photo=list(row['photo']))] for row, at in rows])";

struct Lake<const KIND: u8> {
    store: String,
    catalog: String,
}

fn variables(store: &str, secret: &str) -> Vec<(String, String)> {
    let own = [
        ("AWS_ENDPOINT", &*format!("http://{store}")),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "testing"),
        ("AWS_SECRET_ACCESS_KEY", secret),
        ("no_proxy", "127.0.0.1"),
    ];
    // Those of the developer could lead to a real account.
    let inherited = std::env::vars()
        .filter(|(name, _)| name.starts_with("AWS_"))
        .map(|(name, _)| (name, String::new()));
    inherited
        .chain(
            own.into_iter()
                .chain(ONE_AUTHORITY)
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        )
        .collect()
}

impl<const KIND: u8> Fixture for Lake<KIND> {
    fn start() -> Option<Self> {
        let port = servers::lake()?;
        Some(Lake {
            store: format!("127.0.0.1:{port}"),
            catalog: format!("127.0.0.1:{}", port + 1),
        })
    }

    fn address(&self) -> Option<String> {
        Some(if KIND == PARQUET { &self.store } else { &self.catalog }.clone())
    }

    fn create(&mut self, unique: &str) -> String {
        if KIND == PARQUET { format!("s3://lake/{unique}") } else { format!("{unique}.rows") }
    }

    fn variables(&self, target: &Target) -> Vec<(String, String)> {
        let secret = if target.mistake.is_some() { &target.password } else { "testing-secret" };
        variables(if KIND == PARQUET { &target.address } else { &self.store }, secret)
    }
}

impl<const KIND: u8> SinkFixture for Lake<KIND> {
    fn promise(&self) -> Promise {
        if KIND == UPSERTS { Promise::LastRow } else { Promise::ExactlyOnce }
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        let Target { address, table, password, outage_timeout, .. } = target;
        let iceberg = IcebergSink::rest(format!("http://{address}"), table)
            .token(password)
            .roll_every(ROLL_INTERVAL);
        let iceberg = iceberg.outage_timeout(*outage_timeout).on_error(target.on_error());

        match KIND {
            APPENDS => new_rows(changes).sink("table", iceberg),
            UPSERTS => changes.sink("table", iceberg.upsert_on(["id"]).changes()),
            _ => {
                let files = FileSink::parquet(table)
                    .roll_every(ROLL_INTERVAL)
                    .outage_timeout(*outage_timeout);
                new_rows(changes).sink("files", files.on_error(target.on_error()))
            }
        };
        Ok(())
    }

    fn read(&mut self, table: &str) -> Vec<Sample> {
        let parts = if KIND == PARQUET {
            format!("files('parquet={table}')")
        } else {
            format!("[catalog().load_table('{table}').scan().to_arrow()]")
        };
        let mut python = Command::new(root().join(".ci/lake"));
        python
            .arg("python")
            .arg(root().join("integration-tests/lake/readers.py"))
            .arg(format!("parts = {parts}{SHOW_ROWS}"));
        python
            .envs(variables(&self.store, "testing-secret"))
            .env("CATALOG", format!("http://{}", self.catalog));

        let ended = run_command(&mut python);
        let rows: Vec<(String, Sample)> = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        rows.into_iter()
            .map(|(weight, row)| Sample { weight: weight.parse().expect("it is a float"), ..row })
            .collect()
    }

    fn spoil(sample: &mut Sample) {
        // It has too many microseconds.
        sample.sold_at = Timestamp(i64::MAX / 2);
    }
}
