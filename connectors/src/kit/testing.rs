//! Drives readers and writers without a runtime.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use tidegate_engine::build::{Begun, BuildContext, OpenContext};
use tidegate_engine::channel::Signal;
use tidegate_engine::checkpoint::{
    CheckpointId, CheckpointSettings, OperatorSnapshot, Participant, ParticipantSettings,
    RestoredJob, StateData, StateKind, StateSnapshot,
};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::{JobSettings, OperatorId};
use tidegate_engine::job::GraphRef;
use tidegate_engine::observe::JobStats;
use tidegate_engine::sink::{RecoveryContext, Sink, SinkWriter, TwoPhaseCommit};
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::stage::{Collector, Poll, Stage};
use tidegate_engine::testing::GrammarCheck;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// Longer than anything a test waits for.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

const MAX_WAIT: Duration = Duration::from_millis(2);

/// The surroundings of one subtask of a job with a single vertex.
struct Surroundings {
    build: BuildContext,
    woken: Receiver<()>,
}

/// The checkpoint that an attempt restores, and whether the job takes checkpoints.
#[derive(Clone, Default)]
pub(crate) struct Attempt {
    pub(crate) checkpointed: bool,
    pub(crate) restored: Option<Arc<RestoredJob>>,
    /// The bytes that [`recover`] returned.
    pub(crate) begun: Vec<u8>,
    /// The clock for processing time; `None` for that of the system.
    pub(crate) clock: Option<Clock>,
}

impl Attempt {
    /// Returns the first attempt of a job that takes checkpoints.
    pub(crate) fn first() -> Self {
        Attempt { checkpointed: true, ..Attempt::default() }
    }

    /// Returns an attempt that restores checkpoint `id`, in which the source's subtasks had these splits.
    pub(crate) fn after(id: u64, splits: Vec<Vec<Vec<u8>>>) -> Self {
        let parallelism = splits.len() as u32;
        let images = splits.into_iter().enumerate().map(|(subtask, splits)| {
            let state = StateSnapshot {
                name: "splits".to_owned(),
                kind: StateKind::List,
                key_type: String::new(),
                value_type: "bytes".to_owned(),
                data: StateData::Elements(splits),
            };
            let image = OperatorSnapshot {
                uid: Surroundings::new(0, 1, &Attempt::default()).uid(),
                name: "connector".to_owned(),
                max_parallelism: 128,
                parallelism,
                watermark: Timestamp::MIN,
                states: vec![state],
            };
            (subtask as u32, image)
        });
        Attempt {
            checkpointed: true,
            restored: Some(Arc::new(RestoredJob::new(CheckpointId(id), images))),
            ..Attempt::default()
        }
    }
}

impl Surroundings {
    fn uid(&self) -> String {
        self.build.job.uid(OperatorId(0))
    }

    fn new(subtask: u32, parallelism: u32, attempt: &Attempt) -> Self {
        let graph = GraphRef::default();
        graph.edit(|g| {
            let task = g.add_task();
            let vertex = g.add_vertex(task);
            g.add_operator(vertex, "connector", "source");
            g.set_factory(task, Arc::new(|_| unreachable!("no task runs in these tests")));
        });
        let checkpoints = attempt.checkpointed.then(CheckpointSettings::default);
        let settings = JobSettings { parallelism, checkpoints, ..JobSettings::default() };
        let job = graph.finish("test", settings);
        let job = job.expect("one operator is a graph").graph().clone();
        let (wake, woken) = channel();
        let waker = Waker::new(move || {
            let _ = wake.send(());
        });
        let stats = Arc::new(JobStats::new([("connector".to_owned(), parallelism)]));
        let clock = attempt.clock.clone().unwrap_or(Clock::System);
        let mut build = BuildContext::new(job, subtask, clock, stats, waker);
        let restored = attempt.restored.clone();
        build.participant = Participant::new(ParticipantSettings {
            subtask,
            restored,
            ..ParticipantSettings::default()
        });
        if !attempt.begun.is_empty() {
            let mut begun = Begun::default();
            begun.insert(OperatorId(0), attempt.begun.clone());
            build.begun = Arc::new(begun);
        }
        Surroundings { build, woken }
    }

