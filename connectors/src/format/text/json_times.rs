//! Applies the rules for times to the strings of JSON whose types need them.

use super::time_rules::{RulesError, TimeRules};
use memchr::{memchr, memchr2};
use std::collections::BTreeMap;
use std::ops::Range;

/// The most keys that are remembered. Objects may have their data as keys.
const MAX_KEYS: usize = 100;
/// The strings of an array from this one on count as one.
const LAST_POSITION: u32 = 15;

/// The times in a file that lack a zone, or have a local format.
#[derive(Default)]
pub(super) struct JsonTimes {
    rules: TimeRules,
    /// The keys of strings whose type needs a zone. Bit `n` of the mask is set if the `n`th string after the key needs one.
    /// Other types get the text of the file.
    keys: BTreeMap<Box<[u8]>, u16>,
    /// A record whose times have their zone.
    json: Vec<u8>,
    /// A time with its zone.
    time: String,
}

impl JsonTimes {
    pub(super) fn new(rules: TimeRules) -> Self {
        JsonTimes { rules, ..JsonTimes::default() }
    }

    /// Returns `true` if no string is known to need a time zone.
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the record with its times rewritten.
    pub(super) fn rewrite(&mut self, record: &[u8]) -> &[u8] {
        self.json.clear();
        let mut copied = 0;

        for_each_string(record, |key, position, range, time| {
            let positions = self.keys.get(key).copied().unwrap_or_default();
            self.time.clear();
            if positions & (1 << position) != 0 && self.rules.push(time, &mut self.time) {
                self.json.extend_from_slice(&record[copied..range.start]);
                self.json.extend_from_slice(self.time.as_bytes());
                copied = range.end;
            }
        });
        self.json.extend_from_slice(&record[copied..]);
        &self.json
    }

    /// Returns the keys and times that need the rules, in a record that `read` rejects without them.
    #[cold]
    pub(super) fn find_times<E>(
        &mut self,
        record: &[u8],
        read: impl Fn(&[u8]) -> Result<(), E>,
    ) -> Result<Vec<(String, String)>, RulesError<E>> {
        let known = self.keys.clone();
        let mut candidates: Vec<(Box<[u8]>, u16, String)> = Vec::new();
        for_each_string(record, |key, position, _, time| {
            if !self.rules.apply_to(time) {
                return;
            }

            let positions = self.keys.entry(key.into()).or_default();
            let new = (1 << position) & !*positions;
            if new != 0 {
                *positions |= new;
                candidates.push((key.into(), new, time.to_owned()));
            }
        });

        if candidates.is_empty() {
            return Err(RulesError::NoNewTimes);
        }
        if let Err(error) = read(self.rewrite(record)) {
            self.keys = known;
            return Err(RulesError::StillBad(error));
        }

        // Fields whose type needs no zone get the text of the file. Trying many would take long.
        if candidates.len() <= MAX_KEYS {
            candidates.retain(|(key, position, _)| {
                self.set(key, *position, false);
                let needs_zone = read(self.rewrite(record)).is_err();
                self.set(key, *position, needs_zone);
                needs_zone
            });
        }

        Ok(candidates
            .into_iter()
            .map(|(key, _, time)| (String::from_utf8_lossy(&key).into_owned(), time))
            .collect())
    }

    fn set(&mut self, key: &[u8], position: u16, needs_zone: bool) {
        if let Some(positions) = self.keys.get_mut(key) {
            *positions = (*positions & !position) | if needs_zone { position } else { 0 };
        }
    }

    /// Forgets keys if there are too many. Their records are read more slowly.
    #[cold]
    pub(super) fn limit(&mut self) {
        self.keys.retain(|_, positions| *positions != 0);
        while self.keys.len() > MAX_KEYS {
            self.keys.pop_last();
        }
    }
}

/// Calls `visit` with each string that is not a key: the key before it, its position after the key, its range and
/// its text.
fn for_each_string(json: &[u8], mut visit: impl FnMut(&[u8], u32, Range<usize>, &str)) {
    let mut key = &json[..0];
    let mut position = 0;
    let mut at = 0;
    while let Some(quote) = memchr(b'"', &json[at..]) {
        let begin = at + quote + 1;
        let Some(end) = end_of_string(json, begin) else {
            return;
        };
        at = end + 1;

        let is_key = json[at..].iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b':');
        if is_key {
            key = &json[begin..end];
            position = 0;
            continue;
        }

        let text = str::from_utf8(&json[begin..end]).unwrap_or_default();
        visit(key, position, begin..end, text);
        position = LAST_POSITION.min(position + 1);
    }
}

/// Returns the position of the quote that closes a string.
fn end_of_string(json: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr2(b'"', b'\\', json.get(at..)?)?;
        if json[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}
