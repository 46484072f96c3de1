//! Local files. They have no server, and their sink no policy for bad records.

use crate::{from_json, new_rows, to_json};
use std::fs::{self, File};
use std::io::Write;
use std::marker::PhantomData;
use tidegate::prelude::*;
use tidegate::testing::TempDir;
use tidegate::testing::connectors::*;

mod sink {
    super::sink_suite!(super::Folders: values, kills, old_run, long_rows, other_target);
}

mod source {
    super::source_suite!(super::Folders: values, kills, old_run, bad_record, mistakes, other_target, expired_input);
}

/// Folders for the tests of a connector; by default, of those for files.
pub struct Folders<Connector = ()>(TempDir, PhantomData<Connector>);

impl<Connector: 'static> Fixture for Folders<Connector> {
    fn start() -> Option<Self> {
        Some(Folders(TempDir::new().expect("there is room"), PhantomData))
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

impl SinkFixture for Folders {
    fn promise(&self) -> Promise {
        Promise::ExactlyOnce
    }

    fn write(target: &Target, changes: DataStream<Change<i64, Sample>>) -> Result {
        new_rows(changes).sink("files", FileSink::json_lines(&target.table));
        Ok(())
    }

    fn read(&mut self, folder: &str) -> Vec<Sample> {
        let files = fs::read_dir(folder).expect("it exists").flatten();
        let parts = files.filter(|file| file.file_name().to_string_lossy().starts_with("part"));
        let text: String = parts.flat_map(|file| fs::read_to_string(file.path())).collect();
        text.lines().map(from_json).collect()
    }
}

impl SourceFixture for Folders {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        Ok(env
            .source("files", FileSource::json_lines(&target.table).on_error(target.on_error()))
            .boxed())
    }

    fn fill(&mut self, folder: &str, samples: &[Sample]) {
        samples.iter().for_each(|sample| append(folder, sample.id, &to_json(sample)));
    }

    fn fill_bad(&mut self, folder: &str, id: i64) {
        append(folder, id, "{}");
    }

    fn expire(&mut self, folder: &str) {
        fs::remove_file(format!("{folder}/part-2.jsonl")).expect("it exists");
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

/// Appends a line to one of three files.
pub fn append(folder: &str, id: i64, line: &str) {
    let file =
        File::options().create(true).append(true).open(format!("{folder}/part-{}.jsonl", id % 3));
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        .expect("there is room");
}
