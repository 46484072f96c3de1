//! The value of one of Debezium's messages.

use serde::Deserialize;
use serde::de::{Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use std::fmt;
use std::marker::PhantomData;

/// The `op` of a logical message. Heartbeats, the bounds of transactions and changes of schemas have none, and get this one.
pub(super) const NOTICE: char = 'm';

/// A change. Its `before` is ignored: unless the database logs old rows, Debezium makes up zeros for it.
pub(super) struct Envelope<T> {
    pub op: char,
    pub after: Option<T>,
    /// Flink and our own SQL write none.
    pub source: Option<Origin>,
}

#[derive(Deserialize)]
pub(super) struct Origin {
    pub ts_ms: Option<i64>,
}

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Op,
    After,
    Source,
    TsMs,
    /// Only the messages about transactions have it.
    DataCollections,
    #[serde(rename = "tableChanges")]
    TableChanges,
    #[serde(other)]
    Other,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Envelope<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_struct("Envelope", &["op", "after", "source"], Fields(PhantomData))
    }
}

struct Fields<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
    type Value = Envelope<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change with the fields `op` and `after`")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let (mut op, mut after, mut source) = (None, None, None);
        let mut is_notice = false;
        let mut is_heartbeat = None;

        while let Some(field) = fields.next_key()? {
            is_notice |= matches!(field, Field::DataCollections | Field::TableChanges);
            *is_heartbeat.get_or_insert(true) &= field == Field::TsMs;
            match field {
                Field::Op => op = Some(fields.next_value()?),
                Field::After => after = fields.next_value()?,
                Field::Source => source = fields.next_value()?,
                _ => _ = fields.next_value::<IgnoredAny>()?,
            }
        }

        // Any other message without an `op` may be a row, which must not get lost.
        if is_notice || is_heartbeat == Some(true) {
            op.get_or_insert(NOTICE);
        }
        Ok(Envelope { op: op.ok_or_else(|| Error::missing_field("op"))?, after, source })
    }
}
