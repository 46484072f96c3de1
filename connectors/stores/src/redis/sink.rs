//! Sets and deletes keys with a script, so that no reader sees half of a hash, and no outdated request counts.

use super::connection::{Connection, Request};
use super::errors::{is_outage, reason_of};
use super::fence::{Fence, call_of};
use super::names::{RecentNames, SEPARATOR};
use super::sweep::UnfinishedPage;
use super::{Redis, RedisFormat};
use redis::Value;
use serde::Serialize;
use std::time::{Duration, UNIX_EPOCH};
use tidegate_connectors::format::fields::{self, Field, check_key, write_json};
use tidegate_connectors::kit::store::{Sweep, Version};
use tidegate_connectors::kit::{Batch, Connect, Outcome, Row, Store, StoreSink};
use tidegate_engine::change::Change;
use tidegate_engine::error::Result;

/// Takes the type of the keys, their time to live, and for each key the number of its values and those. Returns for each key
/// its type if that is wrong, and otherwise nil.
const WRITE: &str = include_str!("write.lua");

/// No server can be set to refuse a text of this size.
const ACCEPTED_BYTES: usize = 1 << 20;

/// Redis refuses an expiry that overflows its clock. This is over 8,000 years.
const MAX_TTL_MILLIS: u128 = 1 << 48;

/// Keeps the last record of each key in Redis. [`RedisSink::key`] or [`RedisSink::changes`] completes it.
///
/// It writes at once, so values step back after a crash until the job has caught up. [`StoreSink::committed`] avoids that.
///
/// ```no_run
/// use tidegate::{prelude::*, stores::RedisSink};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Price { item: String, cents: u64 }
///
/// let env = StreamEnv::with_parallelism(1);
/// env.source("prices", FileSource::csv::<Price>("prices.csv"))
///     .sink("cache", RedisSink::url("redis://localhost").key(|price: &Price| price.item.clone()));
/// env.execute("prices")?;
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone)]
pub struct RedisSink {
    redis: Redis,
    /// 0 keeps keys for ever.
    ttl_millis: u64,
}

impl RedisSink {
    /// Writes JSON to one server, without a prefix.
    pub fn url(url: impl Into<String>) -> Self {
        RedisSink::new(Redis::url(url))
    }

    /// Writes to a table with any options.
    pub fn new(redis: Redis) -> Self {
        RedisSink { redis, ttl_millis: 0 }
    }

    /// Lets each key expire this long after its last write.
    pub fn time_to_live(mut self, time: Duration) -> Self {
        self.ttl_millis = time.as_millis().clamp(1, MAX_TTL_MILLIS) as u64;
        self
    }

    /// Stores each record under its key: one value, or a tuple or struct of some.
    pub fn key<T: Serialize + 'static, K: Serialize + 'static>(
        self,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
    ) -> StoreSink<impl Store<T>> {
        let encode = move |record: &T, row: &mut Row| encode(&key(record), Some(record), row);
        StoreSink::at_once(Encoding::new(self, encode))
    }

    /// Stores the new row of each change under its key, or deletes that.
    pub fn changes<K: Serialize + 'static, T: Serialize + 'static>(
        self,
    ) -> StoreSink<impl Store<Change<K, T>>> {
        let encode =
            |change: &Change<K, T>, row: &mut Row| encode(&change.key, change.after.as_ref(), row);
        StoreSink::at_once(Encoding::new(self, encode))
    }

    fn prepare(&self, row: &Row) -> Result<Write, String> {
        let values = match self.redis.format {
            _ if row.is_deletion => Vec::new(),
            RedisFormat::Json => vec![row.value.clone()],
            RedisFormat::Hash => hash_of(fields::split(&row.value)?)?,
            RedisFormat::Text => {
                let only = <[Field; 1]>::try_from(fields::split(&row.value)?);
                let [only] = only
                    .map_err(|all| format!("a text takes one field, and it has {}", all.len()))?;
                only.text.into_iter().map(String::into_bytes).collect()
            }
        };
        Ok(Write { key: self.redis.name_of(&row.key)?, values })
    }

