//! A source that runs a user's future. Under backpressure, emitting a record waits.

use crate::basic::emitted::{Emitter, RestoredFunction};
use crate::kit::late_type::LateType;
use context::{Shared, State};
use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use std::fmt::Display;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll as Ready;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result, catch};
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::sync::Mutex;
use tokio::sync::{Notify, oneshot};

mod context;

pub use context::AsyncSourceContext;

/// Longest wait of a reader. Usually its waker ends it earlier.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(60);
/// Longest wait at the end of a job for a future that blocks its thread.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A source that runs a future for its records, until the future is complete.
///
/// Each subtask has its own future and its own thread, with a tokio runtime. An error or a panic of the future fails
/// the job. Once `collect` has returned, only a crash can lose the record: a clean stop processes it first.
///
/// ```
/// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
/// use tidegate::{prelude::*, testing};
///
/// let ticks = AsyncSource::new(|mut ctx: AsyncSourceContext<u64>| async move {
///     for n in 0..10 {
///         let now = ctx.processing_time();
///         ctx.collect_with_timestamp(n, now).await;
///     }
///     Ok::<(), Error>(())
/// });
/// let output = testing::run(1, |env| env.source("ticks", ticks))?;
/// assert_eq!(output.len(), 10);
/// # Ok::<(), Error>(())
/// ```
pub struct AsyncSource<T, F> {
    function: Arc<F>,
    bounded: bool,
    replayable: bool,
    item: PhantomData<fn() -> T>,
}

impl<T, E, F, Fut> AsyncSource<T, F>
where
    T: Send + 'static,
    E: Display,
    F: Fn(AsyncSourceContext<T>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>>,
{
    /// Creates a source that runs the future that `function` returns.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// let greetings = AsyncSource::new(|mut ctx: AsyncSourceContext<&str>| async move {
    ///     ctx.collect("hello").await;
    ///     Err("the line is dead")
    /// });
    /// let error = testing::run(1, |env| env.source("greetings", greetings)).err();
    /// assert!(error.is_some_and(|error| error.to_string().contains("the line is dead")));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(function: F) -> Self {
        AsyncSource {
            function: Arc::new(function),
            bounded: true,
            replayable: false,
            item: PhantomData,
        }
    }

    /// Declares that the future never completes.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{operator::Source, prelude::*};
    ///
    /// let ones = AsyncSource::new(|mut ctx: AsyncSourceContext<u8>| async move {
    ///     loop {
    ///         ctx.collect(1).await;
    ///     }
    ///     #[allow(unreachable_code)]
    ///     Ok::<(), Error>(())
    /// });
    /// assert!(!ones.unbounded().bounded());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn unbounded(mut self) -> Self {
        self.bounded = false;
        self
    }

    /// Declares that a new future can repeat the records: from the position that was set last, or from the beginning if
    /// none was set, in the same order.
    ///
    /// After a recovery, the source skips the records that the checkpoint covers. Its parallelism must stay the same. A
    /// future that is not replayable starts from the beginning.
    ///
    /// ```
    /// use tidegate::connectors::{AsyncSource, AsyncSourceContext};
    /// use tidegate::{operator::Source, prelude::*};
    ///
    /// let primes = AsyncSource::new(|mut ctx: AsyncSourceContext<u8>| async move {
    ///     for prime in [2, 3, 5, 7] {
    ///         ctx.collect(prime).await;
    ///     }
    ///     Ok::<(), Error>(())
    /// });
    /// assert!(Source::replayable(&primes.replayable()));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn replayable(mut self) -> Self {
        self.replayable = true;
        self
    }
}

