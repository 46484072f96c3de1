//! Lets a case treat sinks, sources and lookups alike: it feeds a job, and compares its output with the model.

use super::input::{Input, Kind, LARGE_BYTES};
use super::job::{CHECKPOINT_INTERVAL, Order};
use super::process::Process;
use super::proxy::{Network, Proxy};
use super::{
    Fixture, LookupFixture, PASSWORD, Promise, Sample, SinkFixture, SourceFixture, Target,
};
use crate::testing::TempDir;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::ops::{DerefMut, Range};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::hash::random;

/// The records between two steps of a case.
pub(super) const PORTION: u64 = 100;

/// No case outlasts this, so a connector must not need its timeout to get on.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(3600);

pub(super) enum Subject {
    Sink(Box<dyn SinkFixture>),
    Source(Box<dyn SourceFixture>),
    Lookup(Box<dyn LookupFixture>),
}

impl Subject {
    pub fn fixture(&mut self) -> &mut dyn Fixture {
        match self {
            Subject::Sink(sink) => &mut **sink,
            Subject::Source(source) => &mut **source,
            Subject::Lookup(lookup) => &mut **lookup,
        }
    }

    fn promise(&self) -> Promise {
        if let Subject::Sink(sink) = self { sink.promise() } else { Promise::ExactlyOnce }
    }

    fn is_endless(&self) -> bool {
        matches!(self, Subject::Source(source) if !source.is_bounded())
    }
}

/// A job with its table, over all of its runs.
pub(super) struct Job {
    pub order: Order,
    /// The records that the table of a source or lookup has got.
    pub filled: u64,
}

/// The fixture of one test, with its proxy.
pub struct Scene {
    pub(super) subject: Subject,
    proxy: Option<Arc<Proxy>>,
    folder: TempDir,
    dice: DefaultHasher,
}

