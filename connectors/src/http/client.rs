//! The client: sends records as JSON and returns the answers.

use super::connection::{Connection, Message, Settings};
use super::error::{HttpError, is_transient, retry_after};
use super::{DEFAULT_RETRIES, FIRST_RETRY_DELAY, MAX_ANSWER_BYTES, MAX_RETRY_DELAY};
use crate::kit::Tls;
use crate::mapping::json_out;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidegate_engine::operators::Retry;

type KeyFunction<T> = Arc<dyn Fn(&T) -> String + Send + Sync>;

/// Sends records as JSON to an HTTP service, and returns its answers. For functions of
/// [`async_map_with`](tidegate_engine::api::DataStream::async_map_with); [`HttpSink`](super::HttpSink) needs no
/// answers.
///
/// Redirects and proxies of the environment are not followed. Services on this machine are refused, and so are the
/// metadata services of clouds, unless [`allow_local`](Self::allow_local) is set: the URL may come from a user who must
/// not reach them. Private networks are allowed.
///
/// ```
/// # use std::{io::{Read, Write}, net::TcpListener, thread};
/// use tidegate::connectors::http::{HttpClient, HttpError, retry};
/// use tidegate::{prelude::*, stream::AsyncSettings, testing};
///
/// # let server = TcpListener::bind("127.0.0.1:0")?;
/// # let url = format!("http://{}", server.local_addr()?);
/// # thread::spawn(move || {
/// #     let mut connection = server.accept().unwrap().0;
/// #     let _ = connection.read(&mut [0; 9999]);
/// #     connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n250")
/// # });
/// let prices = HttpClient::json(url).allow_local(true);
/// let settings = AsyncSettings::ordered().capacity(50).retry(retry());
/// let output = testing::run(1, |env| {
///     env.source("items", Values::new(["tea".to_owned()])).async_map_with(settings, move |item: String| {
///         let answer = prices.send(&item);
///         async move { Ok::<_, HttpError>((item, answer.await?.json::<u64>()?)) }
///     })
/// })?;
/// assert_eq!(output.values(), [("tea".to_owned(), 250)]);
/// # Ok::<(), Error>(())
/// ```
pub struct HttpClient<T> {
    pub(super) settings: Settings,
    key: Option<KeyFunction<T>>,
    /// Opened by the first request.
    connection: OnceLock<Result<Arc<Connection>, HttpError>>,
}

impl<T> Clone for HttpClient<T> {
    /// Returns a client with its own connections, for another subtask.
    fn clone(&self) -> Self {
        HttpClient {
            settings: self.settings.clone(),
            key: self.key.clone(),
            connection: OnceLock::new(),
        }
    }
}

impl<T> fmt::Debug for HttpClient<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Headers and parameters of the URL may be secrets.
        f.debug_struct("HttpClient").finish_non_exhaustive()
    }
}

impl<T: Serialize> HttpClient<T> {
    /// Creates a client that sends each record with `POST` to this URL.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// let orders = HttpClient::<u64>::json("https://example.com/orders");
    /// ```
    pub fn json(url: impl Into<String>) -> Self {
        HttpClient {
            settings: Settings {
                url: url.into(),
                method: "POST".to_owned(),
                headers: Vec::new(),
                tls: Tls::new(),
                allow_local: false,
                max_answer_bytes: MAX_ANSWER_BYTES,
            },
            key: None,
            connection: OnceLock::new(),
        }
    }

