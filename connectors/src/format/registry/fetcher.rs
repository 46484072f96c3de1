//! Fetches schemas by id for all subtasks of a process. Its thread runs only while a subtask waits.

use super::client::{Client, Failure, Settings};
use super::ids::SchemaId;
use super::schemas::RegisteredSchema;
use std::collections::HashMap;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use tidegate_engine::sync::Mutex;
use tidegate_engine::waker::Waker;

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The time after which a request ends if no subtask has asked for its result.
const INTEREST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for which a rejection is remembered.
const REJECTION_RETENTION: Duration = Duration::from_secs(10);

/// The time after an id that doesn't exist in which others get no retries. Otherwise each message in another format would
/// stop its partition for 30 s.
const NO_RETRY_TIME: Duration = Duration::from_secs(60);

/// An id, and the subject that chooses its context.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key {
    pub id: SchemaId,
    pub subject: String,
}

/// The state of an id.
pub(super) enum Lookup {
    Found(Arc<RegisteredSchema>),
    /// The request is under way. During an outage, this has its reason.
    Waiting(Option<String>),
    Failed(Failure),
}

struct Request {
    wakers: Vec<Arc<Waker>>,
    last_asked: Instant,
    next_try: Instant,
    unknown_since: Option<Instant>,
    outage: Option<String>,
}

#[derive(Default)]
struct State {
    /// Ids never change their meaning, so these stay.
    found: HashMap<Key, Arc<RegisteredSchema>>,
    rejected: HashMap<Key, (Instant, Failure)>,
    requests: HashMap<Key, Request>,
    last_unknown_id: Option<Instant>,
    thread: Option<Thread>,
}

pub(super) struct Fetcher {
    pub settings: Settings,
    state: Mutex<State>,
}

impl Fetcher {
    pub fn new(settings: Settings) -> Arc<Self> {
        Arc::new(Fetcher { settings, state: Mutex::default() })
    }

    /// Returns a schema, or requests it. The waker is called when the request has ended.
    pub fn look_up(self: &Arc<Self>, key: Key, waker: &Arc<Waker>) -> Lookup {
        let mut state = self.state.lock();
        if let Some(schema) = state.found.get(&key) {
            return Lookup::Found(schema.clone());
        }
        if let Some((at, failure)) = state.rejected.get(&key)
            && at.elapsed() < REJECTION_RETENTION
        {
            return Lookup::Failed(failure.clone());
        }

        match &state.thread {
            Some(_) if state.requests.contains_key(&key) => {}
            // The thread may be parked until the retry of another request.
            Some(thread) => thread.unpark(),
            None => {
                let fetcher = self.clone();
                match thread::Builder::new()
                    .name("tidegate-schemas".into())
                    .spawn(move || fetcher.run())
                {
                    Ok(started) => state.thread = Some(started.thread().clone()),
                    Err(error) => {
                        return Lookup::Waiting(Some(format!("could not start a thread: {error}")));
                    }
                }
            }
        }

        let now = Instant::now();
        let request = state.requests.entry(key).or_insert(Request {
            wakers: Vec::new(),
            last_asked: now,
            next_try: now,
            unknown_since: None,
            outage: None,
        });
        request.last_asked = now;
        if !request.wakers.iter().any(|known| Arc::ptr_eq(known, waker)) {
            request.wakers.push(waker.clone());
        }
        Lookup::Waiting(request.outage.clone())
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub fn insert(&self, key: Key, schema: RegisteredSchema) {
        self.state.lock().found.insert(key, Arc::new(schema));
    }

    fn run(&self) {
        let mut client = Client::new(&self.settings);
        while let Some((due, key)) = self.next_request() {
            if let Some(delay) = due.checked_duration_since(Instant::now()) {
                thread::park_timeout(delay);
                continue;
            }

            let fetched = match &mut client {
                Ok(client) => client.fetch(key.id, &key.subject),
                Err(failure) => Err(failure.clone()),
            };
            self.record(key, fetched).iter().for_each(|waker| waker.wake());
        }
    }

    /// Returns the request that is due next; `None` ends the thread.
    fn next_request(&self) -> Option<(Instant, Key)> {
        let mut state = self.state.lock();
        state.requests.retain(|_, request| request.last_asked.elapsed() < INTEREST_TIMEOUT);
        state.rejected.retain(|_, (at, _)| at.elapsed() < REJECTION_RETENTION);

        let next =
            state.requests.iter().map(|(key, request)| (request.next_try, key.clone())).min();
        if next.is_none() {
            state.thread = None;
        }
        next
    }

    /// Records the outcome of one try. Returns the wakers of a request that has ended.
    fn record(&self, key: Key, fetched: Result<RegisteredSchema, Failure>) -> Vec<Arc<Waker>> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let mut request = state.requests.remove(&key).expect("only this thread removes requests");
        let may_lag = state.last_unknown_id.is_none_or(|at| at.elapsed() > NO_RETRY_TIME)
            && now - request.unknown_since.unwrap_or(now) < self.settings.unknown_id_timeout;

        match fetched {
            Err(Failure::Unavailable(reason)) => {
                request.outage = Some(reason);
                request.unknown_since = None;
            }
            Err(Failure::Rejected(404, _) | Failure::MissingReference(_)) if may_lag => {
                request.outage = None;
                request.unknown_since.get_or_insert_with(|| {
                    tracing::warn!(
                        "schema {} or one that it references not found at {}, retrying; its partition waits", key.id,
                        self.settings.addresses()
                    );
                    now
                });
            }
            Err(failure) => {
                state.last_unknown_id = Some(now);
                state.rejected.insert(key, (now, failure));
                return request.wakers;
            }
            Ok(schema) => {
                state.found.insert(key, Arc::new(schema));
                return request.wakers;
            }
        }

        request.next_try = now + RETRY_DELAY;
        state.requests.insert(key, request);
        Vec::new()
    }
}
