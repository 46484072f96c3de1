//! Deletes the keys of a table that a reading has not brought again.
//!
//! A reading notes its keys in one set for each slot. A key and its set then lie on the same node of a cluster, where a script
//! can check and delete it in one step. One more set has the readings of the table that are not forgotten.

use super::Redis;
use super::connection::{Connection, Node, Request};
use super::fence::{Fence, call_of};
use super::names::OWN_PREFIX;
use redis::cluster_routing::Slot;
use redis::{FromRedisValue, Value};
use std::collections::HashMap;
use std::sync::LazyLock;
use tidegate_engine::error::Result;

const SWEEP: &str = include_str!("sweep.lua");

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

impl Redis {
    pub(super) fn check_ownership(&self) -> Result {
        if OWN_PREFIX.starts_with(&self.prefix) || self.prefix.starts_with(OWN_PREFIX) {
            return Err(self.mistake(
                format_args!(
                    "a sink that owns the prefix '{}' would delete the keys of others",
                    self.prefix
                ),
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

    pub(super) fn note(
        &self,
        connection: &mut Connection,
        reading: u64,
        keys: &[String],
    ) -> Result {
        let readings = self.readings();
        let mut requests = vec![Request::of("SADD", &readings, reading)];
        requests.extend(keys.iter().map(|key| Request::of("SADD", notes_of(reading, key), key)));
        connection.send_all(self, &requests).map(drop)
    }

    /// Sweeps the next page of keys. Returns `true` if there is none.
    pub(super) fn sweep(
        &self,
        connection: &mut Connection,
        reading: u64,
        fence: &Fence,
    ) -> Result<bool> {
        let mut scan = match connection.scan.take() {
            Some(scan) => scan,
            None => self.begin_sweep(connection, reading)?,
        };
        let Some(keys) = self.next_page(connection, &mut scan)? else { return Ok(true) };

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
        connection.send_all(self, &calls.collect::<Vec<_>>())?;

        connection.scan = Some(scan);
        Ok(false)
    }

    pub(super) fn forget(&self, connection: &mut Connection, reading: u64) -> Result {
        let readings = self.readings();
        let mut requests = vec![Request::of("SREM", &readings, reading)];
        requests.extend(TAGS.values().map(|tag| Request::about("UNLINK", notes_in(reading, *tag))));
        connection.send_all(self, &requests).map(drop)
    }

    /// Returns the scan of a sweep, and removes the notes that are left of jobs that have ended during a reading.
    fn begin_sweep(&self, connection: &mut Connection, reading: u64) -> Result<Scan> {
        let known = connection.send_one(self, Request::about("SMEMBERS", self.readings()))?;
        let known: Vec<u64> = self.read(known)?;
        // An old checkpoint may repeat a sweep whose notes are gone.
        if !known.contains(&reading) {
            return Ok(Scan { nodes: Vec::new(), cursor: 0 });
        }
        for abandoned in known.into_iter().filter(|other| *other != reading) {
            self.forget(connection, abandoned)?;
        }

        let mut nodes = self.all_nodes(connection)?;
        // A key that moves to a node that is already searched is found in the second round.
        if self.is_cluster {
            nodes.extend_from_within(..);
        }
        Ok(Scan { nodes, cursor: 0 })
    }

    /// Returns each node with keys. Asking about each slot finds them without the right to `CLUSTER`.
    fn all_nodes(&self, connection: &mut Connection) -> Result<Vec<Node>> {
        if self.is_cluster {
            let probes = TAGS.values().map(|tag| Request::about("TYPE", notes_in(0, *tag)));
            connection.send_all(self, &probes.collect::<Vec<_>>())?;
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

fn notes_in(reading: u64, tag: u32) -> String {
    format!("{OWN_PREFIX}seen:{reading:x}:{{{tag}}}")
}
