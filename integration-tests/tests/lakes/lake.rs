//! The share of one test in the servers, and its jobs.

use integration_tests::processes::{
    Ended, ONE_AUTHORITY, Running, example, root, run_command, sql_program,
};
use integration_tests::shop::Shop;
use integration_tests::{servers, until};
use serde_json::Value;
use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// Sources read slowly until the file exists that this variable names.
pub const RELEASE_VARIABLE: &str = "TIDEGATE_TEST_RELEASE_FILE";

/// The number of records that a job makes up by default.
pub const RECORDS: u64 = 20_000;

pub const RECOVERING: &str =
    "--checkpoint-dir=checkpoints --checkpoint-interval=40 --restore=latest";

pub struct Lake {
    /// The ports of the bucket and the catalog. Tests replace them with those of proxies.
    pub store: u16,
    pub catalog: u16,
    /// The working folder of all processes.
    folder: TempDir,
    name: String,
}

impl Lake {
    pub fn new() -> Option<Self> {
        let store = servers::lake()?;
        Some(Lake {
            store,
            catalog: store + 1,
            folder: tempfile::tempdir().expect("a folder"),
            name: format!("test{:x}", fastrand::u64(..)),
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Replaces each `@` with the name of the test's folder in the bucket, which is also its namespace.
    pub fn expand(&self, text: &str) -> String {
        text.replace('@', &self.name)
    }

    pub fn variables(&self) -> [(&str, String); 6] {
        [
            ("AWS_ENDPOINT", format!("http://127.0.0.1:{}", self.store)),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", "testing".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "testing-secret".to_owned()),
            ("CATALOG", format!("http://127.0.0.1:{}", self.catalog)),
            ("no_proxy", "127.0.0.1".to_owned()),
        ]
    }

    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("AWS_")) {
            command.env_remove(name);
        }
        command.envs(self.variables()).envs(ONE_AUTHORITY).current_dir(self.folder.path());
        command
    }

    pub fn job(&self, arguments: &str) -> Command {
        let mut command = self.command(example("lake_rows"));
        command.args(self.expand(arguments).split_whitespace()).arg("--progress=off");
        command
    }

    /// Returns a job that follows a database.
    pub fn follower(&self, shop: &Shop, arguments: &str) -> Command {
        let mut command = self.command(example("shop_changes"));
        command.args(shop.job(&self.expand(arguments)).get_args());
        command
    }

    /// Returns a job with checkpoints that doesn't reach its end before [`Lake::release`].
    pub fn held(&self, arguments: &str) -> Command {
        let mut command = self.job(&format!("{arguments} {RECOVERING}"));
        command.env(RELEASE_VARIABLE, self.path("released"));
        command
    }

    pub fn release(&self) {
        fs::write(self.path("released"), "").expect("there is room");
    }

    pub fn start(&self, arguments: &str) -> Running {
        Running(self.held(arguments).spawn().expect("it is built"))
    }

    pub fn run(&self, arguments: &str) -> Ended {
        run_command(&mut self.job(arguments))
    }

    /// Runs a script, whose answer is CSV.
    pub fn sql(&self, script: &str) -> Ended {
        let program = sql_program().expect("the test has looked for it");
        run_command(
            self.command(program)
                .arg(self.expand(script))
                .args(["--parallelism=2", "--format=csv"]),
        )
    }

    #[track_caller]
    pub fn finish(&self, arguments: &str) -> Ended {
        let ended = self.run(arguments);
        assert_eq!(ended.code, Some(0), "{arguments}: {}", ended.stderr);
        ended
    }

    /// Returns the number and the folder of the newest complete checkpoint.
    pub fn newest_checkpoint(&self) -> Option<(u64, PathBuf)> {
        let folders = fs::read_dir(self.path("checkpoints/lake")).ok()?.flatten();
        folders
            .filter(|entry| entry.path().join("_metadata").exists())
            .filter_map(|entry| {
                Some((
                    entry.file_name().to_str()?.strip_prefix("chk-")?.parse().ok()?,
                    entry.path(),
                ))
            })
            .max()
    }

    pub fn await_checkpoints(&self, job: &mut Running, count: u64) {
        let newest = || self.newest_checkpoint().map_or(0, |(number, _)| number);
        let goal = newest() + count;
        until("checkpoints complete", || {
            assert_eq!(job.0.try_wait().expect("it is a child"), None);
            newest() >= goal
        });
    }

    /// Kills a job once a checkpoint has some of its rows.
    pub fn leave_rows_waiting(&self, arguments: &str) {
        let mut job = self.start(arguments);
        self.await_checkpoints(&mut job, 2);
        until("a checkpoint has a segment", || {
            let metadata = self
                .newest_checkpoint()
                .and_then(|(_, folder)| fs::read_to_string(folder.join("_metadata")).ok());
            metadata.is_some_and(|text| text.contains("segment-"))
        });
    }

    /// Runs code beside `lake/readers.py`, and returns the value that it shows.
    #[track_caller]
    pub fn python(&self, code: &str) -> Value {
        let lines: Vec<_> = code.lines().map(str::trim_start).collect();
        let mut command = self.command(root().join(".ci/lake"));
        command
            .arg("python")
            .arg(root().join("integration-tests/lake/readers.py"))
            .arg(self.expand(&lines.join("\n")));

        let ended = run_command(&mut command);
        assert_eq!(ended.code, Some(0), "{code}: {}", ended.stderr);
        serde_json::from_str(&ended.stdout).unwrap_or_default()
    }

    /// Returns the records in a local folder of JSON lines, by id.
    pub fn json(&self, folder: &str) -> Vec<Value> {
        let files = fs::read_dir(self.path(folder)).into_iter().flatten().flatten();
        let text: String = files
            .filter(|file| file.file_name().as_encoded_bytes()[0] != b'.')
            .map(|file| fs::read_to_string(file.path()).expect("it is text"))
            .collect();

        let mut records: Vec<Value> =
            text.lines().map(|line| line.parse().expect("it is JSON")).collect();
        records.sort_by_key(|record| record["id"].as_u64());
        records
    }

    /// Follows files until the copy has `count` rows, and asserts that no further one comes.
    #[track_caller]
    pub fn follow(&self, arguments: &str, count: u64) {
        self.release();
        let mut job = self.start(&format!("{arguments} --follow --to=json=copy"));
        until("all rows are copied", || {
            self.await_checkpoints(&mut job, 1);
            self.json("copy").len() as u64 >= count
        });
        self.await_checkpoints(&mut job, 5);
        self.assert_whole("json=copy", count);
    }

    /// Asserts that a location has each id below `count` once.
    #[track_caller]
    pub fn assert_whole(&self, location: &str, count: u64) {
        let ids = match location.strip_prefix("json=") {
            Some(folder) => self.json(folder).iter().map(|record| record["id"].clone()).collect(),
            None => self.python(&format!("show(sorted(ids('{location}')))")),
        };

        let ids: Vec<u64> = serde_json::from_value(ids).expect("they are numbers");
        let doubled = ids.windows(2).filter(|pair| pair[0] == pair[1]).count();
        assert!(
            ids.iter().copied().eq(0..count),
            "{location}: {} of {count} rows, {doubled} doubled",
            ids.len()
        );
    }
}

/// Asserts that a job has failed with these words. Lines of its log may come first.
#[track_caller]
pub fn assert_fails(ended: Ended, words: &[&str]) {
    let error = ended.stderr.split_once("Error: ").unwrap_or_default().1;
    assert!(
        ended.code == Some(1) && words.iter().all(|word| error.contains(word)),
        "{words:?}: {ended:#?}"
    );
}

pub trait Refusal {
    /// Asserts that a job has failed with these words in a single line, and returns it.
    fn is_refused(&self, words: &[&str]) -> String;
}

impl Refusal for Ended {
    #[track_caller]
    fn is_refused(&self, words: &[&str]) -> String {
        let has_words = words.iter().all(|word| self.stderr.contains(word));
        assert!(
            self.code == Some(1) && self.stderr.lines().count() == 1 && has_words,
            "{words:?}: {self:#?}"
        );
        self.stderr.clone()
    }
}