impl<T, E, F, Fut> Source for AsyncSource<T, F>
where
    T: Send + 'static,
    E: Display,
    F: Fn(AsyncSourceContext<T>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>>,
{
    type Item = T;
    type Reader = AsyncReader<T>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<AsyncReader<T>> {
        let begin = RestoredFunction::find(context, self.replayable)?;
        let restored = begin.position.clone();
        let done = begin.done;
        let state = State {
            waiting: Vec::new(),
            is_awaited: false,
            is_paused: false,
            ended: done.then_some(Ok(())),
        };
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            room: Notify::new(),
            waker: context.waker(),
        });

        let subtask = context.subtask();
        let parallelism = context.parallelism();
        let clock = context.clock();
        let source_context =
            AsyncSourceContext { shared: shared.clone(), clock, subtask, parallelism, restored };

        let (stop, stopped) = oneshot::channel();
        let (ending, ended) = bounded::<()>(0);
        let function = self.function.clone();
        let thread_shared = shared.clone();
        let late_type = LateType::current();
        let spawned = thread::Builder::new().name("tidegate-async".into()).spawn(move || {
            // The function finished before the checkpoint; a second run would repeat its records.
            if done {
                return;
            }

            let result = catch(|| run(|| function(source_context), late_type, stopped));
            thread_shared.change(|state| {
                state.ended = Some(result);
                state.is_awaited = true;
            });
            // Last, because `AsyncReader::drop` joins this thread once the channel closes.
            drop(ending);
        });
        let thread = spawned.map_err(|error| {
            Error::external(format_args!("can't start a thread for an async source: {error}"))
        })?;

        Ok(AsyncReader {
            shared,
            stop: Some(stop),
            thread: Some(thread),
            ended,
            emitter: Emitter::begin(begin),
            emitted: 0,
            subtask,
            parallelism,
            replayable: self.replayable,
        })
    }

    fn bounded(&self) -> bool {
        self.bounded
    }

    fn replayable(&self) -> bool {
        self.replayable
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("function")
    }
}

/// Runs the future until it is complete or the subtask is dropped.
fn run<E: Display, Fut: Future<Output = Result<(), E>>>(
    make: impl FnOnce() -> Fut,
    late_type: LateType,
    mut stopped: oneshot::Receiver<()>,
) -> Result {
    // Any thread of the runtime may read a row of SQL.
    late_type.adopt();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().on_thread_start(move || late_type.adopt());
    let runtime = builder.build().map_err(|error| {
        Error::external(format_args!("can't start the runtime of an async source: {error}"))
    })?;

    let future = async {
        // Inside of the runtime, so that the function may create timers and clients before its first await.
        let mut future = pin!(make());
        poll_fn(|cx| match pin!(&mut stopped).poll(cx) {
            // The reader was dropped, so the result isn't needed.
            Ready::Ready(_) => Ready::Ready(Ok(())),
            Ready::Pending => future.as_mut().poll(cx),
        })
        .await
    };
    runtime.block_on(future).map_err(Error::user)
}

/// Emits the records of one subtask's future.
pub struct AsyncReader<T> {
    shared: Arc<Shared<T>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    ended: Receiver<()>,
    emitter: Emitter<T>,
    emitted: u64,
    subtask: u32,
    parallelism: u32,
    replayable: bool,
}

impl<T: Send + 'static> SourceReader for AsyncReader<T> {
    type Item = T;

    fn poll<C: Collector<T>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if self.emitter.queue.is_empty() {
            let mut state = self.shared.state.lock();
            if state.waiting.is_empty() {
                if let Some(ended) = state.ended.clone() {
                    return ended.map(|()| Poll::End);
                }
                state.is_awaited = true;
                return Ok(Poll::Wait(MAX_IDLE_WAIT));
            }

            self.emitter.queue.extend(state.waiting.drain(..));
            // Unlocked first, because the woken future needs the lock immediately.
            drop(state);
            self.shared.room.notify_one();
        }

        let records = self.emitter.emit(budget, out)?;
        self.emitted += records as u64;
        Ok(Poll::Read(records))
    }

    fn position(&self) -> String {
        format!("record {} of subtask {}", self.emitted, self.subtask)
    }

    fn pause_intake(&mut self, is_paused: bool) {
        self.shared.state.lock().is_paused = is_paused;
        self.shared.room.notify_one();
    }

    fn holds_input(&self) -> bool {
        let is_empty =
            || self.emitter.queue.is_empty() && self.shared.state.lock().waiting.is_empty();
        !self.replayable && !is_empty()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        let saved = self.emitter.save(self.subtask, self.parallelism, self.replayable)?;
        Ok(vec![saved])
    }

    fn positions(&self) -> Vec<String> {
        if self.replayable { vec![self.emitter.position()] } else { Vec::new() }
    }
}

impl<T> Drop for AsyncReader<T> {
    fn drop(&mut self) {
        // Ends the future at its next await.
        self.stop = None;
        let Some(thread) = self.thread.take() else {
            return;
        };

        // Nothing is ever sent over this channel: it closes when the future is dropped.
        if self.ended.recv_timeout(STOP_TIMEOUT) != Err(RecvTimeoutError::Timeout) {
            let _ = thread.join();
        } else {
            tracing::warn!(
                "could not stop the thread of an async source: its future blocks; the thread is left running"
            );
        }
    }
}

#[cfg(test)]
mod tests;
