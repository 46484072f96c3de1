//! Reads the state of a running operator, between two turns.

use super::codec::{Key, decode, encode, encode_into};
use super::conversion::EntryCodec;
use super::entry_type::{EntryType, Layout, RawEntry};
use super::identity::Identity;
use super::schema::parse_key;
use crate::error::{Error, Result};
use crate::hash::{KeyShare, key_hash};
use serde::{Deserialize, Serialize};

/// The bytes after which a subtask adds no further entry to its answer.
const MAX_ANSWER_BYTES: usize = 1 << 20;

/// The size of the largest entry that a subtask sends.
const MAX_ENTRY_BYTES: usize = 4 << 20;

/// A question to each subtask about its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum StateQuery {
    /// Asks for the names and types of all states.
    Types,
    /// Asks for entries of one state.
    Entries {
        /// The operator's stable id.
        uid: String,
        /// The state's name.
        state: String,
        /// The key as JSON; any keys without one.
        key: Option<String>,
        /// The highest number of entries.
        limit: usize,
    },
}

/// The answer of one subtask.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StateAnswer {
    /// The uid of the operator, the name and the type of each state.
    pub types: Vec<(String, String, EntryType)>,
    /// The uid of an operator, and the places of columns in its stored rows.
    pub places: Vec<(String, Vec<usize>)>,
    /// The stored form of each entry that was found.
    pub entries: Vec<Vec<u8>>,
    /// `true` if a limit has kept entries out.
    pub has_more: bool,
    /// `true` if the subtask is in the middle of its output.
    pub is_busy: bool,
    /// The reason why the question has no answer.
    pub problem: Option<String>,
}

/// Answers a query for one operator.
pub struct Lookup<'a> {
    pub(crate) query: &'a StateQuery,
    pub(crate) operator: &'a Identity,
    pub(crate) answer: &'a mut StateAnswer,
}

/// Adds to a stored entry, up to about a number of bytes.
pub(crate) type ExtendEntry<'a> = dyn FnMut(&mut Vec<u8>, usize) -> Result + 'a;

fn check_size(entry: &[u8]) -> Result {
    if entry.len() > MAX_ENTRY_BYTES {
        return Err(Error::user(format_args!(
            "an entry has {} bytes or more, and a running job shows up to {MAX_ENTRY_BYTES}; read it from a savepoint",
            entry.len()
        )));
    }
    Ok(())
}

impl Lookup<'_> {
    pub(super) fn extend_found(&mut self, name: &str, extend: &mut ExtendEntry<'_>) {
        if !matches!(self.query, StateQuery::Entries { state, .. } if state == name) {
            return;
        }

        let mut bytes = 0;
        for mut entry in std::mem::take(&mut self.answer.entries) {
            if bytes >= MAX_ANSWER_BYTES {
                self.answer.has_more = true;
                return;
            }
            if let Err(error) =
                extend(&mut entry, MAX_ENTRY_BYTES).and_then(|()| check_size(&entry))
            {
                self.answer.problem = Some(error.to_string());
                return;
            }
            bytes += entry.len();
            self.answer.entries.push(entry);
        }
    }

    pub(super) fn note_places(&mut self, places: &[usize]) {
        if matches!(self.query, StateQuery::Types) {
            self.answer.places.push((self.operator.uid.clone(), places.to_vec()));
        }
    }

    /// Adds what the query asks of one state.
    pub(super) fn visit(
        &mut self,
        name: &str,
        codec: Option<EntryCodec>,
        read: &mut dyn FnMut(&mut FoundEntries<'_>) -> Result,
    ) {
        // Timers are sorted by time, so only a pass over all of them would find those of a key.
        let Some(codec) = codec.filter(|codec| codec.layout != Layout::Timers) else {
            return;
        };

        let Identity { uid, me, parallelism, max_parallelism } = self.operator;
        match self.query {
            StateQuery::Types => {
                self.answer.types.push((uid.clone(), name.to_owned(), codec.entry_type()))
            }
            StateQuery::Entries { state, key, limit, .. } if state == name => {
                let share = KeyShare {
                    me: *me,
                    parallelism: *parallelism,
                    max_parallelism: *max_parallelism,
                };
                let mut found = FoundEntries {
                    codec,
                    key: key.as_deref(),
                    limit: *limit,
                    share,
                    bytes: 0,
                    answer: self.answer,
                };

                // A question must not fail the job.
                self.answer.problem = read(&mut found).err().map(|error| error.to_string());
            }
            _ => {}
        }
    }
}

/// The keys whose entries a query asks of this subtask.
pub enum Wanted<K> {
    /// One key, with its hash.
    Key(u64, K),
    /// Any keys.
    Any,
    /// Another subtask owns the key.
    Nothing,
}

/// Collects the entries of a state for a query.
pub struct FoundEntries<'a> {
    codec: EntryCodec,
    key: Option<&'a str>,
    limit: usize,
    share: KeyShare,
    bytes: usize,
    answer: &'a mut StateAnswer,
}

impl FoundEntries<'_> {
    /// Returns the keys that the query asks for.
    pub fn wanted<K: Key>(&self) -> Result<Wanted<K>> {
        let Some(json) = self.key else {
            return Ok(Wanted::Any);
        };

        let key = decode(&parse_key(json, (self.codec.key.shape)())?)?;
        let hash = key_hash(&key);
        Ok(if self.share.owns(hash) { Wanted::Key(hash, key) } else { Wanted::Nothing })
    }

    /// Returns `true` once an entry was left out. The state can stop then.
    pub fn is_full(&self) -> bool {
        self.answer.has_more
    }

    /// Reports that the state has entries that it can't list.
    pub fn mark_incomplete(&mut self) {
        self.answer.has_more = true;
    }

    /// Adds the entry of a key.
    pub fn add<K: Serialize, V: Serialize>(&mut self, key: &K, value: &V) -> Result {
        self.add_with_header(&[], key, value)
    }

    /// Adds an entry whose layout has a header.
    pub fn add_with_header<K: Serialize, V: Serialize>(
        &mut self,
        header: &[u8],
        key: &K,
        value: &V,
    ) -> Result {
        let mut encoded = encode(key)?;
        let key_length = encoded.len();
        encode_into(value, &mut encoded)?;

        let (key, value) = encoded.split_at(key_length);
        let mut entry = Vec::new();
        self.codec.layout.write(RawEntry { header, key, value }, &mut entry)?;
        self.add_encoded(entry)
    }

    pub(super) fn add_encoded(&mut self, entry: Vec<u8>) -> Result {
        check_size(&entry)?;
        self.answer.has_more |=
            self.answer.entries.len() >= self.limit || self.bytes >= MAX_ANSWER_BYTES;
        if !self.answer.has_more {
            self.bytes += entry.len();
            self.answer.entries.push(entry);
        }
        Ok(())
    }

    /// For a state that all subtasks have: makes this one own all keys, and returns `true` if it is the one to answer.
    pub(super) fn claim_all_keys(&mut self) -> bool {
        std::mem::replace(&mut self.share, KeyShare::ALL).me == 0
    }
}
