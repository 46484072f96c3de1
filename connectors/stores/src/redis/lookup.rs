//! Reads the keys of a lookup with one pipeline.

use super::connection::{Connection, Request};
use super::names::SEPARATOR;
use super::{Redis, RedisFormat};
use redis::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use tidegate_connectors::format::fields::{FieldReader, check_key, read_json, write_json};
use tidegate_connectors::kit::{Connect, Found, Lookup};
use tidegate_engine::error::Result;

/// A table in Redis for [`lookup`](tidegate_connectors::kit::LookupStream::lookup). `K` is a key as the sink takes it.
///
/// ```no_run
/// use tidegate::prelude::*;
/// use tidegate::stores::{Redis, RedisFormat, RedisLookup};
///
/// let names = Redis::url("redis://localhost").key_prefix("name:").format(RedisFormat::Text);
/// let env = StreamEnv::from_args()?;
/// env.source("users", Values::new([7, 9]))
///     .lookup(RedisLookup::<u64, String>::new(names), |user| *user)
///     .map(|(user, name)| format!("{user} is {name:?}"))
///     .sink("names", Print::new());
/// # Ok::<(), Error>(())
/// ```
pub struct RedisLookup<K, T> {
    redis: Redis,
    types: PhantomData<fn(K) -> T>,
}

impl<K, T> RedisLookup<K, T> {
    /// Reads JSON from one server, without a prefix.
    pub fn url(url: impl Into<String>) -> Self {
        RedisLookup::new(Redis::url(url))
    }

    /// Reads a table with any options.
    pub fn new(redis: Redis) -> Self {
        RedisLookup { redis, types: PhantomData }
    }

    /// Returns the value of each key, or the error that it has another type.
    fn fetch<'a>(
        &self,
        connection: &mut Connection,
        keys: impl Iterator<Item = &'a String>,
    ) -> Result<Vec<Value>> {
        let command = if self.redis.format == RedisFormat::Hash { "HGETALL" } else { "GET" };
        let requests: Vec<_> = keys.map(|key| Request::about(command, key)).collect();

        let answers =
            connection.send(&self.redis, &requests)?.into_iter().map(|answer| match answer {
                Value::ServerError(error) if error.code() != "WRONGTYPE" => {
                    Err(self.redis.refusal(&error))
                }
                answer => Ok(answer),
            });
        answers.collect()
    }
}

impl<K: Serialize, T: DeserializeOwned> RedisLookup<K, T> {
    /// Returns `None` for a key that no sink could write, such as a null. One that could find the row of another is invalid.
    fn name_of(&self, key: &K) -> Option<Result<String, Found<T>>> {
        let mut json = Vec::new();
        write_json(key, &mut json).ok()?;
        let name = self.redis.name_of(&json).ok()?;

        let checked = check_key(key, &json, SEPARATOR);
        Some(checked.map(|()| name).map_err(|reason| Found::Invalid { reason, raw: json }))
    }

    fn read(&self, value: &Value, reader: &FieldReader<T>) -> Option<Result<T, String>> {
        match value {
            Value::ServerError(_) => {
                Some(Err("it has another type than the table's format (WRONGTYPE)".to_owned()))
            }
            Value::BulkString(json) if self.redis.format == RedisFormat::Json => {
                Some(read_json(json))
            }
            Value::BulkString(text) => Some(reader.read_single(text)),
            hash => {
                let fields = fields_of(hash);
                (!fields.is_empty()).then(|| reader.read(fields.into_iter()))
            }
        }
    }
}

fn fields_of(hash: &Value) -> Vec<(&str, &[u8])> {
    let fields = hash.as_map_iter().into_iter().flatten().filter_map(|pair| match pair {
        (Value::BulkString(name), Value::BulkString(text)) => {
            Some((str::from_utf8(name).ok()?, &text[..]))
        }
        _ => None,
    });
    fields.collect()
}

/// Returns a value for its dead letter: a string as it is, and a hash as JSON.
fn raw_of(value: Value) -> Vec<u8> {
    if let Value::BulkString(text) = value {
        return text;
    }

    let fields =
        fields_of(&value).into_iter().map(|(name, text)| (name, String::from_utf8_lossy(text)));
    let mut json = Vec::new();
    write_json(&fields.collect::<BTreeMap<_, _>>(), &mut json).expect("JSON takes any text");
    json
}

impl<K: 'static, T: 'static> Connect for RedisLookup<K, T> {
    const SYSTEM: &'static str = "Redis";
    type Connection = Connection;

    fn address(&self) -> String {
        self.redis.address()
    }

    fn connect(&self) -> Result<Connection> {
        self.redis.connect(|connection| {
            self.fetch(connection, std::iter::once(&self.redis.prefix)).map(drop)
        })
    }
}

impl<K, T> Lookup for RedisLookup<K, T>
where
    K: Serialize + Send + Sync + 'static,
    T: DeserializeOwned + Send + Sync + 'static,
{
    type Key = K;
    type Row = T;

    fn find(&self, connection: &mut Connection, keys: &[K]) -> Result<Vec<Found<T>>> {
        let mut names = Vec::new();
        let mut invalid = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            match self.name_of(key) {
                Some(Ok(name)) => names.push((index, name)),
                Some(Err(refusal)) => invalid.push(refusal),
                None => {}
            }
        }
        let values = self.fetch(connection, names.iter().map(|(_, name)| name))?;

        let reader = FieldReader::default();
        let found = names.iter().zip(values).filter_map(|((index, name), value)| {
            Some(match self.read(&value, &reader)? {
                Ok(row) => Found::Row(*index, row),
                Err(reason) => Found::Invalid {
                    reason: format!("'{name:.200}' in Redis: {reason}"),
                    raw: raw_of(value),
                },
            })
        });
        Ok(found.chain(invalid).collect())
    }
}
