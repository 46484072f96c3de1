//! Finds what Debezium sends instead of a long value that an update hasn't changed.

use crate::mapping::names::{FieldNames, is_similar};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

const WORD: &[u8] = b"__debezium_unavailable_value";

/// The word in JSON: as text, in Base64, as the start of bytes, and in an array of UUIDs.
const TEXTS: [&str; 4] = [
    r#""__debezium_unavailable_value"#,
    r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#,
    "[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,",
    r#"["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]"#,
];

/// The search, with its buffer.
#[derive(Clone, Default)]
pub(super) struct Placeholders {
    json: Vec<u8>,
}

impl Placeholders {
    /// Returns `true` if a column of the row has one. Those that the type omits don't matter.
    pub fn are_in<T: Serialize + DeserializeOwned>(&mut self, row: &T, message: &[u8]) -> bool {
        self.json.clear();
        // If a field has no JSON, the fields before it are still searched.
        let _ = serde_json::to_writer(&mut self.json, row);
        let row = str::from_utf8(&self.json).unwrap_or_default();
        if TEXTS.iter().any(|text| row.contains(text)) || has_spelling_array(row) {
            return true;
        }

        // A field may leave no trace of its items' order, as a set does.
        let message = str::from_utf8(message).unwrap_or_default();
        has_spelling_array(message) && reads_spelling_array::<T>(message).unwrap_or(false)
    }
}

#[cold]
fn reads_spelling_array<T: DeserializeOwned>(message: &str) -> Option<bool> {
    let message: Value = message.parse().ok()?;
    let columns = message.get("payload").unwrap_or(&message)["after"].as_object()?;
    let fields = FieldNames::of::<T>()?;

    let is_read = |column: &str| fields.0.iter().flatten().any(|field| is_similar(field, column));
    Some(
        columns.iter().any(|(name, value)| is_read(name) && has_spelling_array(&value.to_string())),
    )
}

/// Returns `true` for JSON with an array that has an item for each letter of the word.
fn has_spelling_array(json: &str) -> bool {
    let mut arrays = json.split('[').skip(1).filter_map(|rest| rest.split_once(']'));
    arrays.any(|(items, _)| spells_word(items))
}

/// The codes of the letters may have become dates or decimals. In each form, exactly the items of equal letters are equal.
fn spells_word(list: &str) -> bool {
    let mut items = list.split(',').map(str::trim_ascii);
    let mut seen = [""; WORD.len()];

    for (at, letter) in WORD.iter().enumerate() {
        let Some(item) = items.next() else { return false };
        let mut earlier = WORD.iter().zip(&seen[..at]);
        if earlier.any(|(other, its_item)| (other == letter) != (*its_item == item)) {
            return false;
        }
        seen[at] = item;
    }
    items.next().is_none()
}
