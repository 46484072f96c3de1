//! The copy of a test that runs its job. It reads the number of records that it may read from its standard input, and cancels
//! the job at the end of that. It reports on its standard output.

use super::input::{Input, Kind};
use super::{Sample, Target};
use crate::RunningJob;
use crate::checkpoint::{
    CheckpointSettings, Checkpointing, LocalStorage, RestartStrategy, Restore,
};
use crate::prelude::*;
use crate::println;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use tidegate_actors::memory_use::resident_bytes;

/// The variable with the [`Order`] of a copy.
pub(super) const VARIABLE: &str = "TIDEGATE_SUITE_JOB";

/// Tells a [`Report`] from other output.
pub(super) const REPORT_MARK: &str = "report of the job: ";

pub(super) const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(30);
const REPORT_INTERVAL: Duration = Duration::from_millis(5);

type Partners = DataStream<(i64, Option<Sample>)>;

/// The functions of a fixture that add its connector to a job.
pub(super) enum Definition {
    Sink { write: fn(&Target, DataStream<Change<i64, Sample>>) -> Result, spoil: fn(&mut Sample) },
    Source(fn(&Target, &StreamEnv) -> Result<DataStream<Sample>>),
    Lookup(fn(&Target, DataStream<i64>) -> Partners),
}

/// The description of one run.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Order {
    pub target: Target,
    pub input: Input,
    pub parallelism: u32,
    pub restarts: u32,
    pub checkpoint_interval: Duration,
    /// The memory of its process; `None` for that of the machine.
    pub memory_bytes: Option<u64>,
    /// It has the checkpoints, the log, and the output of a source or lookup.
    pub folder: PathBuf,
}

/// The progress of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    pub records: u64,
    pub checkpoints: u64,
    pub silence_millis: u64,
    pub resident_bytes: u64,
    pub peak_bytes: u64,
    pub end: Option<Result<(), String>>,
}

impl Report {
    fn print(&self) {
        println!("{REPORT_MARK}{}", serde_json::json!(self));
    }

    fn update(&mut self, job: &RunningJob) {
        self.checkpoints = job.telemetry().checkpoints.latest().counts.completed;
        self.silence_millis =
            job.stats().snapshot().iter().map(|subtask| subtask.silence_ms).max().unwrap_or(0);
        self.resident_bytes = resident_bytes().unwrap_or(0);
        self.peak_bytes = self.peak_bytes.max(self.resident_bytes);
    }
}

impl Order {
    pub fn of_this_process() -> Option<Self> {
        let json = std::env::var(VARIABLE).ok()?;
        Some(serde_json::from_str(&json).expect("the same program has written it"))
    }

    pub fn run(&self, definition: &Definition) {
        crate::logging::install();
        let mut report = Report::default();
        let result = self.follow(definition, &mut report);

        report.end = Some(result.map_err(|error| error.to_string()));
        report.print();
    }

    fn follow(&self, definition: &Definition, report: &mut Report) -> Result {
        let env = self.environment();
        let gate = env.gate_sources();
        self.define(definition, &env)?;
        let job = env.start("suite")?;

        let opened = gate.clone();
        let commands = thread::spawn(move || {
            let lines = std::io::stdin().lines().map_while(Result::ok);
            lines.flat_map(|line| line.parse()).for_each(|records| opened.open_until(records));
        });
        while !job.ended() && !commands.is_finished() {
            report.records = gate.records();
            report.update(&job);
            report.print();
            thread::park_timeout(REPORT_INTERVAL);
        }

        job.cancel();
        job.wait().map(drop)
    }

    fn environment(&self) -> StreamEnv {
        let mut checkpointing =
            Checkpointing::new(Arc::new(LocalStorage::new(self.folder.join("checkpoints"))));
        checkpointing.restore = Restore::Latest;
        checkpointing.restart = match self.restarts {
            0 => RestartStrategy::None,
            attempts => RestartStrategy::FixedDelay { attempts, delay: CHECKPOINT_INTERVAL },
        };

        let mut env = StreamEnv::with_parallelism(self.parallelism);
        env.settings_mut().checkpoints = Some(CheckpointSettings::every(self.checkpoint_interval));
        env.run_settings_mut().checkpointing = Some(checkpointing);
        env
    }

    fn define(&self, definition: &Definition, env: &StreamEnv) -> Result {
        let samples = match *definition {
            Definition::Sink { write, spoil } => {
                return write(&self.target, self.changes(env, spoil));
            }
            Definition::Source(read) => read(&self.target, env)?,
            Definition::Lookup(look_up) => {
                let ids = self.changes(env, |_| {}).map(|change| change.key).boxed();
                // With the id that was asked for, the row of another key shows.
                look_up(&self.target, ids)
                    .map(|(id, row)| Sample { id, ..row.unwrap_or_else(Sample::missing) })
                    .boxed()
            }
        };
        samples.sink("output", FileSink::json_lines(self.folder.join("output")));
        Ok(())
    }

    /// Returns the input, with the changes of each key in one subtask and in their order.
    fn changes(&self, env: &StreamEnv, spoil: fn(&mut Sample)) -> DataStream<Change<i64, Sample>> {
        let input = self.input.clone();
        let generator = Generator::new(input.count, move |number| {
            let mut change = input.change(number);
            if input.kind == Kind::OneBad(number) {
                change.after.iter_mut().for_each(spoil);
            }
            change
        });

        let by_key = env.source("input", generator).parallelism(1).key_by(|change| change.key);
        by_key
            .operate("keys", crate::graph::Identity)
            .parallelism(self.parallelism)
            .map(|keyed| keyed.value)
            .boxed()
    }
}
