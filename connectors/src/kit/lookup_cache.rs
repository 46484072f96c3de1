//! A cache for the answers of other systems, which many records need.

mod requests;

use quick_cache::sync::Cache;
use requests::{OpenRequests, Role, SharedError};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::time::Timestamp;

#[doc(no_inline)]
pub use tidegate_engine::clock::Clock;

/// Keeps answers for calls of [`async_map`](tidegate_engine::api::DataStream::async_map), by their question.
///
/// Clones share the answers, and so do all subtasks of a process. Records that need the same answer at the same time
/// wait for one call, and share its error if that is an [`Error`](tidegate_engine::error::Error) or text. With other types
/// of errors, they call again, all at the same time. Errors are not kept. A full cache drops answers that were not used
/// recently.
///
/// ```
/// use std::sync::atomic::{AtomicU32, Ordering};
/// use tidegate::connectors::LookupCache;
/// use tidegate::{prelude::*, testing};
///
/// static CALLS: AtomicU32 = AtomicU32::new(0);
///
/// async fn country_of(city: String) -> Result<&'static str> {
///     CALLS.fetch_add(1, Ordering::SeqCst); // asks a service
///     Ok(if city == "Kiel" { "Germany" } else { "Norway" })
/// }
///
/// let countries = LookupCache::new(10_000).time_to_live(Duration::from_secs(600));
/// let output = testing::run(1, |env| {
///     let cities = env.source("cities", Values::new(["Kiel", "Oslo", "Kiel"]));
///     cities.map(str::to_owned).async_map(move |city| {
///         let countries = countries.clone();
///         async move { countries.get(city, country_of).await }
///     })
/// })?;
/// assert_eq!(output.values(), ["Germany", "Norway", "Germany"]);
/// assert_eq!(CALLS.load(Ordering::SeqCst), 2);
/// # Ok::<(), Error>(())
/// ```
pub struct LookupCache<K, V> {
    answers: Arc<Cache<K, (Timestamp, V)>>,
    requests: Arc<OpenRequests<K, V>>,
    time_to_live: Duration,
    clock: Clock,
}

impl<K, V> Clone for LookupCache<K, V> {
    fn clone(&self) -> Self {
        LookupCache {
            answers: self.answers.clone(),
            requests: self.requests.clone(),
            time_to_live: self.time_to_live,
            clock: self.clock.clone(),
        }
    }
}

