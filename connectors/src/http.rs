//! Sends records to HTTP services: as a sink, or to ask for an answer.

mod address;
mod client;
mod connection;
mod error;
mod keys;
#[cfg(test)]
mod tests;
mod unanswered;
mod writer;

pub use client::{HttpAnswer, HttpClient, retry};
pub use error::HttpError;
pub use writer::HttpWriter;

use crate::kit::dead_letters::OnError;
use keys::Keys;
use serde::Serialize;
use std::sync::OnceLock;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{StateParameters, codec};
use tidegate_engine::error::Result;
use tidegate_engine::hash::random;
use tidegate_engine::metrics::Descriptions;
use tidegate_engine::operators::AsyncSettings;
use tidegate_engine::sink::{RecoveryContext, Sink};

pub(crate) const METRICS: Descriptions = &[
    ("http.failures", "Requests to the service that have failed."),
    ("http.requests", "Requests to the service, with their repetitions."),
    ("http.silence.seconds", "Seconds since the service answered last; 0 while it does."),
];

/// Default number of retries after the first attempt.
const DEFAULT_RETRIES: u32 = 3;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Default timeout for one attempt.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Default for the requests in flight in each subtask.
const MAX_REQUESTS_IN_FLIGHT: usize = 50;
/// Default limit for the body of an answer.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// Delivers each record as JSON to an HTTP service, at least once.
///
/// An answer with a status from 200 to 299 means that the record is delivered. Requests without a whole answer, and
/// those with the status 408, 425, 429 or 5xx, are made again. By default there are three retries, after pauses of 100
/// ms to 2 s, or longer if the service asks for it with `Retry-After`, up to a minute. Then, or after any other answer,
/// the record can't be delivered: [`on_error`](Self::on_error) decides. The status 409 to a repeated request means that
/// the service still processes the first one, so it is made again, too.
///
/// Each subtask has up to 50 requests in flight, in any order. They are part of the checkpoint, which doesn't wait for
/// them. After a recovery they are made again, as are those for records after the checkpoint.
///
/// Each request has a header `Idempotency-Key`, by which the service can ignore repetitions. The key stays the same
/// over retries and recoveries, with two exceptions: the process died before its first checkpoint was complete, or
/// another subtask sends the record, as after a change of the parallelism. [`HttpClient::key`] makes a key of the
/// record alone.
///
/// ```no_run
/// use tidegate::{connectors::HttpSink, prelude::*};
///
/// let env = StreamEnv::from_args()?;
/// env.source("orders", FileSource::json_lines::<String>("orders"))
///     .sink("callback", HttpSink::json("https://example.com/orders"));
/// env.execute("orders")?;
/// # Ok::<(), Error>(())
/// ```
pub struct HttpSink<T> {
    client: HttpClient<T>,
    retries: u32,
    pauses: (Duration, Duration),
    timeout: Duration,
    capacity: usize,
    on_error: OnError,
    /// Tells the keys of this job from those of other starts. Later attempts in this process use it too.
    run: OnceLock<u64>,
}

impl<T: Serialize> HttpSink<T> {
    /// Creates a sink that sends each record with `POST` to this URL.
    ///
    /// ```
    /// # use tidegate::connectors::HttpSink;
    /// let orders = HttpSink::<u64>::json("https://example.com/orders");
    /// ```
    pub fn json(url: impl Into<String>) -> Self {
        HttpSink::new(HttpClient::json(url))
    }

