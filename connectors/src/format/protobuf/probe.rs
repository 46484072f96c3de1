//! Finds the fields of a generated type, which has no descriptor. It decodes small messages: an unknown number is skipped,
//! and a known one in the wrong encoding fails with the name of its field.

use super::fit::OwnField;
use crate::format::varint;
use prost::{DecodeError, Message};
use std::collections::BTreeSet;

/// The numbers that are tried besides those of the schema.
const LAST_TRIED: u32 = 1000;

/// The encodings, as the lowest bits of a key.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const WITH_LENGTH: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

/// Returns the fields of the message to which a path of field numbers leads.
pub(super) fn fields<T: Message + Default>(path: &[u32], likely: &[u32]) -> Vec<OwnField> {
    let probe =
        Probe { path, length: |bytes| T::decode(bytes).map(|message| message.encoded_len()) };
    let numbers: BTreeSet<u32> = (1..=LAST_TRIED).chain(likely.iter().copied()).collect();
    numbers.into_iter().filter_map(|number| probe.field(number)).collect()
}

struct Probe<'a> {
    path: &'a [u32],
    /// Decodes a message, and returns the length of what the type has kept.
    length: fn(&[u8]) -> Result<usize, DecodeError>,
}

impl Probe<'_> {
    fn decode(&self, fields: Vec<u8>) -> Result<usize, DecodeError> {
        let message =
            self.path.iter().rfold(fields, |inner, number| encode(*number, WITH_LENGTH, &inner));
        (self.length)(&message)
    }

    fn field(&self, number: u32) -> Option<OwnField> {
        let group = [GROUP_START, GROUP_END].map(|encoding| encode(number, encoding, &[]));
        let names = names_in(&self.decode(group.concat()).err()?);

        // The fields of maps and wrappers add no name to those of the path. No field has the number 0.
        let has_name = names.len() > names_in(&self.decode(vec![0]).err()?).len();
        let name = names.into_iter().next().filter(|name| has_name && name.parse::<u32>().is_err());

        let samples: [(u64, &[u8], &[&str]); 6] = [
            (VARINT, &[1], self.integer_kinds(number)),
            (FIXED_64, &[1; 8], &["double", "fixed64"]),
            (FIXED_32, &[1; 4], &["float", "fixed32"]),
            (WITH_LENGTH, &[0xff], &["bytes"]),
            (WITH_LENGTH, b"a", &["string"]),
            (WITH_LENGTH, &[], &["message"]),
        ];
        samples.into_iter().find_map(|(encoding, content, kinds)| {
            let field = encode(number, encoding, content);
            let twice = self.decode(field.repeat(2)).ok()?;
            let once = self.decode(field).ok()?;
            Some(OwnField {
                number,
                name: name.clone(),
                kinds: kinds.iter().map(|kind| (*kind).to_owned()).collect(),
                is_repeated: twice > once,
            })
        })
    }

    fn integer_kinds(&self, number: u32) -> &'static [&'static str] {
        let length_with = |value: u64| {
            let mut field = encode(number, VARINT, &[]);
            varint::append(value, &mut field);
            self.decode(field).unwrap_or(0)
        };

        if length_with(1 << 40) > length_with(1 << 20) {
            &["int64", "sint64"]
        } else if length_with(1 << 20) > length_with(1) {
            &["int32", "sint32"]
        } else {
            &["bool"]
        }
    }
}

fn encode(number: u32, encoding: u64, content: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    varint::append(u64::from(number) << 3 | encoding, &mut field);
    if encoding == WITH_LENGTH {
        varint::append(content.len() as u64, &mut field);
    }
    field.extend_from_slice(content);
    field
}

/// Returns the fields in a text such as "failed to decode: Line.count: Order.lines: invalid wire type", the innermost first.
fn names_in(error: &DecodeError) -> Vec<String> {
    error
        .to_string()
        .split(": ")
        .filter(|part| !part.contains(' '))
        .filter_map(|part| part.split_once('.'))
        .map(|(_, field)| field.trim_start_matches("r#").to_owned())
        .collect()
}
