//! Runs the work of a connection on a separate thread, because the client waits for a lost server without any limit.

use super::failure::Failure;
use crate::kit::client::Client;
use crossbeam_channel::{bounded, never, select};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, catch};
use tidegate_engine::sync::Mutex;

/// Time that a server has for its answer once the sink is dropped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Longest interval between two checks of the current statement.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Time after which a statement without an answer counts as an outage. Most statements take less.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Most threads that may wait for one server that doesn't answer. Each has a connection.
const MAX_ABANDONED: usize = 8;

/// The threads whose callers have given up, with the servers that they wait for.
static ABANDONED: Mutex<Vec<(String, Weak<()>)>> = Mutex::new(Vec::new());

/// Returns the number of threads that still wait for a server after their callers have given up.
fn count_abandoned(server: &str) -> usize {
    let mut abandoned = ABANDONED.lock();
    abandoned.retain(|(_, thread)| thread.strong_count() > 0);
    abandoned.iter().filter(|(other, _)| other == server).count()
}

fn abandon(server: &str, thread: Weak<()>) {
    ABANDONED.lock().push((server.to_owned(), thread));
}

/// Start of the current statement; `None` once the caller has given up. Connecting counts as a statement.
#[derive(Clone, Debug)]
pub(super) struct StatementTimer(Arc<Mutex<Option<Instant>>>);

impl StatementTimer {
    fn start() -> Self {
        StatementTimer(Arc::new(Mutex::new(Some(Instant::now()))))
    }

    /// Restarts the timer for the next statement. Fails if the caller has given up: a late `COMMIT` would surprise it.
    pub(super) fn restart(&self) -> Result<(), Failure> {
        let mut began = self.0.lock();
        let waited = began.replace(Instant::now());
        if waited.is_none() {
            *began = None;
            return Err(Failure::NoAnswer(Duration::ZERO));
        }
        Ok(())
    }

    /// Returns how long the current statement has taken.
    fn elapsed(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Gives up if the current statement has taken at least `limit`. Returns the time that it has taken then.
    fn expire(&self, limit: Duration) -> Option<Duration> {
        let mut began = self.0.lock();
        let late = began.map(|began| began.elapsed()).filter(|elapsed| *elapsed >= limit)?;
        *began = None;
        Some(late)
    }
}

/// Runs `work` on a separate thread, which may outlive this call. Fails if a statement takes longer than `limit`, or
/// if the work takes longer than [`CLOSE_TIMEOUT`] once `closed` is disconnected. Reports a long wait as an outage.
pub(super) fn run<R: Send + 'static>(
    limit: Duration,
    Client { outage, closed }: &Client,
    work: impl FnOnce(StatementTimer) -> Result<R, Failure> + Send + 'static,
) -> Result<R, Failure> {
    if count_abandoned(outage.servers()) >= MAX_ABANDONED {
        return Err(Failure::NoAnswer(Duration::ZERO));
    }

    let timer = StatementTimer::start();
    // The thread holds `alive` until it exits, so the weak handle tells if an abandoned one still waits.
    let alive = Arc::new(());
    let thread = Arc::downgrade(&alive);
    let (send, done) = bounded(1);
    let statements = timer.clone();
    thread::Builder::new()
        .name("tidegate-postgres".into())
        .spawn(move || {
            let _alive = alive;
            // Fails if the caller has given up.
            let _ = send.send(catch(|| Ok(work(statements))));
        })
        .map_err(|error| {
            Failure::Final(Error::external(format_args!(
                "could not start a thread for the database: {error}"
            )))
        })?;

    let mut closed = closed.clone();
    let mut closing: Option<Instant> = None;
    loop {
        let rest = limit.saturating_sub(timer.elapsed());
        select! {
            recv(done) -> result => {
                let lost = |_| Err(Error::internal("the thread for the database is gone"));
                return result.unwrap_or_else(lost).map_err(Failure::Final)?;
            }
            recv(closed) -> _ => {
                closing = Some(Instant::now());
                // A disconnected channel is always ready, so the loop would spin.
                closed = never();
            }
            default(rest.min(CHECK_INTERVAL)) => {}
        }

        let is_late = closing.is_some_and(|at| at.elapsed() >= CLOSE_TIMEOUT);
        if let Some(waited) = timer.expire(if is_late { Duration::ZERO } else { limit }) {
            abandon(outage.servers(), thread);
            return Err(Failure::NoAnswer(waited));
        }

        let waited = timer.elapsed();
        if waited >= ANSWER_LIMIT {
            outage.unanswered(waited, ": a statement has no answer");
        }
    }
}