    /// Creates a sink from a client, which sets method, headers, tokens, keys and allowed addresses.
    ///
    /// ```
    /// # use std::{io::{Read, Write}, net::TcpListener, thread};
    /// use tidegate::{connectors::http::{HttpClient, HttpSink}, prelude::*};
    ///
    /// # let server = TcpListener::bind("127.0.0.1:0")?;
    /// # let url = format!("http://{}", server.local_addr()?);
    /// # let received = thread::spawn(move || {
    /// #     let (mut connection, mut request) = (server.accept().unwrap().0, String::new());
    /// #     while !request.ends_with("\"tea\"") {
    /// #         let mut bytes = [0; 999];
    /// #         let length = connection.read(&mut bytes).unwrap();
    /// #         request += std::str::from_utf8(&bytes[..length]).unwrap();
    /// #     }
    /// #     connection.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
    /// #     request
    /// # });
    /// let orders = HttpClient::json(url).bearer_token("secret").allow_local(true);
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("orders", Values::new(["tea".to_owned()])).sink("callback", HttpSink::new(orders));
    /// env.execute("orders")?;
    /// assert!(received.join().unwrap().contains("authorization: Bearer secret"));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(client: HttpClient<T>) -> Self {
        HttpSink {
            client,
            retries: DEFAULT_RETRIES,
            pauses: (FIRST_RETRY_DELAY, MAX_RETRY_DELAY),
            timeout: REQUEST_TIMEOUT,
            capacity: MAX_REQUESTS_IN_FLIGHT,
            on_error: OnError::Fail,
            run: OnceLock::new(),
        }
    }

    /// Sets the number of retries after the first attempt. Default: 3.
    ///
    /// ```
    /// # use tidegate::connectors::HttpSink;
    /// let patient = HttpSink::<u64>::json("https://example.com/orders").retries(u32::MAX);
    /// ```
    pub fn retries(mut self, retries: u32) -> Self {
        self.retries = retries;
        self
    }

    /// Sets the first pause between two attempts, and the longest. The pause doubles from one to the next. Default: 100
    /// ms and 2 s.
    ///
    /// ```
    /// # use {std::time::Duration, tidegate::connectors::HttpSink};
    /// let (first, longest) = (Duration::from_secs(1), Duration::from_secs(60));
    /// let slow = HttpSink::<u64>::json("https://example.com/orders").pauses(first, longest);
    /// ```
    pub fn pauses(mut self, first: Duration, longest: Duration) -> Self {
        self.pauses = (first, longest);
        self
    }

    /// Sets the timeout for one attempt. Default: 5 s.
    ///
    /// ```
    /// # use {std::time::Duration, tidegate::connectors::HttpSink};
    /// let slow = HttpSink::<u64>::json("https://example.com/orders").timeout(Duration::from_secs(30));
    /// ```
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the most requests in flight in each subtask. Default: 50. With 1, records arrive in their order.
    ///
    /// ```
    /// # use tidegate::connectors::HttpSink;
    /// let ordered = HttpSink::<u64>::json("https://example.com/orders").capacity(1);
    /// ```
    pub fn capacity(mut self, requests: usize) -> Self {
        self.capacity = requests;
        self
    }

    /// Sets the policy for records that can't be delivered. Default: the job fails.
    ///
    /// ```
    /// # use tidegate::connectors::{DeadLetters, HttpSink};
    /// let orders = HttpSink::<u64>::json("https://example.com/orders").on_error(DeadLetters::file("undelivered.jsonl"));
    /// ```
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}

impl<T: Serialize + Send + 'static> Sink<T> for HttpSink<T> {
    type Writer = HttpWriter<T>;

    fn check(&self) -> Result {
        self.client.settings.connect()?;
        self.on_error.check()
    }

    fn recover_in(
        &self,
        _context: &RecoveryContext<'_>,
        _committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        codec::encode(self.run.get_or_init(random))
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<HttpWriter<T>> {
        let run = context.begun().map(codec::decode).transpose()?;
        let keys = Keys::new(run.unwrap_or_default(), context.subtask(), context.parallelism());
        let (first, longest) = self.pauses;
        let settings = AsyncSettings::unordered()
            .capacity(self.capacity)
            .timeout(self.timeout)
            .retry(client::retry_with(self.retries, first, longest));
        HttpWriter::open(context, &self.client, keys, settings, &self.on_error)
    }

    fn state_parameters(&self) -> StateParameters {
        // Open requests go to the present URL, so that a wrong one can be corrected.
        StateParameters::of_kind("HTTP")
    }
}