    /// Fails for a row with a text above the server's `proto-max-bulk-len`, at which it would close the connection.
    fn check_length(
        &self,
        connection: &mut Connection,
        write: Write,
    ) -> Result<Result<Write, String>> {
        let longest = write.values.iter().map(Vec::len).fold(write.key.len(), usize::max);
        if longest <= ACCEPTED_BYTES {
            return Ok(Ok(write));
        }

        // The offset of a bit has the same limit, and this question needs no right to the server's settings.
        let probe = Request::of("GETBIT", &self.redis.prefix, (longest - 1) * 8);
        Ok(match connection.send(&self.redis, &[probe])?.remove(0) {
            Value::ServerError(error) if reason_of(&error).contains("bit offset") => Err(format!(
                "its key '{:.200}' has a text of {longest} bytes, which is above the proto-max-bulk-len of Redis",
                write.key
            )),
            _ => Ok(write),
        })
    }

    fn request(&self, writes: &[&Write], fence: Option<&Fence>) -> Request {
        let keys = writes.iter().map(|write| write.key.as_bytes()).collect();
        call_of(WRITE, keys, fence, |command| {
            command.arg(self.redis.key_type()).arg(self.ttl_millis);
            for write in writes {
                command.arg(write.values.len()).arg(&write.values);
            }
        })
    }

    /// Returns the script's answer for each key.
    fn send(
        &self,
        connection: &mut Connection,
        writes: &[&Write],
        fence: &Fence,
    ) -> Result<Vec<Value>> {
        // In a cluster, a script has the keys of only one slot.
        let answers = if self.redis.is_cluster {
            let requests: Vec<_> = writes.chunks(1).map(|one| self.request(one, None)).collect();
            connection.send(&self.redis, &requests)?
        } else {
            vec![connection.send_one(&self.redis, self.request(writes, Some(fence)))?]
        };
        Ok(answers
            .into_iter()
            .flat_map(|answer| answer.into_sequence().unwrap_or_else(|error| vec![error]))
            .collect())
    }

    fn outcome(&self, key: &str, answer: Option<Value>) -> Result<Outcome> {
        match answer {
            Some(Value::Nil) => Ok(Outcome::Written),
            Some(Value::BulkString(found)) => Ok(Outcome::Rejected(format!(
                "its key '{key:.200}' in Redis is a {}, not a {} (WRONGTYPE)",
                String::from_utf8_lossy(&found),
                self.redis.key_type()
            ))),
            Some(Value::ServerError(error)) if is_outage(&error) => {
                Ok(Outcome::Again(reason_of(&error)))
            }
            Some(Value::ServerError(error)) => Err(self.redis.refusal(&error)),
            _ => {
                Err(self.redis.mistake("its answer is not that of the script", "check the address"))
            }
        }
    }
}

/// A key with its string, or with the names and texts of its hash. Without values, it is deleted.
struct Write {
    key: String,
    values: Vec<Vec<u8>>,
}

/// Writes key and record as JSON, which allocates nothing. The thread takes them apart.
fn encode(
    key: &impl Serialize,
    record: Option<&impl Serialize>,
    row: &mut Row,
) -> Result<(), String> {
    row.is_deletion = record.is_none();
    let of_key = write_json(key, &mut row.key).and_then(|()| check_key(key, &row.key, SEPARATOR));
    record.map_or(Ok(()), |record| write_json(record, &mut row.value)).and(of_key)
}

fn hash_of(fields: Vec<Field>) -> Result<Vec<Vec<u8>>, String> {
    let mut values = Vec::new();
    for Field { name, text } in fields {
        let name = name.ok_or("a hash needs a struct or a map")?;
        if let Some(text) = text {
            values.extend([name.into_bytes(), text.into_bytes()]);
        }
    }
    Ok(values)
}

/// A sink with the function that fills its rows.
struct Encoding<F> {
    sink: RedisSink,
    encode: F,
    recent: RecentNames,
    unfinished: UnfinishedPage,
}