    fn context(&self) -> OpenContext<'_> {
        self.build.open(OperatorId(0))
    }

    /// Waits for the waker, at most for `pause`.
    fn rest(&self, pause: Duration) {
        let woken = self.woken.recv_timeout(pause.min(TEST_TIMEOUT)).is_ok();
        assert!(woken || pause < TEST_TIMEOUT, "the waker was not called");
    }
}

#[derive(Clone)]
struct Kept<T> {
    records: Rc<RefCell<Vec<(Timestamp, T)>>>,
    signals: Rc<RefCell<Vec<Signal>>>,
}

impl<T> Collector<T> for Kept<T> {
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        self.records.borrow_mut().push((at, value));
        Ok(())
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<T> Stage for Kept<T> {
    fn each(&mut self, _visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        Ok(())
    }

    fn each_ref(&self, _visit: &mut dyn FnMut(&dyn Stage)) {}

    fn signal(&mut self, signal: Signal) -> Result {
        self.signals.borrow_mut().push(signal);
        Ok(())
    }
}

/// One subtask of a source at work.
pub(crate) struct Reading<S: Source> {
    pub(crate) reader: S::Reader,
    surroundings: Surroundings,
    check: GrammarCheck<Kept<S::Item>>,
    kept: Kept<S::Item>,
}

impl<S: Source> Reading<S> {
    pub(crate) fn open(source: &S, subtask: u32, parallelism: u32) -> Result<Self> {
        Reading::begin(source, subtask, parallelism, &Attempt::default())
    }

    /// Opens the source as part of an attempt.
    pub(crate) fn begin(
        source: &S,
        subtask: u32,
        parallelism: u32,
        attempt: &Attempt,
    ) -> Result<Self> {
        let surroundings = Surroundings::new(subtask, parallelism, attempt);
        let reader = source.open(&mut surroundings.context())?;
        let kept = Kept { records: Rc::default(), signals: Rc::default() };
        let check = GrammarCheck::new(Kept {
            records: kept.records.clone(),
            signals: kept.signals.clone(),
        });
        Ok(Reading { reader, surroundings, check, kept })
    }

    /// Reads at least `count` more records, at most `budget` per poll. Returns `true` if the input has ended.
    pub(crate) fn some(&mut self, count: usize, budget: usize) -> Result<bool> {
        let want = self.kept.records.borrow().len() + count;
        let enough = |records: &[(Timestamp, S::Item)]| records.len() >= want;
        self.read(budget, enough)
    }

    /// Reads until `enough` returns `true`. Returns `true` if the input has ended before that.
    pub(crate) fn until(
        &mut self,
        enough: impl Fn(&[(Timestamp, S::Item)]) -> bool,
    ) -> Result<bool> {
        self.read(100, enough)
    }

