//! Deletes the keys of a table that a reading has not brought again.
//!
//! A reading notes its keys in one set for each slot. A key and its set then lie on the same node of a cluster, where a script
//! can check and delete it in one step. A hash counts the notes of each reading of the table:
//! the server may evict any of these keys, and a sweep would then delete rows that the table has.

use super::Redis;
use super::connection::{Connection, Node, Request};
use super::fence::{Fence, call_of};
use super::names::OWN_PREFIX;
use redis::cluster_routing::Slot;
use redis::{FromRedisValue, Value};
use std::collections::HashMap;
use std::sync::LazyLock;
use tidegate_connectors::kit::store::Sweep;
use tidegate_engine::error::Result;
use tidegate_engine::sync::Mutex;

const SWEEP: &str = include_str!("sweep.lua");

/// Adds to the count of a reading, unless that is lost.
const COUNT: &str = "if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 1 then redis.call('HINCRBY', KEYS[1], ARGV[1], ARGV[2]) end";

const SLOTS: usize = 16_384;

/// A server answers other clients between two pages.
const PAGE_KEYS: usize = 1000;

/// The search for one key of a table ends after a million others, which take about a second.
const MAX_SEARCHED_PAGES: usize = 1000;

/// For each slot, a number that leads a key to it, as in `a{17}b`.
static TAGS: LazyLock<HashMap<Slot, u32>> = LazyLock::new(|| {
    let mut tags = HashMap::with_capacity(SLOTS);
    let mut tag = 0_u32;
    while tags.len() < SLOTS {
        tags.entry(Slot::for_key(tag.to_string())).or_insert(tag);
        tag += 1;
    }
    tags
});

/// The progress of a search through all keys.
pub(super) struct Scan {
    /// The nodes that are left. The cursor is that of the last one.
    nodes: Vec<Node>,
    cursor: u64,
}

/// The keys of a page whose sweep has failed, as it does while one of their slots moves.
#[derive(Default)]
pub(super) struct UnfinishedPage(Mutex<Vec<Vec<u8>>>);

impl Redis {
    pub(super) fn check_ownership(&self) -> Result {
        if OWN_PREFIX.starts_with(&self.prefix) || self.prefix.starts_with(OWN_PREFIX) {
            return Err(self.mistake(
                format_args!("the prefix '{}' can't be owned, as it includes the keys of others, or those in '{OWN_PREFIX}'", self.prefix),
                "give its table a prefix of its own, such as 'orders:'",
            ));
        }
        Ok(())
    }

    /// Returns `true` unless the table is known to be empty.
    pub(super) fn has_rows(&self, connection: &mut Connection) -> Result<bool> {
        let mut scan = Scan { nodes: self.all_nodes(connection)?, cursor: 0 };
        for _ in 0..MAX_SEARCHED_PAGES {
            match self.next_page(connection, &mut scan)? {
                Some(keys) if keys.is_empty() => {}
                page => return Ok(page.is_some()),
            }
        }
        Ok(true)
    }

    pub(super) fn begin(&self, connection: &mut Connection, reading: u64) -> Result {
        let readings = self.readings();
        let request =
            Request::new(&readings, redis::cmd("HSETNX").arg(&readings).arg(reading).arg(0));
        connection.send_one(self, request).map(drop)
    }

    pub(super) fn note(
        &self,
        connection: &mut Connection,
        reading: u64,
        keys: &[String],
    ) -> Result {
        let requests: Vec<_> =
            keys.iter().map(|key| Request::of("SADD", notes_of(reading, key), key)).collect();
        let added = self.sum(connection, &requests)?;

        // After a crash in between, the count is too low, which raises no false alarm.
        let readings = self.readings();
        let count = call_of(COUNT, vec![readings.as_bytes()], None, |command| {
            _ = command.arg(reading).arg(added)
        });
        connection.send_one(self, count).map(drop)
    }

    /// Sweeps the next page of keys.
    pub(super) fn sweep(
        &self,
        connection: &mut Connection,
        reading: u64,
        fence: &Fence,
        unfinished: &UnfinishedPage,
    ) -> Result<Sweep> {
        let mut scan = match connection.scan.take() {
            Some(scan) => scan,
            None if self.has_all_notes(connection, reading)? => self.begin_sweep(connection)?,
            None => return Ok(Sweep::NotesAreGone),
        };

        // Other pages would succeed, and so hide that the outage of this one lasts.
        let mut keys = unfinished.0.lock().clone();
        if keys.is_empty() {
            let Some(page) = self.next_page(connection, &mut scan)? else { return Ok(Sweep::Done) };
            keys = page;
        }
        unfinished.0.lock().clone_from(&keys);
        self.delete_unnoted(connection, reading, fence, keys)?;
        unfinished.0.lock().clear();

        connection.scan = Some(scan);
        Ok(Sweep::Unfinished)
    }

