//! The example of `docs/connectors/custom.md`.

use std::fs;
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;
use tidegate::connectors::format::fields::write_json;
use tidegate::connectors::kit::{Batch, Connect, Outcome, Row, Store, StoreSink};
use tidegate::prelude::*;
use tidegate::testing::TempDir;
use tidegate::testing::connectors::*;

/// Keeps one file for each key.
struct Shelf(PathBuf);

impl Connect for Shelf {
    const SYSTEM: &'static str = "the shelf";
    type Connection = ();

    fn address(&self) -> String {
        self.0.display().to_string()
    }

    fn connect(&self) -> Result {
        let missing = |error| Error::user(format!("could not open {}: {error}", self.address()));
        fs::read_dir(&self.0).map(drop).map_err(missing)
    }
}

impl<T: serde::Serialize> Store<Change<i64, T>> for Shelf {
    fn encode(&self, change: &Change<i64, T>, row: &mut Row) -> Result<(), String> {
        row.is_deletion = change.after.is_none();
        write_json(&change.key, &mut row.key)?;
        write_json(&change.after, &mut row.value)
    }

    fn write(&self, _: &mut (), batch: &Batch) -> Result<Vec<Outcome>> {
        let outcomes = batch.rows().iter().map(|row| {
            let file = self.0.join(&*String::from_utf8_lossy(&row.key));
            let done =
                if row.is_deletion { fs::remove_file(file) } else { fs::write(file, &row.value) };
            match done {
                Ok(()) => Outcome::Written,
                Err(error) if row.is_deletion && error.kind() == NotFound => Outcome::Written,
                Err(error) => Outcome::Again(error.to_string()),
            }
        });
        Ok(outcomes.collect())
    }
}

sink_suite!(Shelves: values, kills, bad_record, mistakes, other_target);

struct Shelves(TempDir);

impl Fixture for Shelves {
    fn start() -> Option<Self> {
        Some(Shelves(TempDir::new().expect("there is room")))
    }

    fn address(&self) -> Option<String> {
        None
    }

    fn create(&mut self, unique: &str) -> String {
        let folder = self.0.path().join(unique);
        fs::create_dir(&folder).expect("it is new");
        folder.display().to_string()
    }

    fn mistakes(&self) -> &[Mistake] {
        &[Mistake::Table]
    }
}

impl SinkFixture for Shelves {
    fn promise(&self) -> Promise {
        Promise::LastRow
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        let sink = StoreSink::at_once(Shelf(PathBuf::from(&target.table)));
        changes.sink("shelf", sink.on_error(target.on_error()));
        Ok(())
    }

    fn read(&mut self, table: &str) -> Vec<Sample> {
        let files = fs::read_dir(table).expect("it exists").flatten();
        let contents = files.flat_map(|file| fs::read(file.path()));
        contents.flat_map(|json| serde_json::from_slice(&json)).collect()
    }
}
