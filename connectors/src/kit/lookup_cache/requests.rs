//! Requests of a cache that have no answer yet. Records that need the same answer wait for one request, and share its
//! error.

use std::any::Any;
use std::collections::HashMap;
use std::hash::Hash;
use tidegate_engine::error::Error;
use tidegate_engine::sync::Mutex;
use tokio::sync::watch;

/// The result of a request for those that wait for it; `Err(None)` if its error can't be shared.
type SharedResult<V> = Result<V, Option<SharedError>>;

/// The requests in progress, by their key.
pub(super) struct OpenRequests<K, V>(Mutex<HashMap<K, WaitingRecord<V>>>);

impl<K, V> Default for OpenRequests<K, V> {
    fn default() -> Self {
        OpenRequests(Mutex::default())
    }
}

/// The way in which a record gets its answer.
pub(super) enum Role<'a, K: Hash + Eq, V> {
    /// The answer has just arrived, so it needs no request.
    Answered(V),
    /// It makes the request.
    First(FirstRecord<'a, K, V>),
    /// It waits for the request of another record.
    Waits(WaitingRecord<V>),
}

impl<K: Hash + Eq + Clone, V: Clone> OpenRequests<K, V> {
    /// Joins the request for a key, or begins one if `find` returns no answer.
    pub(super) fn join(&self, key: &K, find: impl FnOnce() -> Option<V>) -> Role<'_, K, V> {
        let mut open = self.0.lock();
        if let Some(request) = open.get(key) {
            return Role::Waits(request.clone());
        }
        // The last request may have ended since the caller searched the cache.
        if let Some(answer) = find() {
            return Role::Answered(answer);
        }

        let (result, waiting) = watch::channel(None);
        open.insert(key.clone(), WaitingRecord(waiting));
        Role::First(FirstRecord { requests: self, key: key.clone(), result })
    }
}

/// The record that makes a request. Dropping it lets another record make the request again.
pub(super) struct FirstRecord<'a, K: Hash + Eq, V> {
    requests: &'a OpenRequests<K, V>,
    key: K,
    result: watch::Sender<Option<SharedResult<V>>>,
}

impl<K: Hash + Eq, V: Clone> FirstRecord<'_, K, V> {
    /// Passes the result to all records that wait for it.
    pub(super) fn finish(self, result: Result<&V, Option<SharedError>>) {
        // Most requests have no other record that waits.
        if self.result.receiver_count() > 1 {
            self.result.send_replace(Some(result.cloned()));
        }
    }
}

impl<K: Hash + Eq, V> Drop for FirstRecord<'_, K, V> {
    fn drop(&mut self) {
        // Before the sender is dropped, which wakes the records that wait.
        self.requests.0.lock().remove(&self.key);
    }
}

/// A record that waits for the request of another one.
pub(super) struct WaitingRecord<V>(watch::Receiver<Option<SharedResult<V>>>);

impl<V> Clone for WaitingRecord<V> {
    fn clone(&self) -> Self {
        WaitingRecord(self.0.clone())
    }
}

impl<V: Clone> WaitingRecord<V> {
    /// Waits for the result. Returns `None` if the request was given up.
    pub(super) async fn result(mut self) -> Option<SharedResult<V>> {
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }
}

/// An error that several records can have. Others than these can't be cloned in general.
#[derive(Clone)]
pub(super) enum SharedError {
    Error(Error),
    Text(String),
    Constant(&'static str),
}

impl SharedError {
    pub(super) fn of<E: 'static>(error: &E) -> Option<Self> {
        let error: &dyn Any = error;
        error
            .downcast_ref()
            .cloned()
            .map(SharedError::Error)
            .or_else(|| error.downcast_ref().cloned().map(SharedError::Text))
            .or_else(|| error.downcast_ref().copied().map(SharedError::Constant))
    }

    /// Returns the error in the type that it had.
    pub(super) fn into_error<E: 'static>(self) -> Option<E> {
        let error: Box<dyn Any> = match self {
            SharedError::Error(error) => Box::new(error),
            SharedError::Text(text) => Box::new(text),
            SharedError::Constant(text) => Box::new(text),
        };
        error.downcast().ok().map(|error| *error)
    }
}
