//! Finds the id of its schema in a message.

use super::client::Settings;
use crate::format::Message;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum SchemaId {
    Number(u64),
    Guid([u8; 16]),
    /// Apicurio's number of a version. Its copy of Confluent's API counts contents instead.
    Global(u64),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(number) | SchemaId::Global(number) => number.fmt(f),
            SchemaId::Guid(bytes) => uuid::Uuid::from_bytes(*bytes).fmt(f),
        }
    }
}

#[derive(Clone, Copy)]
pub(in crate::format) enum IdPlace<'a> {
    Message,
    /// Confluent's header, with the bytes after the id.
    Header(#[cfg_attr(not(feature = "protobuf"), allow(dead_code))] &'a [u8]),
    ApicurioHeader,
}

/// The names that differ between the keys and the values of Kafka records.
pub(super) struct Part {
    pub name: &'static str,
    header: &'static str,
    global_id_header: &'static str,
    content_id_header: &'static str,
}

impl Part {
    pub fn new(is_key: bool) -> &'static Self {
        const KEY: Part = Part {
            name: "key",
            header: "__key_schema_id",
            global_id_header: "apicurio.key.globalId",
            content_id_header: "apicurio.key.contentId",
        };
        const VALUE: Part = Part {
            name: "value",
            header: "__value_schema_id",
            global_id_header: "apicurio.value.globalId",
            content_id_header: "apicurio.value.contentId",
        };

        if is_key { &KEY } else { &VALUE }
    }

    /// Returns the id of a message, and the bytes of its record.
    #[inline(always)]
    pub fn split<'a>(&self, message: &Message<'a>, settings: &Settings) -> Option<Framed<'a>> {
        let record = message.bytes();
        if let Some(header) = message.header(self.header) {
            let (id, rest) = match header {
                [1, rest @ ..] => {
                    rest.split_first_chunk().map(|(id, rest)| (SchemaId::Guid(*id), rest))?
                }
                _ => split_number(header, settings)?,
            };
            return Some(Framed { id, place: IdPlace::Header(rest), record });
        }

        // With another registry, such a header was only copied from an earlier record.
        if settings.is_apicurio
            && let Some(id) = self.apicurio_id(message)
        {
            return Some(Framed { id, place: IdPlace::ApicurioHeader, record });
        }

        let (id, record) = split_number(record, settings)?;
        Some(Framed { id, place: IdPlace::Message, record })
    }

    fn apicurio_id(&self, message: &Message<'_>) -> Option<SchemaId> {
        let find = |name| message.header(name).filter(|id| matches!(id.len(), 4 | 8)).map(number);
        find(self.global_id_header)
            .map(SchemaId::Global)
            .or_else(|| find(self.content_id_header).map(SchemaId::Number))
    }

    /// Returns the reason why a message has no id.
    #[cold]
    pub fn explain(&self, message: &Message<'_>) -> &'static str {
        match self.apicurio_id(message) {
            Some(_) => {
                "it has its schema id in a header of Apicurio; use a URL of that registry, which ends like /apis/ccompat/v7"
            }
            None => {
                "it does not start with the byte 0 and a schema id; its producer may use no registry"
            }
        }
    }
}

pub(super) struct Framed<'a> {
    pub id: SchemaId,
    pub place: IdPlace<'a>,
    pub record: &'a [u8],
}

#[inline(always)]
fn split_number<'a>(bytes: &'a [u8], settings: &Settings) -> Option<(SchemaId, &'a [u8])> {
    let (id, rest) = bytes.strip_prefix(&[0])?.split_at_checked(settings.id_bytes)?;
    match settings.has_global_ids {
        Some(true) => Some((SchemaId::Global(number(id)), rest)),
        _ => Some((SchemaId::Number(number(id)), rest)),
    }
}

#[inline(always)]
fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
