//! Runs the work of a connection on a separate thread, because a client may wait for a lost server without any limit.

use super::client::Client;
use crossbeam_channel::{Sender, bounded, never, select};
use std::cell::Cell;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, catch};
use tidegate_engine::sync::Mutex;

/// Time that a server has for its answer once the subtask has ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Longest interval between two checks of the current request.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which a request without an answer counts as an outage. Most requests take less.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Most threads that may wait for one server that doesn't answer. Each has a connection.
const MAX_ABANDONED: usize = 8;

/// The threads whose callers have given up, with the servers that they wait for.
static ABANDONED: Mutex<Vec<(String, Weak<()>)>> = Mutex::new(Vec::new());

/// A thread that does each work that it is sent, and ends with its channel.
type Worker = Sender<Box<dyn FnOnce() + Send>>;

thread_local! {
    /// A new thread for each request would take longer than many lookups do.
    static IDLE_WORKER: Cell<Option<Worker>> = const { Cell::new(None) };
}

fn start_worker() -> Result<Worker, Error> {
    let (worker, queue): (Worker, _) = bounded(1);
    let spawned = thread::Builder::new()
        .name("tidegate-request".into())
        .spawn(move || queue.iter().for_each(|work| work()));
    spawned.map(|_| worker).map_err(|error| {
        Error::external(format_args!("could not start a thread for a request: {error}"))
    })
}

/// Returns the number of threads that still wait for a server after their callers have given up.
fn count_abandoned(server: &str) -> usize {
    let mut abandoned = ABANDONED.lock();
    abandoned.retain(|(_, thread)| thread.strong_count() > 0);
    abandoned.iter().filter(|(other, _)| other == server).count()
}

fn abandon(server: &str, thread: Weak<()>) {
    ABANDONED.lock().push((server.to_owned(), thread));
}

/// The server has not answered for this long.
pub(crate) struct NoAnswer(pub Duration);

/// Start of the current request; `None` once the caller has given up. Connecting counts as a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestTimer(Arc<Mutex<Option<Instant>>>);

impl RequestTimer {
    fn start() -> Self {
        RequestTimer(Arc::new(Mutex::new(Some(Instant::now()))))
    }

    /// Restarts the timer for the next request. Fails if the caller has given up: a late `COMMIT` would surprise it.
    pub(crate) fn restart(&self) -> Result<(), NoAnswer> {
        let mut began = self.0.lock();
        let waited = began.replace(Instant::now());
        if waited.is_none() {
            *began = None;
            return Err(NoAnswer(Duration::ZERO));
        }
        Ok(())
    }

    /// Returns how long the current request has taken.
    fn elapsed(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Gives up if the current request has taken at least `limit`. Returns the time that it has taken then.
    fn expire(&self, limit: Duration) -> Option<Duration> {
        let mut began = self.0.lock();
        let late = began.map(|began| began.elapsed()).filter(|elapsed| *elapsed >= limit)?;
        *began = None;
        Some(late)
    }
}

/// Runs `work` on a separate thread, which may outlive this call. Fails if a request takes longer than `limit`, or
/// if the work takes longer than [`CLOSE_TIMEOUT`] once `closed` is disconnected. Reports a long wait as an outage.
pub(crate) fn run<R: Send + 'static, F: From<NoAnswer> + From<Error> + Send + 'static>(
    limit: Duration,
    Client { outage, closed }: &Client,
    work: impl FnOnce(RequestTimer) -> Result<R, F> + Send + 'static,
) -> Result<R, F> {
    if count_abandoned(outage.servers()) >= MAX_ABANDONED {
        return Err(NoAnswer(Duration::ZERO).into());
    }

    let timer = RequestTimer::start();
    // The thread holds `alive` until its work ends, so the weak handle tells if an abandoned one still waits.
    let alive = Arc::new(());
    let thread = Arc::downgrade(&alive);
    let (send, done) = bounded(1);
    let requests = timer.clone();
    let worker = IDLE_WORKER.take().map_or_else(start_worker, Ok)?;
    // If the thread is gone, `done` tells that.
    let _ = worker.send(Box::new(move || {
        let _alive = alive;
        // Fails if the caller has given up.
        let _ = send.send(catch(|| Ok(work(requests))));
    }));

    let mut closed = closed.clone();
    let mut closing: Option<Instant> = None;
    loop {
        let rest = limit.saturating_sub(timer.elapsed());
        select! {
            recv(done) -> result => {
                IDLE_WORKER.set(Some(worker));
                let lost = |_| Err(Error::internal("the thread of a request is gone"));
                return result.unwrap_or_else(lost)?;
            }
            recv(closed) -> _ => {
                closing = Some(Instant::now());
                // A disconnected channel is always ready, so the loop would spin.
                closed = never();
            }
            default(rest.min(CHECK_INTERVAL)) => {}
        }

        // Subtasks end one after the other, so none waits again for a server that hangs already.
        let allowed = match closing {
            None => limit,
            Some(at) if at.elapsed() >= CLOSE_TIMEOUT || outage.lasts() => Duration::ZERO,
            Some(_) => CLOSE_TIMEOUT,
        };
        if let Some(waited) = timer.expire(allowed) {
            abandon(outage.servers(), thread);
            return Err(NoAnswer(waited).into());
        }

        let waited = timer.elapsed();
        if waited >= ANSWER_LIMIT {
            outage.unanswered(waited, ": a request has no answer");
        }
    }
}