impl<F> Encoding<F> {
    fn new(sink: RedisSink, encode: F) -> Self {
        Encoding { sink, encode, recent: RecentNames::new(), unfinished: UnfinishedPage::default() }
    }
}

impl<F: Send + Sync + 'static> Connect for Encoding<F> {
    const SYSTEM: &'static str = "Redis";
    type Connection = Connection;

    fn address(&self) -> String {
        self.sink.redis.address()
    }

    fn connect(&self) -> Result<Connection> {
        let redis = &self.sink.redis;
        let probe = || Request::about("TYPE", &redis.prefix);
        redis.connect(|connection| connection.send_one(redis, probe()).map(drop))
    }
}

impl<T, F: Fn(&T, &mut Row) -> Result<(), String> + Send + Sync + 'static> Store<T>
    for Encoding<F>
{
    fn encode(&self, record: &T, row: &mut Row) -> Result<(), String> {
        (self.encode)(record, row)?;
        // In a batch, records without a key would replace each other, and only one would become a dead letter.
        if row.key.windows(4).any(|part| part == b"null") {
            self.sink.redis.name_of(&row.key)?;
        }
        Ok(())
    }

    fn write(&self, connection: &mut Connection, batch: &Batch) -> Result<Vec<Outcome>> {
        let mut prepared = Vec::with_capacity(batch.rows().len());
        for row in batch.rows() {
            let write = self.sink.prepare(row);
            prepared.push(
                match write.and_then(|write| self.recent.add(&write.key, &row.key).map(|()| write))
                {
                    Ok(write) => self.sink.check_length(connection, write)?,
                    rejected => rejected,
                },
            );
        }
        let writes: Vec<_> = prepared.iter().flatten().collect();

        let mut answers =
            self.sink.send(connection, &writes, &Fence::of(batch.version()))?.into_iter();
        let outcomes = prepared.into_iter().map(|write| match write {
            Ok(write) => self.sink.outcome(&write.key, answers.next()),
            Err(reason) => Ok(Outcome::Rejected(reason)),
        });
        outcomes.collect()
    }

    fn take_over(&self, connection: &mut Connection, sink: &str) -> Result<u64> {
        let redis = &self.sink.redis;
        if redis.is_cluster {
            return Ok(0);
        }

        // An increment that was stuck in the network would fence its own run, so the token is read and then set.
        let mut fence = Fence::of_sink(sink);
        let stored = connection.send_one(redis, Request::of("HGET", &fence.key, "token"))?;
        let stored: u64 = redis::from_redis_value(stored).unwrap_or(0);

        // The clock keeps tokens rising when the server has lost its keys.
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        fence.token = now.max(stored.saturating_add(1));
        self.sink.send(connection, &[], &fence)?;
        Ok(fence.token)
    }

    fn target(&self) -> Option<String> {
        Some(self.sink.redis.target())
    }

    fn has_rows(&self, connection: &mut Connection) -> Result<bool> {
        self.sink.redis.has_rows(connection)
    }

    fn check_ownership(&self) -> Result {
        self.sink.redis.check_ownership()
    }

    fn key_space(&self) -> Option<String> {
        Some(self.sink.redis.key_space())
    }

    fn begin(&self, connection: &mut Connection, reading: u64) -> Result {
        self.sink.redis.begin(connection, reading)
    }

    fn note(&self, connection: &mut Connection, reading: u64, rows: &[Row]) -> Result {
        let redis = &self.sink.redis;
        let present = rows.iter().filter(|row| !row.is_deletion);
        let keys: Vec<_> = present.flat_map(|row| redis.name_of(&row.key)).collect();
        redis.note(connection, reading, &keys)
    }

    fn sweep(&self, connection: &mut Connection, reading: u64, version: &Version) -> Result<Sweep> {
        self.sink.redis.sweep(connection, reading, &Fence::of(version), &self.unfinished)
    }

    fn forget(&self, connection: &mut Connection, reading: u64) -> Result {
        self.sink.redis.forget(connection, reading)
    }
}