impl Scene {
    pub(super) fn new(mut subject: Subject) -> Self {
        let mut dice = DefaultHasher::new();
        dice.write(std::env::var("TIDEGATE_CHAOS_SEED").unwrap_or_default().as_bytes());
        let folder = TempDir::new().expect("there is a folder for temporary files");
        Scene { proxy: Proxy::start(subject.fixture()), subject, folder, dice }
    }

    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.dice.write_u8(0);
        self.dice.finish() % limit
    }

    pub(super) fn has_network(&self) -> bool {
        self.proxy.is_some()
    }

    pub(super) fn network(&self) -> impl DerefMut<Target = Network> {
        self.proxy.as_ref().expect("this case needs a fixture with an address").network.lock()
    }

    /// Returns a job that doesn't end within some portions, with the hardest input for the connector's promise.
    pub(super) fn job(&mut self, portions: u64) -> Job {
        let kind =
            if self.subject.promise() == Promise::LastRow { Kind::Changes } else { Kind::Rows };
        self.job_with(kind, (portions + 1) * PORTION)
    }

    pub(super) fn job_with(&mut self, kind: Kind, count: u64) -> Job {
        let unique = format!("suite{:016x}", random());
        let folder = self.folder.path().join(&unique);
        fs::create_dir(&folder).expect("the folder is new");
        let target = Target {
            address: self.proxy.as_ref().map(|proxy| proxy.address.to_string()).unwrap_or_default(),
            table: self.subject.fixture().create(&unique),
            password: PASSWORD.to_owned(),
            outage_timeout: OUTAGE_TIMEOUT,
            mistake: None,
            dead_letters: None,
        };

        let order = Order {
            target,
            input: Input { count, kind },
            parallelism: 2,
            restarts: 0,
            checkpoint_interval: CHECKPOINT_INTERVAL,
            memory_bytes: None,
            folder,
        };
        let mut job = Job { order, filled: 0 };
        if !self.subject.is_endless() {
            self.fill(&mut job, count);
        }
        job
    }

    /// Gives the table of a source or lookup up to this many more records.
    pub(super) fn fill(&mut self, job: &mut Job, records: u64) {
        let Order { input, target: Target { table, .. }, .. } = &job.order;
        let numbers = job.filled..input.count.min(job.filled + records);
        job.filled = numbers.end;
        if numbers.is_empty() || matches!(self.subject, Subject::Sink(_)) {
            return;
        }

        let bad = numbers.clone().find(|number| input.kind == Kind::OneBad(*number));
        let rows = self.rows(input, numbers);
        match &mut self.subject {
            Subject::Sink(_) => {}
            Subject::Source(source) => {
                let (before, after) = rows.split_at(rows.len() / 2);
                source.fill(table, before);
                bad.into_iter().for_each(|id| source.fill_bad(table, id as i64));
                source.fill(table, after);
            }
            Subject::Lookup(lookup) => {
                lookup.fill(table, &rows);
                bad.into_iter().for_each(|id| lookup.fill_bad(table, id as i64));
            }
        }
    }

    /// Returns the rows that result from some records. The table of a lookup lacks every seventh.
    fn rows(&self, input: &Input, numbers: Range<u64>) -> Vec<Sample> {
        let has_gaps = input.kind == Kind::Rows && matches!(self.subject, Subject::Lookup(_));
        input.rows(numbers.filter(|number| !has_gaps || number % 7 != 3))
    }

    pub(super) fn expected(&self, job: &Job) -> Vec<Sample> {
        let input = &job.order.input;
        let mut rows = self.rows(input, 0..input.count);
        if let Subject::Lookup(_) = self.subject {
            let is_missing = |id: &i64| rows.binary_search_by_key(id, |row| row.id).is_err();
            let missing: Vec<_> = (0..input.count as i64).filter(is_missing).collect();
            rows.extend(missing.into_iter().map(|id| Sample { id, ..Sample::missing() }));
        }
        rows
    }

    pub(super) fn start(&mut self, job: &Job) -> Process {
        Process::start(&job.order, self.subject.fixture().variables(&job.order.target))
    }

    /// Starts a job, and waits until a checkpoint covers its first portion.
    pub(super) fn warm_up(&mut self, job: &mut Job) -> Process {
        let mut process = self.start(job);
        self.feed(job, &mut process);
        process.wait_for_records();
        process.wait_for_checkpoints(3);
        process
    }

    pub(super) fn feed(&mut self, job: &mut Job, process: &mut Process) {
        self.fill(job, PORTION);
        process.allow(PORTION);
    }

    /// Lets a run process the rest of the input. Returns its error.
    pub(super) fn finish(&mut self, job: &mut Job, process: &mut Process) -> Result<(), String> {
        self.fill(job, job.order.input.count);
        process.allow(u64::MAX);
        if !self.subject.is_endless() {
            return process.wait_for_end();
        }

        // Before large rows, the output may have the small ones of another table.
        let count = self.expected(job).len();
        let is_of_input =
            |line: &&str| job.order.input.kind != Kind::Large || line.len() > LARGE_BYTES;
        let report = process.wait_or_end("all rows are read", |_| {
            committed(job).lines().filter(is_of_input).count() >= count
        });
        if report.end.is_some() {
            return process.wait_for_end();
        }
        // A row that is read twice may come last.
        process.wait_for_checkpoints(3);
        process.cancel();
        Ok(())
    }

    /// Starts a run and finishes it.
    pub(super) fn run(&mut self, job: &mut Job) -> Result<(), String> {
        let mut process = self.start(job);
        self.finish(job, &mut process)
    }

    pub(super) fn output(&mut self, job: &Job) -> Vec<Sample> {
        if let Subject::Sink(sink) = &mut self.subject {
            return sink.read(&job.order.target.table);
        }
        committed(job)
            .lines()
            .map(|line| serde_json::from_str(line).expect("the job has written it"))
            .collect()
    }

    pub(super) fn assert_promise(&mut self, job: &Job) {
        let found = self.output(job);
        assert_rows(&self.expected(job), &found, self.subject.promise());
    }
}

/// Returns the lines that the job of a source or lookup has committed.
fn committed(job: &Job) -> String {
    let files = fs::read_dir(job.order.folder.join("output")).into_iter().flatten().flatten();
    let parts = files.filter(|file| file.file_name().to_string_lossy().starts_with("part"));
    parts.flat_map(|file| fs::read_to_string(file.path())).collect()
}

pub(super) fn assert_rows(expected: &[Sample], found: &[Sample], promise: Promise) {
    // As text, `NaN` equals itself.
    let sorted = |rows: &[Sample]| {
        let mut texts: Vec<_> = rows.iter().map(|row| format!("{row:?}")).collect();
        texts.sort();
        texts
    };
    let expected = sorted(expected);
    let mut found = sorted(found);
    if promise == Promise::AtLeastOnce {
        found.dedup();
    }

    let lacking = |all: &[String], some: &[String]| {
        let mut rows = all.iter().filter(|row| some.binary_search(row).is_err());
        rows.next().map_or("none".to_owned(), |first| {
            format!("{}, such as {first:.400}", rows.count() + 1)
        })
    };
    assert!(
        expected == found,
        "the promise {promise:?} is broken: {} rows instead of {}\nmissing: {}\nwrong: {}",
        found.len(),
        expected.len(),
        lacking(&expected, &found),
        lacking(&found, &expected)
    );
}