impl<K, V> LookupCache<K, V>
where
    K: Hash + Eq + Clone,
    V: Clone,
{
    /// Creates a cache for at most this number of answers. By default, they never expire.
    ///
    /// ```
    /// # use tidegate::connectors::LookupCache;
    /// let countries = LookupCache::<String, String>::new(10_000);
    /// ```
    pub fn new(answers: usize) -> Self {
        LookupCache {
            answers: Arc::new(Cache::new(answers.max(1))),
            requests: Arc::default(),
            time_to_live: Duration::MAX,
            clock: Clock::System,
        }
    }

    /// Sets the time after which an answer expires.
    ///
    /// ```
    /// # use tidegate::{connectors::LookupCache, prelude::*};
    /// let prices = LookupCache::<String, u64>::new(10_000).time_to_live(Duration::from_secs(60));
    /// ```
    pub fn time_to_live(mut self, time: Duration) -> Self {
        self.time_to_live = time;
        self
    }

    /// Sets the clock by which answers expire. Tests can move a manual one.
    ///
    /// ```
    /// # use tidegate::{connectors::lookup_cache::{Clock, LookupCache}, prelude::*};
    /// let clock = Clock::manual(Timestamp(0));
    /// let prices = LookupCache::<String, u64>::new(10_000).clock(clock.clone());
    /// clock.advance(Duration::from_secs(60));
    /// ```
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Returns the answer for a key. Calls `ask` if the cache has none, or if it has expired.
    ///
    /// ```
    /// # use tidegate::{connectors::LookupCache, prelude::*};
    /// # async fn look_up() -> Result<()> {
    /// let squares = LookupCache::new(100);
    /// let square = squares.get(12, |n: u64| async move { Ok::<u64, Error>(n * n) }).await?;
    /// assert_eq!(square, 144);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn get<E, F>(&self, key: K, ask: impl FnOnce(K) -> F) -> Result<V, E>
    where
        E: 'static,
        F: Future<Output = Result<V, E>>,
    {
        loop {
            if let Some(answer) = self.find(&key) {
                return Ok(answer);
            }

            match self.requests.join(&key, || self.find(&key)) {
                Role::Answered(answer) => return Ok(answer),
                Role::First(request) => {
                    let result = self.request(key, ask).await;
                    request.finish(result.as_ref().map_err(SharedError::of));
                    return result;
                }
                Role::Waits(request) => match request.result().await {
                    Some(Ok(answer)) => return Ok(answer),
                    Some(Err(shared)) => match shared.and_then(SharedError::into_error) {
                        Some(error) => return Err(error),
                        // The error can't be shared, so all records call together. In turns, the last ones would time out.
                        None => return self.request(key, ask).await,
                    },
                    // The record that made the call was given up, so another one must call.
                    None => {}
                },
            }
        }
    }

    /// Returns the answer for a key if the cache has one that has not expired.
    pub(super) fn find(&self, key: &K) -> Option<V> {
        let (at, answer) = self.answers.get(key)?;
        (self.clock.monotonic() < at + self.time_to_live).then_some(answer)
    }

    /// Keeps an answer that was requested at this time of the monotonic clock.
    pub(super) fn insert(&self, key: K, asked_at: Timestamp, answer: V) {
        self.answers.insert(key, (asked_at, answer));
    }

    /// Calls `ask`, and keeps its answer.
    async fn request<E, F>(&self, key: K, ask: impl FnOnce(K) -> F) -> Result<V, E>
    where
        F: Future<Output = Result<V, E>>,
    {
        let now = self.clock.monotonic();
        let answer = ask(key.clone()).await?;
        self.insert(key, now, answer.clone());
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::task::{Context, Poll, Waker};
    use tidegate_engine::error::Error;

    fn now<F: Future>(future: F) -> F::Output {
        match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => output,
            Poll::Pending => panic!("it waits"),
        }
    }

    #[test]
    fn answers_expire_and_errors_are_not_kept() {
        let clock = Clock::manual(Timestamp(0));
        let cache = LookupCache::new(10).time_to_live(Duration::from_millis(100));
        let cache = cache.clock(clock.clone());
        let calls = Cell::new(0);
        let ask = |key: u32| {
            calls.set(calls.get() + 1);
            std::future::ready(if calls.get() == 1 { Err("down") } else { Ok(key * 10) })
        };
        assert_eq!(now(cache.get(7, ask)), Err("down"));
        assert_eq!(now(cache.get(7, ask)), Ok(70));
        assert_eq!(now(cache.get(7, ask)), Ok(70));
        assert_eq!(calls.get(), 2);
        clock.advance(Duration::from_millis(100));
        assert_eq!(now(cache.get(7, ask)), Ok(70));
        assert_eq!(calls.get(), 3);
    }

    /// Lets 50 records wait for a service that then fails. Returns their results and the number of calls.
    fn wait_for_failure<E: Clone + 'static>(error: &E) -> (Vec<Result<u32, E>>, u32) {
        let cache = LookupCache::<u32, u32>::new(10);
        let (calls, is_down) = (&Cell::new(0), &Cell::new(false));
        let ask = move |_| {
            calls.set(calls.get() + 1);
            poll_fn(
                move |_| {
                    if is_down.get() { Poll::Ready(Err(error.clone())) } else { Poll::Pending }
                },
            )
        };
        let mut waiting: Vec<_> = (0..50).map(|_| Box::pin(cache.get(7, ask))).collect();
        let mut context = Context::from_waker(Waker::noop());
        for call in &mut waiting {
            assert!(call.as_mut().poll(&mut context).is_pending());
        }
        is_down.set(true);
        let results = waiting.into_iter().map(now).collect();
        (results, calls.get())
    }

    #[test]
    fn records_that_wait_for_the_same_call_share_its_error() {
        let (results, calls) = wait_for_failure(&"down");
        assert_eq!((results, calls), (vec![Err("down"); 50], 1));
        let (results, calls) = wait_for_failure(&"down".to_owned());
        assert_eq!((results, calls), (vec![Err("down".to_owned()); 50], 1));
        let error = Error::external("down");
        let (results, calls) = wait_for_failure(&error);
        assert_eq!((results, calls), (vec![Err(error); 50], 1));
        // Nothing can clone an error of any type, so each record calls for itself, and none waits for another one.
        let (results, calls) = wait_for_failure(&Poll::Ready(503));
        assert_eq!((results, calls), (vec![Err(Poll::Ready(503)); 50], 50));
    }

    #[test]
    fn another_record_calls_if_the_first_one_is_given_up() {
        let cache = LookupCache::<u32, u32>::new(10);
        let mut context = Context::from_waker(Waker::noop());
        let mut first = Box::pin(cache.get(7, |_| std::future::pending::<Result<u32, Error>>()));
        assert!(first.as_mut().poll(&mut context).is_pending());
        let mut second = Box::pin(cache.get(7, |key| async move { Ok::<_, Error>(key * 10) }));
        assert!(second.as_mut().poll(&mut context).is_pending());
        drop(first);
        assert_eq!(now(second), Ok(70));
    }
}
