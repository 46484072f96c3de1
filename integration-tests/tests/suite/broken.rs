//! Connectors that are broken on purpose. Each passes a case without faults, and fails the one for its fault.

use crate::files::{Folders, append};
use crate::redis::Keys;
use crate::{from_json, new_rows, to_json};
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
use tidegate::operator::{Sink, SinkWriter};
use tidegate::prelude::*;
use tidegate::stores::{Redis, RedisSink};
use tidegate::testing::connectors::*;

#[test]
fn a_sink_that_ignores_checkpoints_works_without_faults() {
    check_sink::<Broken<Folders>>(cases::values);
}

#[test]
#[should_panic = "the promise AtLeastOnce is broken"]
fn a_sink_that_ignores_checkpoints_fails() {
    check_sink::<Broken<Folders>>(cases::kills);
}

#[test]
fn a_source_without_a_position_works_without_faults() {
    check_source::<Broken<Folders>>(cases::values);
}

#[test]
#[should_panic = "the promise ExactlyOnce is broken"]
fn a_source_without_a_position_fails() {
    check_source::<Broken<Folders>>(cases::kills);
}

#[test]
fn a_store_without_a_fence_works_without_faults() {
    check_sink::<Broken<Keys>>(cases::values);
}

#[test]
#[should_panic = "the promise LastRow is broken"]
fn a_store_without_a_fence_fails() {
    check_sink::<Broken<Keys>>(cases::old_run);
}

/// The system of a right connector, with a wrong one.
struct Broken<F>(F);

impl<F: Fixture> Fixture for Broken<F> {
    fn start() -> Option<Self> {
        F::start().map(Broken)
    }

    fn address(&self) -> Option<String> {
        self.0.address()
    }

    fn create(&mut self, unique: &str) -> String {
        self.0.create(unique)
    }
}

/// Writes its rows only at the end of the input.
#[derive(Clone)]
struct Hoarder {
    folder: String,
    rows: Vec<Sample>,
}

impl Sink<Sample> for Hoarder {
    type Writer = Self;

    fn open(&self, _: &mut OpenContext<'_>) -> Result<Self> {
        Ok(self.clone())
    }
}

impl SinkWriter<Sample> for Hoarder {
    fn write(&mut self, _: Timestamp, row: Sample) -> Result {
        if !row.weight.is_finite() {
            return Err(Error::user("JSON has no such weight"));
        }
        self.rows.push(row);
        Ok(())
    }

    fn close(&mut self) -> Result {
        self.rows.iter().for_each(|row| append(&self.folder, row.id, &to_json(row)));
        Ok(())
    }
}

impl SinkFixture for Broken<Folders> {
    fn promise(&self) -> Promise {
        Promise::AtLeastOnce
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        new_rows(changes)
            .sink("hoarder", Hoarder { folder: target.table.clone(), rows: Vec::new() });
        Ok(())
    }

    fn read(&mut self, table: &str) -> Vec<Sample> {
        SinkFixture::read(&mut self.0, table)
    }
}

impl SourceFixture for Broken<Folders> {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        let files = std::fs::read_dir(&target.table)?.flatten();
        let text: String = files.flat_map(|file| std::fs::read_to_string(file.path())).collect();
        let mut rows: Vec<_> = text.lines().map(from_json).collect();

        let forgetful = FunctionSource::new(move |context: &mut SourceContext<Sample>| {
            let Some(row) = rows.pop() else { return Ok(SourceStatus::Done) };
            context.collect(row);
            Ok(SourceStatus::More)
        });
        Ok(env.source("forgetful", forgetful).parallelism(1).boxed())
    }

    fn fill(&mut self, table: &str, samples: &[Sample]) {
        self.0.fill(table, samples);
    }

    fn fill_bad(&mut self, table: &str, id: i64) {
        self.0.fill_bad(table, id);
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

impl SinkFixture for Broken<Keys> {
    fn promise(&self) -> Promise {
        Promise::LastRow
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        // The sink for a cluster has no fence.
        let redis = Redis::cluster([format!("redis://{}", target.address)]).password(PASSWORD);
        changes.sink("redis", RedisSink::new(redis.key_prefix(&target.table)).changes());
        Ok(())
    }

    fn read(&mut self, table: &str) -> Vec<Sample> {
        self.0.read(table)
    }
}
