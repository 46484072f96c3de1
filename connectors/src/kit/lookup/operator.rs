//! The operator of lookups, in Rust and SQL. A thread finds the keys of each turn together.
//!
//! Watermarks and barriers wait for its answer, so the operator has no state.

#![allow(missing_docs, reason = "only SQL sees these items")]

use crate::kit::reader_thread::{Outlet, ReaderThread, Received};
use crossbeam_channel::{Sender, bounded};
use std::collections::VecDeque;
use std::sync::Arc;
use tidegate_engine::api::{DataStream, Upstream};
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateVisitor;
use tidegate_engine::error::Result;
use tidegate_engine::operator::{Operator, Progress};
use tidegate_engine::stage::Collector;
use tidegate_engine::time::Timestamp;
use tidegate_engine::waker::Waker;

/// A server answers other clients between two requests.
const MAX_KEYS_OF_REQUEST: usize = 1024;

/// The rows of each key, in the order of the keys.
pub type Answer<R> = Vec<Arc<[R]>>;

/// Answers the keys of one subtask, on its thread.
pub type Find<K, R> = Box<dyn FnMut(&[K], &Outlet<Answer<R>>) -> Result<Answer<R>> + Send>;

/// The origin of the rows.
pub trait Finder<K, R>: Send + Sync {
    /// Fails before the job starts if no lookup could succeed.
    fn check(&self) -> Result;

    fn open(self: Arc<Self>, context: &OpenContext<'_>) -> Result<Find<K, R>>;
}

/// Makes the output of a record and its rows.
pub trait Join<T, K, R>: Clone + Send + 'static {
    type Out: 'static;

    fn open(&mut self, context: &OpenContext<'_>);

    fn key(&self, record: &T) -> K;

    fn emit(
        &self,
        at: Timestamp,
        record: T,
        rows: &[R],
        out: &mut impl Collector<Self::Out>,
    ) -> Result;
}

/// Adds a lookup to a stream.
pub fn add_lookup<
    T: Send + 'static,
    K: Send + 'static,
    R: Send + Sync + 'static,
    J: Join<T, K, R>,
>(
    stream: DataStream<T, impl Upstream<Out = T>>,
    finder: Arc<dyn Finder<K, R>>,
    join: J,
) -> DataStream<J::Out, impl Upstream<Out = J::Out>> {
    stream.operate("lookup", Lookups::new(finder.clone(), join)).checked_by(move || finder.check())
}

/// The operator of one subtask.
struct Lookups<T, K, R, J> {
    finder: Arc<dyn Finder<K, R>>,
    join: J,
    /// The records that are not emitted yet.
    waiting: VecDeque<(Timestamp, T)>,
    /// The keys of the last of them, which the thread doesn't have yet.
    unasked: VecDeque<K>,
    /// The rows of the first of them.
    answered: VecDeque<Arc<[R]>>,
    thread: Option<Thread<K, R>>,
}

impl<T, K, R, J> Lookups<T, K, R, J> {
    fn new(finder: Arc<dyn Finder<K, R>>, join: J) -> Self {
        Lookups {
            finder,
            join,
            waiting: VecDeque::new(),
            unasked: VecDeque::new(),
            answered: VecDeque::new(),
            thread: None,
        }
    }
}

impl<T, K, R, J: Clone> Clone for Lookups<T, K, R, J> {
    fn clone(&self) -> Self {
        Lookups::new(self.finder.clone(), self.join.clone())
    }
}

/// The connection to the thread that asks.
struct Thread<K, R> {
    questions: Sender<Vec<K>>,
    answers: ReaderThread<Answer<R>>,
    waker: Waker,
}

impl<T: 'static, K: Send + 'static, R: Send + Sync + 'static, J: Join<T, K, R>> Operator<T>
    for Lookups<T, K, R, J>
{
    type Out = J::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.join.open(context);
        let mut find = self.finder.clone().open(context)?;

        let (questions, asked) = bounded::<Vec<K>>(1);
        let answers = ReaderThread::start("tidegate-lookup", 1, context.waker(), move |outlet| {
            asked.iter().try_for_each(|keys| outlet.send(find(&keys, &outlet)?))
        })?;
        self.thread = Some(Thread { questions, answers, waker: context.waker() });
        Ok(())
    }

    fn process<C: Collector<J::Out>>(&mut self, at: Timestamp, record: T, _: &mut C) -> Result {
        self.unasked.push_back(self.join.key(&record));
        self.waiting.push_back((at, record));
        Ok(())
    }

    fn emit_gathered<C: Collector<J::Out>>(&mut self, out: &mut C) -> Result {
        let Some(thread) = &self.thread else { return Ok(()) };
        if let Received::Item(answer) = thread.answers.poll()? {
            self.answered.extend(answer);
        }

        // A key may have many rows, so the rest waits for room.
        while out.has_room()
            && let Some(rows) = self.answered.pop_front()
            && let Some((at, record)) = self.waiting.pop_front()
        {
            self.join.emit(at, record, &rows, out)?;
            if self.answered.is_empty() {
                // Input may be waiting for the room that there is now.
                thread.waker.wake();
            }
        }

        if !self.awaits() && !self.unasked.is_empty() {
            let count = self.unasked.len().min(MAX_KEYS_OF_REQUEST);
            // A thread that has failed reports that at the next poll.
            let _ = thread.questions.send(self.unasked.drain(..count).collect());
        }
        Ok(())
    }

    fn next_timer(&self) -> Option<Timestamp> {
        (!self.answered.is_empty()).then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<J::Out>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.emit_gathered(out)
    }

    fn watermark<C: Collector<J::Out>>(&mut self, _: Timestamp, out: &mut C) -> Result<Progress> {
        self.resume(out)
    }

    fn resume<C: Collector<J::Out>>(&mut self, _: &mut C) -> Result<Progress> {
        Ok(if self.awaits() { Progress::Suspended } else { Progress::Forward })
    }

    fn room(&self) -> bool {
        !self.awaits()
    }

    fn emitting(&self) -> bool {
        self.awaits()
    }

    fn awaits(&self) -> bool {
        self.waiting.len() > self.unasked.len()
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
