//! A log with several partitions that end: the files of a folder, of which one has a single record.

use crate::files::Folders;
use crate::{assert_fails, to_json};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use tidegate::connectors::format::fields::read_json;
use tidegate::connectors::kit::{Connect, Log, LogSource, Page};
use tidegate::prelude::*;
use tidegate::testing::connectors::*;
use tidegate::testing::{self, TempDir};

source_suite!(Folders<Folder>: kills, bad_record, mistakes, other_target);

struct Folder(PathBuf);

impl Connect for Folder {
    const SYSTEM: &'static str = "the folder";
    type Connection = ();

    fn address(&self) -> String {
        self.0.display().to_string()
    }

    fn connect(&self) -> Result {
        fs::read_dir(&self.0)
            .map(drop)
            .map_err(|error| Error::user(format!("{}: {error}", self.address())))
    }
}

impl Log for Folder {
    type Record = Sample;
    /// The number of lines so far.
    type Position = usize;

    fn target(&self) -> String {
        self.address()
    }

    fn partitions(&self, _: &mut ()) -> Result<Vec<String>> {
        let files = fs::read_dir(&self.0)?.flatten();
        Ok(files.map(|file| file.file_name().display().to_string()).collect())
    }

    fn read(
        &self,
        _: &mut (),
        file: &str,
        after: Option<&usize>,
        page: &mut Page<Sample, usize>,
    ) -> Result {
        let text = fs::read_to_string(self.0.join(file))?;
        let mut lines = (1..).zip(text.lines()).skip(after.copied().unwrap_or(0));

        for (number, line) in lines.by_ref().take(30) {
            match read_json(line.as_bytes()) {
                Ok(sample) => page.push(number, sample),
                Err(_) if line.is_empty() => page.skip_to(number),
                Err(reason) => page.reject(number, reason, line),
            }
        }
        match lines.count() {
            0 => page.end(),
            rest => page.set_backlog(rest as u64),
        }
        Ok(())
    }
}

fn append(folder: &str, id: i64, line: &str) {
    let file = if id == 0 { "0".to_owned() } else { (1 + id % 2).to_string() };
    let file = OpenOptions::new().create(true).append(true).open(Path::new(folder).join(file));
    file.and_then(|mut file| write!(file, "{line}\n\n")).expect("there is room");
}

impl SourceFixture for Folders<Folder> {
    fn read(target: &Target, env: &StreamEnv) -> Result<DataStream<Sample>> {
        let source = LogSource::new(Folder(target.table.clone().into())).with_end();
        Ok(env.source("folder", source.on_error(target.on_error())).boxed())
    }

    fn fill(&mut self, folder: &str, samples: &[Sample]) {
        samples.iter().for_each(|sample| append(folder, sample.id, &to_json(sample)));
    }

    fn fill_bad(&mut self, folder: &str, id: i64) {
        append(folder, id, "{}");
    }

    fn is_bounded(&self) -> bool {
        true
    }
}

#[test]
fn too_many_partitions_are_refused() {
    let folder = TempDir::new().unwrap();
    (0..1025).for_each(|number| fs::write(folder.path().join(number.to_string()), "").unwrap());

    let output = testing::run(1, |env| {
        env.source("folder", LogSource::new(Folder(folder.path().into())).with_end())
    });
    assert_fails(output.map(drop), "it has 1025 partitions");
}