    /// Sets the authorities to trust, and the client's certificate.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.tls = tls;
        self
    }

    /// Sets the method.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// let orders = HttpClient::<u64>::json("https://example.com/orders").method("PUT");
    /// ```
    pub fn method(mut self, method: impl Into<String>) -> Self {
        self.settings.method = method.into();
        self
    }

    /// Adds a header, or replaces the one of this name. Its value is never logged.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// let orders = HttpClient::<u64>::json("https://example.com/orders").header("X-Shop", "berlin");
    /// ```
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.headers.push((name.into(), value.into()));
        self
    }

    /// Sends a token with each request, as `Authorization: Bearer TOKEN`.
    ///
    /// ```no_run
    /// # use tidegate::connectors::http::HttpClient;
    /// let token = std::env::var("SHOP_TOKEN")?;
    /// let orders = HttpClient::<u64>::json("https://example.com/orders").bearer_token(token);
    /// # Ok::<(), std::env::VarError>(())
    /// ```
    pub fn bearer_token(self, token: impl fmt::Display) -> Self {
        self.header("Authorization", format!("Bearer {token}"))
    }

    /// Sends a key with each request, as `Idempotency-Key`. By it, a service can ignore a record that comes again after
    /// a failure. It must be different for each record.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// # #[derive(serde::Serialize)]
    /// struct Order { id: u64, cents: u64 }
    ///
    /// let orders = HttpClient::json("https://example.com/orders").key(|order: &Order| order.id.to_string());
    /// ```
    pub fn key(mut self, key: impl Fn(&T) -> String + Send + Sync + 'static) -> Self {
        self.key = Some(Arc::new(key));
        self
    }

    /// Allows services on this machine and on its local link: loopback and link-local addresses, and the metadata
    /// services of clouds. By default they are rejected, even if a public name resolves to them.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// let orders = HttpClient::<u64>::json("http://localhost:8080/orders").allow_local(true);
    /// ```
    pub fn allow_local(mut self, allow: bool) -> Self {
        self.settings.allow_local = allow;
        self
    }

    /// Sets the longest body of an answer. A longer one is an error. Default: 1 MiB.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpClient;
    /// let images = HttpClient::<u64>::json("https://example.com/images").max_answer_bytes(20 << 20);
    /// ```
    pub fn max_answer_bytes(mut self, bytes: usize) -> Self {
        self.settings.max_answer_bytes = bytes;
        self
    }

    /// Sends a record. Returns the answer if its status is a success.
    ///
    /// ```no_run
    /// # async fn ask() -> Result<(), tidegate::connectors::http::HttpError> {
    /// # use tidegate::connectors::http::HttpClient;
    /// let prices = HttpClient::json("https://example.com/prices");
    /// let cents: u64 = prices.send(&"tea").await?.json()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn send(
        &self,
        record: &T,
    ) -> impl Future<Output = Result<HttpAnswer, HttpError>> + Send + use<T> {
        let opened = self.connection.get_or_init(|| self.settings.connect());
        let request = opened.clone().and_then(|connection| Ok((connection, self.encode(record)?)));
        async move {
            let (connection, message) = request?;
            connection.request(message).await
        }
    }

    /// Returns a record as JSON, and its key if the user has given one.
    pub(super) fn encode(&self, record: &T) -> Result<Message, HttpError> {
        let mut body = Vec::new();
        json_out::write(record, &mut body).map_err(|cause| {
            HttpError::permanent(format_args!("could not turn a record into JSON: {cause}"))
        })?;
        Ok((self.key.as_ref().map(|key| key(record)), body))
    }
}

/// Returns the retries for calls of an [`HttpClient`]: up to three, after pauses of 100 ms to 2 s, or longer if the
/// service asks for it. Only temporary errors are retried: no connection, no answer in time, the statuses 408, 425, 429
/// and 5xx, and 409 to a request whose [`key`](HttpClient::key) was sent before.
///
/// ```
/// use tidegate::{connectors::http::retry, stream::AsyncSettings};
/// let settings = AsyncSettings::<String>::unordered().retry(retry());
/// ```
pub fn retry() -> Retry {
    retry_with(DEFAULT_RETRIES, FIRST_RETRY_DELAY, MAX_RETRY_DELAY)
}

/// Returns retries that follow the advice in the errors of this module.
pub(super) fn retry_with(retries: u32, first: Duration, longest: Duration) -> Retry {
    Retry::exponential(retries.saturating_add(1), first, longest)
        .jitter()
        .only_if(is_transient)
        .at_least(retry_after)
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAnswer {
    /// The status, from 200 to 299.
    pub status: u16,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpAnswer {
    /// Reads the body as JSON.
    ///
    /// ```
    /// # use tidegate::connectors::http::HttpAnswer;
    /// let answer = HttpAnswer { status: 200, body: b"[1, 2]".to_vec() };
    /// assert_eq!(answer.json(), Ok(vec![1, 2]));
    /// ```
    pub fn json<R: DeserializeOwned>(&self) -> Result<R, HttpError> {
        crate::mapping::json::read(&self.body).map_err(|cause| {
            let wanted = std::any::type_name::<R>();
            HttpError::permanent(format_args!("could not read an answer as {wanted}: {cause}"))
                .with_status(self.status)
        })
    }
}