    fn delete_unnoted(
        &self,
        connection: &mut Connection,
        reading: u64,
        fence: &Fence,
        keys: Vec<Vec<u8>>,
    ) -> Result {
        // Most keys stay, and need no script.
        let asked: Vec<_> =
            keys.iter().map(|key| Request::of("SISMEMBER", notes_of(reading, key), key)).collect();
        let answers = connection.send_all(self, &asked)?;
        let unnoted = keys.into_iter().zip(answers).filter(|(_, answer)| *answer == Value::Int(0));
        let pairs: Vec<_> = unnoted.map(|(key, _)| (notes_of(reading, &key), key)).collect();

        // In a cluster, a script has the keys of only one slot.
        let (size, fence) = if self.is_cluster { (1, None) } else { (PAGE_KEYS, Some(fence)) };
        let calls = pairs.chunks(size).map(|pairs| {
            let keys = pairs.iter().flat_map(|(notes, key)| [&key[..], notes.as_bytes()]);
            call_of(SWEEP, keys.collect(), fence, |command| _ = command.arg(self.key_type()))
        });
        connection.send_all(self, &calls.collect::<Vec<_>>()).map(drop)
    }

    pub(super) fn forget(&self, connection: &mut Connection, reading: u64) -> Result {
        let mut requests = vec![Request::of("HDEL", self.readings(), reading)];
        requests.extend(about_all_notes("UNLINK", reading));
        connection.send_all(self, &requests).map(drop)
    }

    /// Returns `true` if no note of a reading is lost. It then removes those of jobs that have ended during another reading.
    fn has_all_notes(&self, connection: &mut Connection, reading: u64) -> Result<bool> {
        let counts = connection.send_one(self, Request::about("HGETALL", self.readings()))?;
        let mut counts: HashMap<u64, u64> = self.read(counts)?;
        let Some(noted) = counts.remove(&reading) else { return Ok(false) };
        if self.sum(connection, &about_all_notes("SCARD", reading))? < noted {
            return Ok(false);
        }

        counts.into_keys().try_for_each(|abandoned| self.forget(connection, abandoned))?;
        Ok(true)
    }

    fn begin_sweep(&self, connection: &mut Connection) -> Result<Scan> {
        let mut nodes = self.all_nodes(connection)?;
        // A key that moves to a node that is already searched is found in the second round.
        if self.is_cluster {
            nodes.extend_from_within(..);
        }
        Ok(Scan { nodes, cursor: 0 })
    }

    /// Returns the sum of the answers to some requests.
    fn sum(&self, connection: &mut Connection, requests: &[Request]) -> Result<u64> {
        let answers = connection.send_all(self, requests)?;
        answers.into_iter().map(|answer| self.read::<u64>(answer)).sum()
    }

    /// Returns each node with keys. Asking about each slot finds them without the right to `CLUSTER`.
    fn all_nodes(&self, connection: &mut Connection) -> Result<Vec<Node>> {
        if self.is_cluster {
            connection.send_all(self, &about_all_notes("TYPE", 0))?;
        }
        Ok(connection.known_nodes())
    }

    /// Returns some keys of the table, or none although others follow; `None` at the end.
    fn next_page(
        &self,
        connection: &mut Connection,
        scan: &mut Scan,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        let Some(node) = scan.nodes.last() else { return Ok(None) };
        let mut command = redis::cmd("SCAN");
        command.arg(scan.cursor).arg("MATCH").arg(self.pattern()).arg("COUNT").arg(PAGE_KEYS);

        let answer = connection.ask_node(self, node.clone(), &command)?;
        let (cursor, mut keys): (u64, Vec<Vec<u8>>) = self.read(answer)?;
        scan.cursor = cursor;
        if cursor == 0 {
            scan.nodes.pop();
        }

        keys.retain(|key| !key.starts_with(OWN_PREFIX.as_bytes()));
        Ok(Some(keys))
    }

    /// Returns the pattern for the keys of the table, in which no character of the prefix is special.
    fn pattern(&self) -> String {
        let escaped = self.prefix.chars().map(|character| match character {
            '*' | '?' | '[' | ']' | '\\' => format!("\\{character}"),
            plain => plain.to_string(),
        });
        escaped.collect::<String>() + "*"
    }

    fn readings(&self) -> String {
        format!("{OWN_PREFIX}readings:{}", self.prefix)
    }

    fn read<T: FromRedisValue>(&self, answer: Value) -> Result<T> {
        redis::from_redis_value(answer).map_err(|error| self.mistake(error, "check the address"))
    }
}

/// Returns the set in which a reading notes a key.
fn notes_of(reading: u64, key: impl AsRef<[u8]>) -> String {
    notes_in(reading, TAGS[&Slot::for_key(key)])
}

/// Returns a command for each set of a reading.
fn about_all_notes(command: &str, reading: u64) -> Vec<Request> {
    TAGS.values().map(|tag| Request::about(command, notes_in(reading, *tag))).collect()
}

fn notes_in(reading: u64, tag: u32) -> String {
    format!("{OWN_PREFIX}seen:{reading:x}:{{{tag}}}")
}