    fn read(
        &mut self,
        budget: usize,
        enough: impl Fn(&[(Timestamp, S::Item)]) -> bool,
    ) -> Result<bool> {
        let began = Instant::now();
        while !enough(&self.kept.records.borrow()) {
            assert!(began.elapsed() < TEST_TIMEOUT, "the records did not come in time");
            match self.reader.poll(budget, &mut self.check)? {
                Poll::Read(_) => {}
                Poll::Wait(pause) => self.surroundings.rest(pause),
                Poll::End => {
                    self.reader.close()?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Polls once, and waits a little if there is nothing to read.
    pub(crate) fn once(&mut self, budget: usize) -> Result {
        if let Poll::Wait(pause) = self.reader.poll(budget, &mut self.check)? {
            let _ = self.surroundings.woken.recv_timeout(pause.min(MAX_WAIT));
        }
        Ok(())
    }

    /// Returns the number of records that were read and not taken yet.
    pub(crate) fn kept(&self) -> usize {
        self.kept.records.borrow().len()
    }

    pub(crate) fn take_records(&mut self) -> Vec<(Timestamp, S::Item)> {
        self.kept.records.take()
    }

    pub(crate) fn position(&self) -> String {
        self.reader.position()
    }

    pub(crate) fn signals(&self) -> Vec<Signal> {
        self.kept.signals.borrow().clone()
    }
}

/// The records of all subtasks of a source, and its error if it failed.
pub(crate) struct ReadAll<T> {
    pub(crate) values: Vec<T>,
    pub(crate) fault: Option<Error>,
    pub(crate) position: String,
    pub(crate) dead_letters: u64,
}

/// Checks a source and reads all its subtasks to their end.
pub(crate) fn read_all<S: Source>(source: &S, parallelism: u32) -> ReadAll<S::Item> {
    let (values, position) = (Vec::new(), String::new());
    let mut all = ReadAll { values, fault: None, position, dead_letters: 0 };
    if let Err(error) = source.check() {
        all.fault = Some(error);
        return all;
    }
    for subtask in 0..parallelism {
        let mut reading =
            Reading::open(source, subtask, parallelism).expect("the source can be opened");
        all.fault = reading.until(|_| false).err();
        all.values.extend(reading.take_records().into_iter().map(|(_, value)| value));
        all.position = reading.reader.position();
        all.dead_letters += reading.reader.dead_letters();
        if all.fault.is_some() {
            break;
        }
    }
    all
}

/// Reads a source to its end in several attempts. Each attempt takes a checkpoint, reads on and fails.
///
/// `cuts` has, for each attempt, its parallelism, the records that each subtask reads before the checkpoint, and those
/// that it reads after it. Returns the records that checkpoints cover: all records, each once.
pub(crate) fn read_in_attempts<S: Source>(
    source: &S,
    cuts: &[(u32, usize, usize)],
    budget: usize,
    last: u32,
) -> Result<Vec<S::Item>> {
    let mut attempt = Attempt::first();
    let mut covered = Vec::new();
    for (n, (parallelism, before, after)) in cuts.iter().enumerate() {
        let mut splits = Vec::new();
        for subtask in 0..*parallelism {
            let mut reading = Reading::begin(source, subtask, *parallelism, &attempt)?;
            let ended = reading.some(*before, budget)?;
            covered.extend(reading.take_records().into_iter().map(|(_, value)| value));
            let saved = if ended { Vec::new() } else { reading.reader.splits()? };
            splits.push(saved);
            if !ended {
                reading.some(*after, budget)?;
            }
        }
        attempt = Attempt::after(n as u64 + 1, splits);
    }
    for subtask in 0..last {
        let mut reading = Reading::begin(source, subtask, last, &attempt)?;
        reading.read(budget, |_| false)?;
        covered.extend(reading.take_records().into_iter().map(|(_, value)| value));
    }
    Ok(covered)
}

/// Recovers a sink as at the beginning of an attempt. Returns the data for its writers.
pub(crate) fn recover<T, S: Sink<T>>(
    sink: &S,
    committables: Option<Vec<Vec<u8>>>,
) -> Result<Vec<u8>> {
    let surroundings = Surroundings::new(0, 1, &Attempt::default());
    let context = RecoveryContext::new(&surroundings.build.job, OperatorId(0), None);
    sink.recover_in(&context, committables)
}

/// Checks a sink and writes records with all its subtasks, one after the other.
pub(crate) fn write_all<T, S: Sink<T>>(
    sink: &S,
    parallelism: u32,
    records: impl IntoIterator<Item = T>,
) -> Result {
    sink.check()?;
    let attempt = Attempt { begun: recover(sink, None)?, ..Attempt::default() };
    let mut records = records.into_iter();
    let surroundings: Vec<_> =
        (0..parallelism).map(|n| Surroundings::new(n, parallelism, &attempt)).collect();
    let mut writers = Vec::new();
    for s in &surroundings {
        writers.push(sink.open(&mut s.context())?);
    }
    for subtask in (0..parallelism as usize).cycle() {
        while !writers[subtask].has_room() {
            surroundings[subtask].rest(Duration::from_secs(60));
            writers[subtask].turn(Clock::System.now())?;
        }
        let Some(record) = records.next() else { break };
        writers[subtask].write(Timestamp::MIN, record)?;
    }
    for (writer, surroundings) in writers.iter_mut().zip(&surroundings) {
        writer.close()?;
        while !writer.closed() {
            surroundings.rest(Duration::from_secs(60));
            writer.turn(Clock::System.now())?;
        }
    }
    Ok(())
}

/// One subtask of a sink at work.
pub(crate) struct Writing<W> {
    pub(crate) writer: W,
    surroundings: Surroundings,
}

impl<W> Writing<W> {
    /// Opens the sink as part of an attempt.
    pub(crate) fn begin<T, S: Sink<T, Writer = W>>(
        sink: &S,
        subtask: u32,
        parallelism: u32,
        attempt: &Attempt,
    ) -> Result<Self> {
        let surroundings = Surroundings::new(subtask, parallelism, attempt);
        let writer = sink.open(&mut surroundings.context())?;
        Ok(Writing { writer, surroundings })
    }

    /// Calls `ask` until it returns an answer.
    pub(crate) fn wait<T, R>(
        &mut self,
        mut ask: impl FnMut(&mut W) -> Result<Option<R>>,
    ) -> Result<R>
    where
        W: SinkWriter<T>,
    {
        loop {
            if let Some(answer) = ask(&mut self.writer)? {
                return Ok(answer);
            }
            self.surroundings.rest(Duration::from_secs(60));
            self.writer.turn(self.surroundings.build.clock.now())?;
        }
    }

    /// Runs turns until `is_done` returns `true`. Moves a manual clock on whenever the writer waits for nothing else.
    #[cfg(feature = "http")]
    pub(crate) fn run_until<T>(&mut self, mut is_done: impl FnMut(&mut W) -> bool) -> Result
    where
        W: SinkWriter<T>,
    {
        let (clock, began) = (self.surroundings.build.clock.clone(), Instant::now());
        loop {
            let wake_at = self.writer.turn(clock.now())?;
            if is_done(&mut self.writer) {
                return Ok(());
            }
            assert!(began.elapsed() < TEST_TIMEOUT, "it was not done in time");
            let woken = self.surroundings.woken.recv_timeout(10 * MAX_WAIT);
            if woken.is_err() && wake_at < Timestamp::MAX {
                clock.advance(Duration::from_millis((wake_at.0 - clock.now().0).max(0) as u64));
            }
        }
    }

    /// Waits for room and writes a record.
    pub(crate) fn write<T>(&mut self, record: T) -> Result
    where
        W: SinkWriter<T>,
    {
        self.wait::<T, ()>(|writer| Ok(writer.has_room().then_some(())))?;
        self.writer.write(Timestamp::MIN, record)
    }

    /// Waits until all records so far have left the process.
    pub(crate) fn flush<T>(&mut self) -> Result
    where
        W: SinkWriter<T>,
    {
        self.writer.flush()?;
        self.wait(|writer| Ok(writer.flushed()?.then_some(())))
    }

    /// Prepares the commit for a checkpoint and waits for the committable.
    pub(crate) fn prepare<T>(&mut self, checkpoint: u64) -> Result<Vec<u8>>
    where
        W: SinkWriter<T>,
    {
        phases(&mut self.writer).prepare_commit(CheckpointId(checkpoint))?;
        self.wait(|writer| phases(writer).poll_committable())
    }

    /// Commits and waits until the commit is done.
    pub(crate) fn commit<T>(&mut self, committable: Vec<u8>, last: bool) -> Result
    where
        W: SinkWriter<T>,
    {
        phases(&mut self.writer).commit(committable, last)?;
        self.wait(|writer| Ok(phases(writer).committed()?.then_some(())))
    }

    /// Ends the input.
    pub(crate) fn close<T>(&mut self) -> Result
    where
        W: SinkWriter<T>,
    {
        self.writer.close()?;
        self.wait(|writer| Ok(writer.closed().then_some(())))
    }
}

fn phases<T>(writer: &mut impl SinkWriter<T>) -> &mut dyn TwoPhaseCommit {
    writer.two_phase().expect("it commits in two phases")
}
