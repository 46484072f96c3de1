//! A job that counts its records by key, and writes each number that it derives from a count to files.

use crate::numbers::{Hook, KEYS, Next, Numbers, RECORDS};
use integration_tests::until;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use tidegate::RunningJob;
use tidegate::actors::checkpoint_storage::{self, Storage};
use tidegate::checkpoint::{
    CheckpointLocation, CheckpointSettings, Checkpointing, RestartStrategy, Restore,
};
use tidegate::engine::checkpoint::storage::checkpoints;
use tidegate::prelude::*;
use tidegate::state::{RocksDbSettings, StateBackend};
use tidegate::testing;

/// The size of the parts that span checkpoints.
const RECORDS_PER_BUNDLE: u64 = 3 * KEYS / 2;

/// The sink of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    Parts,
    SingleFile,
    Partitions,
    Parquet,
}

#[derive(Clone, Serialize, Deserialize)]
struct Row {
    number: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    /// Has the folders `state` and `out`, and by default `checkpoints`.
    pub folder: PathBuf,
    /// A path or a URL.
    pub checkpoints: PathBuf,
    pub spills: bool,
    pub logs_changes: bool,
    /// Long keys make state in memory large enough for logs.
    pub key_width: usize,
    pub parallelism: u32,
    pub retained: u32,
    pub discards_checkpoints: bool,
    pub output: Output,
    /// A second pipeline reads this file, and writes its bad lines to `letters/bad.jsonl`.
    pub bad_input: Option<PathBuf>,
}

impl Job {
    pub fn new(folder: &Path) -> Self {
        Job {
            folder: folder.to_owned(),
            checkpoints: folder.join("checkpoints"),
            spills: false,
            logs_changes: true,
            key_width: 1,
            parallelism: 1,
            retained: 20,
            discards_checkpoints: false,
            output: Output::Parts,
            bad_input: None,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub fn storage(&self) -> Storage {
        checkpoint_storage::open(&self.checkpoints).expect("it is a path or a known URL")
    }

    pub fn named(&self, id: u64) -> Restore {
        Restore::From(CheckpointLocation { storage: self.storage(), folder: format!("chk-{id}") })
    }

    fn create_env(&self, restore: Restore, restarts: u32) -> StreamEnv {
        let mut env = StreamEnv::with_parallelism(self.parallelism);
        let rocksdb = RocksDbSettings { state_dir: self.path("state"), ..Default::default() };
        env.settings_mut().state =
            if self.spills { StateBackend::RocksDb(rocksdb) } else { StateBackend::Memory };
        let often = CheckpointSettings::every(Duration::from_millis(5));
        env.settings_mut().checkpoints =
            Some(CheckpointSettings { retained: self.retained, ..often });

        let mut checkpointing = Checkpointing::new(self.storage());
        checkpointing.restore = restore;
        checkpointing.restart =
            RestartStrategy::FixedDelay { attempts: restarts, delay: Duration::from_millis(1) };
        checkpointing.logs_changes = self.logs_changes;
        checkpointing.discard_after.finish = self.discards_checkpoints;
        checkpointing.retention.grace = Duration::from_millis(10);
        checkpointing.audit_interval = Duration::from_millis(10);
        env.run_settings_mut().checkpointing = Some(checkpointing);
        env
    }

    pub fn start(&self, restore: Restore, restarts: u32, hook: Hook) -> Result<RunningJob> {
        let env = self.create_env(restore, restarts);
        let width = self.key_width;
        let numbers = env
            .source("numbers", Numbers(hook))
            .parallelism(1)
            .key_by(move |number| format!("{:>width$}", number % KEYS))
            .fold(0, |count: &mut u64, _, number| {
                *count += 1;
                (*count - 1) * KEYS + number % KEYS
            });
        self.write(numbers.boxed());

        if let Some(input) = &self.bad_input {
            let letters = DeadLetters::file(self.path("letters/bad.jsonl"));
            let source = FileSource::json_lines::<u64>(input).on_error(letters);
            env.source("input", source).parallelism(1).sink("nowhere", BlackHole);
        }
        env.start("counts")
    }

    fn write(&self, numbers: DataStream<u64>) {
        let path = self.path("out/numbers");
        let lines = FileSink::lines(&path).overwrite(true);
        match self.output {
            Output::Parts => numbers.sink("out", lines),
            Output::SingleFile => {
                fs::create_dir_all(self.path("out")).expect("there is room");
                numbers.rebalance().parallelism(1).sink("out", lines.single_file())
            }
            Output::Partitions => {
                let sink = lines.partition_by(|number: &u64| format!("parity={}", number % 2));
                numbers.sink("out", sink.roll_records(RECORDS_PER_BUNDLE))
            }
            Output::Parquet => {
                let sink = FileSink::parquet(path).overwrite(true).roll_records(RECORDS_PER_BUNDLE);
                numbers.map(|number| Row { number }).sink("out", sink)
            }
        };
    }

    pub fn run(&self, restore: Restore) -> Result<(), String> {
        ended(self.start(restore, 100, Arc::new(|_| Next::Read)))
    }

    /// Runs the job until this checkpoint is complete.
    pub fn fail_at(&self, last: u64) {
        let hook = Arc::new(move |id| if id < last { Next::Read } else { Next::Fail });
        let error = ended(self.start(Restore::Nothing, 0, hook)).expect_err("it fails");
        assert!(error.contains("a planned failure"), "{error}");
    }

    /// Returns the files that readers of the output see, with their content.
    pub fn visible_files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut files = files_below(&self.path("out/numbers"));
        files.retain(|path| path.file_name().is_none_or(|name| name.as_encoded_bytes()[0] != b'.'));
        files.into_iter().map(|path| (path.clone(), fs::read(path).expect("it stays"))).collect()
    }

    /// Returns the sorted numbers that readers of the output see.
    pub fn committed(&self) -> Vec<u64> {
        let mut numbers: Vec<u64> = if self.output == Output::Parquet {
            let files = FileSource::parquet::<Row>(self.path("out/numbers"));
            let read = testing::run(1, |env| env.source("files", files).map(|row| row.number));
            read.expect("the files are whole").values()
        } else {
            let text = self.visible_files().into_values().flatten().collect();
            let text = String::from_utf8(text).expect("text");
            text.lines().map(|line| line.parse().expect("a number")).collect()
        };
        numbers.sort_unstable();
        numbers
    }

    #[track_caller]
    pub fn assert_exact(&self) {
        let committed = self.committed();
        assert!(committed.iter().copied().eq(0..RECORDS), "{} numbers", committed.len());
    }

    /// Returns the numbers of the complete checkpoints, oldest first.
    pub fn complete_checkpoints(&self) -> Vec<u64> {
        let listed = checkpoints(&*self.storage()).expect("it lists").into_iter();
        let mut ids: Vec<_> = listed.filter(|one| one.complete).map(|one| one.id.0).collect();
        ids.sort_unstable();
        ids
    }
}

pub fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

pub fn ended(job: Result<RunningJob>) -> Result<(), String> {
    let job = job.map_err(|error| error.to_string())?;
    until("the end of the job", || job.ended());
    job.wait().map(drop).map_err(|error| error.to_string())
}

/// Returns the files at or below a path, in their order.
pub fn files_below(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else {
        return Vec::from_iter(path.is_file().then(|| path.to_owned()));
    };

    let mut files: Vec<_> =
        entries.flatten().flat_map(|entry| files_below(&entry.path())).collect();
    files.sort();
    files
}
