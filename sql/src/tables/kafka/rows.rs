//! Turns messages into rows.

use crate::row::{Row, RowChange, Value, maps, text};
use crate::tables::messages::Codec;
use crate::tables::metadata::Metadata;
use crate::tables::source::fill_from_key;
use tidegate::prelude::*;
use tidegate_connectors::format::{Decoded, Decoder, FormatContext, Message};
use tidegate_connectors::kafka::source::ValueOnly;
use tidegate_connectors::kafka::{ConsumerRecord, Deserializer};

/// Returns what any message tells. The source adds its time later.
pub fn from_message(content: Metadata, record: &ConsumerRecord<'_>) -> Value {
    match content {
        Metadata::Topic => record.topic().into(),
        Metadata::Partition => Value::Int(record.partition().into()),
        Metadata::Offset => Value::Int(record.offset()),
        Metadata::Headers { are_text } => {
            let value_of = |bytes: &[u8]| -> Value {
                if are_text { String::from_utf8_lossy(bytes).as_ref().into() } else { bytes.into() }
            };
            maps::from_pairs(
                record.headers().map(|(name, value)| (name.into(), value.map(value_of).into())),
            )
        }
        Metadata::Time | Metadata::IngestionTime | Metadata::Source(_) => Value::Null,
    }
}

/// Reads a row from the key, the value and the place of a message.
#[derive(Clone)]
pub struct Messages {
    pub value: ValueOnly<Codec>,
    pub key: Option<Codec>,
    pub metadata: Vec<(usize, Metadata)>,
    pub is_upsert: bool,
    /// The columns of the primary key, each with its place in a row. Empty if the format of keys has no names.
    pub key_columns: Vec<(usize, String)>,
}

impl Messages {
    /// Returns the change for a tombstone. Without its whole key, it would delete nothing.
    fn deletion(&self, key: Row, record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        let found = || String::from_utf8_lossy(record.key().unwrap_or_default());
        let is_lacking = |(index, name): &&(usize, String)| {
            let is_field = |after: &str| after.trim_start().starts_with(':');
            key[*index].is_null() && !found().split(&format!("\"{name}\"")).skip(1).any(is_field)
        };
        let Some((_, lacking)) = self.key_columns.iter().find(is_lacking) else {
            return Decoded::Record(RowChange::delete(key));
        };

        Decoded::Invalid(format!(
            "the key {:.200} of this deletion lacks '{lacking}' of the PRIMARY KEY; declare the key that the messages have",
            text::printable(&found())
        ))
    }

    fn complete(&self, mut row: Row, key: Row, record: &ConsumerRecord<'_>) -> RowChange {
        fill_from_key(&mut row, key);

        for (index, content) in &self.metadata {
            row[*index] = from_message(*content, record);
        }
        RowChange::insert(row)
    }
}

impl Deserializer for Messages {
    type Item = RowChange;

    fn deserialize(&self, _: &ConsumerRecord<'_>) -> Result<RowChange, String> {
        Err("the source calls decode_record instead".to_owned())
    }

    fn check_format(&self) -> Result {
        self.key.iter().try_for_each(Codec::check)?;
        self.value.check_format()
    }

    fn open_reader(&mut self, subtask: &OpenContext<'_>) -> Result {
        let mut place = FormatContext::default();
        place.is_key = true;
        self.key.iter_mut().try_for_each(|key| key.open(&place, subtask))?;
        self.value.open_reader(subtask)
    }

    fn decode_record(&mut self, record: &ConsumerRecord<'_>) -> Decoded<RowChange> {
        let key = match (&mut self.key, record.key()) {
            (Some(codec), Some(bytes)) => codec.decode(&Message::new(bytes)),
            _ if self.is_upsert => Decoded::Invalid("the key is null".to_owned()),
            _ => Decoded::Record(Row::default()),
        };

        key.and_then(|key| match record.value() {
            None if self.is_upsert => self.deletion(key, record),
            None if self.value.0.is_raw() => {
                Decoded::Record(self.complete(self.value.0.layout.nulls(), key, record))
            }
            None => Decoded::Skip,
            Some(_) => self.value.decode_record(record).map(|row| self.complete(row, key, record)),
        })
    }
}
