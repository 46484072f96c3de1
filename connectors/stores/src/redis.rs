//! Redis and Valkey. The keys with one prefix are a table, which a sink writes and a lookup reads.

mod connection;
mod errors;
mod fence;
mod lookup;
mod names;
mod sink;
mod socket;
mod sweep;

pub use lookup::RedisLookup;
pub use sink::RedisSink;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use tidegate_connectors::Tls;

/// A table in Redis: its server, the prefix of its keys, and the form of its values.
///
/// ```
/// use tidegate::stores::{Redis, RedisFormat, RedisLookup, RedisSink};
///
/// let stock = Redis::url("redis://localhost").key_prefix("stock:").format(RedisFormat::Text);
/// let sink = RedisSink::new(stock.clone()).changes::<String, u64>();
/// let lookup = RedisLookup::<String, u64>::new(stock);
/// ```
#[derive(Clone)]
pub struct Redis {
    urls: Vec<String>,
    is_cluster: bool,
    /// The index of the URL that has answered last.
    last_good: Arc<AtomicUsize>,
    username: Option<String>,
    password: Option<String>,
    tls: Option<Tls>,
    prefix: String,
    format: RedisFormat,
}

/// The form in which a key holds its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RedisFormat {
    /// A string with JSON.
    Json,
    /// A hash with each field that is not null. A list or struct within it is JSON.
    Hash,
    /// A string with a single text or number, without quotes. Null deletes the key.
    Text,
}

impl Redis {
    /// Names one server: `redis://user:password@host:6379/0`, or `rediss://..` for TLS.
    pub fn url(url: impl Into<String>) -> Self {
        Redis { is_cluster: false, ..Redis::cluster([url]) }
    }

    /// Names some nodes of a Redis Cluster by their URLs. The first that answers leads to the others.
    pub fn cluster(urls: impl IntoIterator<Item: Into<String>>) -> Self {
        Redis {
            urls: urls.into_iter().map(Into::into).collect(),
            is_cluster: true,
            last_good: Arc::default(),
            username: None,
            password: None,
            tls: None,
            prefix: String::new(),
            format: RedisFormat::Json,
        }
    }

    /// Replaces the user in the URL.
    pub fn username(mut self, name: impl Into<String>) -> Self {
        self.username = Some(name.into());
        self
    }

    /// Replaces the password in the URL.
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.password = Some(password.into());
        self
    }

    /// Sets a private authority or a client's certificate, for a URL with `rediss://`.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the text before each key, such as `price:`.
    pub fn key_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the form of values. The default is JSON.
    pub fn format(mut self, format: RedisFormat) -> Self {
        self.format = format;
        self
    }

    /// Returns the type of its keys, as `TYPE` names it.
    fn key_type(&self) -> &'static str {
        if self.format == RedisFormat::Hash { "hash" } else { "string" }
    }
}
