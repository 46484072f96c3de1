//! Counts rejected records by their reason, and keeps a few of each.

use serde::{Deserialize, Serialize};

/// The most reasons of one operator. A further one replaces that which has not come for the longest time.
const MAX_REASONS: usize = 50;

/// The most examples of one reason.
const MAX_EXAMPLES: usize = 5;

/// The milliseconds after which a reason with all its examples takes a newer one.
const EXAMPLE_INTERVAL_MS: i64 = 1000;

/// The longest pattern of a reason.
const MAX_PATTERN_BYTES: usize = 240;

/// The text that stands for a value in a pattern.
const BLANK: &str = "…";

/// A record that was rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RejectedRecord {
    /// Its id in a folder of dead letters.
    pub id: Option<String>,
    /// The time of its rejection, in milliseconds since 1970.
    pub at: i64,
    /// The whole reason.
    pub reason: String,
    /// The place at which it was read, if that is known.
    pub origin: Option<String>,
    /// The record as text; `None` if its operator can't show it.
    pub record: Option<String>,
}

/// The records that were rejected for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RejectionReason {
    /// The reason without its numbers and quoted values.
    pub pattern: String,
    /// The number of records.
    pub count: u64,
    /// The time of the latest one, in milliseconds since 1970.
    pub at: i64,
    /// Some of the latest ones, oldest first, if the job shows records.
    pub examples: Vec<RejectedRecord>,
}

impl RejectionReason {
    /// Returns `true` if a record of this time would be a useful example.
    pub fn wants_example(&self, at: i64) -> bool {
        let last = self.examples.get(MAX_EXAMPLES - 1);
        last.is_none_or(|last| at.saturating_sub(last.at) >= EXAMPLE_INTERVAL_MS)
    }

    /// Adds an example in place of the oldest one.
    pub fn add_example(&mut self, example: RejectedRecord) {
        if self.examples.len() >= MAX_EXAMPLES {
            self.examples.remove(0);
        }
        self.examples.push(example);
    }
}

/// The rejected records of one operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejections {
    /// The number of all of them.
    pub count: u64,
    /// The number of records that it has not rejected, if it counts those.
    pub accepted: Option<u64>,
    /// Their reasons, with the latest one last.
    pub reasons: Vec<RejectionReason>,
}

impl Rejections {
    /// Counts records whose reason has this [pattern](pattern_of), and returns that reason.
    pub fn add(&mut self, pattern: String, count: u64, at: i64) -> &mut RejectionReason {
        let mut reason = match self.reasons.iter().rposition(|known| known.pattern == pattern) {
            Some(index) => self.reasons.remove(index),
            None => RejectionReason { pattern, ..RejectionReason::default() },
        };
        reason.count += count;
        reason.at = reason.at.max(at);
        self.count += count;

        if self.reasons.len() >= MAX_REASONS {
            self.reasons.remove(0);
        }
        self.reasons.push(reason);
        self.reasons.last_mut().expect("it has just been added")
    }

    /// Adds the rejections of another process.
    pub(super) fn merge(&mut self, other: Rejections) {
        // The other's count includes reasons that it has dropped.
        let count = self.count + other.count;
        for RejectionReason { pattern, count, at, examples } in other.reasons {
            let reason = self.add(pattern, count, at);
            examples.into_iter().for_each(|example| reason.add_example(example));
        }
        self.count = count;
        self.accepted = other.accepted.into_iter().chain(self.accepted).reduce(u64::saturating_add);
    }
}

/// Returns a reason without its numbers and quoted values. They differ from record to record, and may be confidential.
pub fn pattern_of(reason: &str) -> String {
    let mut pattern = String::new();
    let mut rest = reason;

    while let Some(first) = rest.chars().next()
        && pattern.len() < MAX_PATTERN_BYTES
    {
        // An apostrophe within a word opens nothing.
        let is_quote = "'\"`".contains(first) && !pattern.ends_with(char::is_alphanumeric);
        let is_name = pattern.ends_with("column ")
            || pattern.ends_with("field ")
            || pattern == "key " && rest.contains("': ");
        let length =
            if is_quote { quoted_length(rest, first, is_name) } else { word_length(rest, first) };
        let (piece, after) = rest.split_at(length);
        rest = after;

        if is_quote && !is_name {
            pattern.extend([&piece[..1], BLANK, &piece[..1]]);
        } else if first.is_ascii_digit() && !keeps_number(&pattern) {
            pattern.push_str(BLANK);
        } else {
            pattern.extend(piece.chars().map(|c| if c.is_control() { ' ' } else { c }));
        }
    }

    pattern.truncate(pattern.floor_char_boundary(MAX_PATTERN_BYTES));
    pattern
}

/// Returns `true` if the number after this text is no value of a record.
fn keeps_number(before: &str) -> bool {
    let before_digits = before.trim_end_matches(|c: char| c.is_ascii_digit() || ", ".contains(c));
    before.ends_with("status ")
        || before.ends_with("answered ")
        || before_digits.ends_with("DECIMAL(")
}

/// Returns the length of the quoted text at the start of `text`; all of it if the quote isn't closed.
fn quoted_length(text: &str, quote: char, is_name: bool) -> usize {
    let mut ends = text.match_indices(quote).skip(1).map(|(at, _)| at + 1);
    let closes = |end: &usize| {
        !text[..end - 1].ends_with('\\') && !text[*end..].starts_with(char::is_alphanumeric)
    };
    // A value may contain quotes itself, so only the last one is sure to end it.
    let end = if is_name { ends.find(closes) } else { ends.filter(closes).last() };
    end.unwrap_or(text.len())
}

/// Returns the length of the word at the start of `text`, or else that of its first character.
fn word_length(text: &str, first: char) -> usize {
    let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    end.max(first.len_utf8())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_keeps_names_and_loses_values() {
        for (reason, pattern) in [
            ("column 'cents': 'O'Brien' is no u64", "column 'cents': '…' is no u64"),
            (r#"string "a\" b" at line 12"#, r#"string "…" at line …"#),
            ("can't find field `id` in 7f3a", "can't find field `id` in …"),
            ("status 404\nfor 'cut off", "status 404 for '…'"),
            ("7 is no DECIMAL(8, 2), 7", "… is no DECIMAL(8, 2), …"),
            ("key 'n': 'Jones' car' isn't an INT", "key 'n': '…' isn't an INT"),
            ("key 'ann' not found", "key '…' not found"),
            ("it answered 400", "it answered 400"),
            ("größe € '", "größe € '…'"),
        ] {
            assert_eq!(pattern_of(reason), pattern);
        }
        assert_eq!(pattern_of(&"é".repeat(1000)).len(), MAX_PATTERN_BYTES);
    }

    #[test]
    fn rare_reasons_give_way_and_stay_in_the_total() {
        let mut of_worker = Rejections::default();
        for number in 0..1000 {
            of_worker.add(number.to_string(), 1, number);
            of_worker.add("usual".to_owned(), 1, number).add_example(RejectedRecord::default());
        }

        let mut all = Rejections::default();
        all.merge(of_worker.clone());
        all.merge(of_worker);
        let latest = all.reasons.last().unwrap();
        assert_eq!((all.count, all.reasons.len()), (4000, MAX_REASONS));
        assert_eq!((latest.count, latest.examples.len()), (2000, MAX_EXAMPLES));
    }
}
