//! Functions that give text, bytes and numbers another notation, or a digest.

use super::text::check_length;
use super::typed::Typed;
use super::{Functions, constant};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::{Value, ValueResult, text};
use arrow::datatypes::DataType::{Binary, Int64, Utf8};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::{BASE64_STANDARD, Engine};
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

/// The decoder of Java: the padding may be missing, and the bits after the last byte don't count.
const LENIENT_BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

#[derive(Clone, Copy)]
enum Charset {
    Utf8,
    /// One byte for each character up to this one.
    UpTo(u8),
    Utf16 {
        is_little_endian: bool,
        has_mark: bool,
    },
}

const CHARSETS: [(&str, Charset); 7] = [
    ("UTF-8", Charset::Utf8),
    ("UTF8", Charset::Utf8),
    ("US-ASCII", Charset::UpTo(127)),
    ("ISO-8859-1", Charset::UpTo(255)),
    ("UTF-16", Charset::Utf16 { is_little_endian: false, has_mark: true }),
    ("UTF-16BE", Charset::Utf16 { is_little_endian: false, has_mark: false }),
    ("UTF-16LE", Charset::Utf16 { is_little_endian: true, has_mark: false }),
];

pub fn register(functions: &mut Functions) {
    functions.add_strict("md5(text)", Utf8, |values| {
        Ok(hex::encode(<md5::Md5 as md5::Digest>::digest(values[0].bytes())).into())
    });
    functions.add_strict("sha1(text)", Utf8, |values| {
        Ok(hex::encode(ring::digest::digest(
            &ring::digest::SHA1_FOR_LEGACY_USE_ONLY,
            values[0].bytes(),
        ))
        .into())
    });
    functions.add_strict("sha2(text, integer)", Utf8, |values| sha2(&values[0], values[1].int()));
    for bits in [224, 256, 384, 512] {
        functions.add(&format!("sha{bits}(text)"), move |arguments| {
            Typed::strict(arguments, Utf8, move |values| sha2(&values[0], bits))
        });
    }

    functions.add_strict("to_base64(bytes)", Utf8, |values| {
        check_length(values[0].bytes().len() / 3 * 4)?;
        Ok(BASE64_STANDARD.encode(values[0].bytes()).into())
    });
    functions.add_strict("from_base64(text)", Utf8, |values| {
        let bytes = match LENIENT_BASE64.decode(values[0].text().trim_ascii()) {
            Ok(bytes) => bytes[..].into(),
            Err(_) => text::parse(values[0].text(), &Binary)?,
        };
        Ok(String::from_utf8_lossy(bytes.bytes()).as_ref().into())
    });

    functions.add_strict(
        "bin(integer)",
        Utf8,
        |values| Ok(format!("{:b}", values[0].int()).into()),
    );
    functions.add("hex(value)", to_hex);
    functions.add_strict("unhex(text)", Binary, |values| {
        Ok(from_hex(values[0].bytes()).as_deref().into())
    });

    functions.add("encode(text, text)", |arguments| {
        let charset = Charset::of(&arguments[1])?;
        Typed::strict(arguments, Binary, move |values| {
            check_length(values[0].bytes().len())?;
            Ok(charset.encode(values[0].text())[..].into())
        })
    });
    functions.add("decode(bytes, text)", |arguments| {
        let charset = Charset::of(&arguments[1])?;
        Typed::strict(arguments, Utf8, move |values| Ok(charset.decode(values[0].bytes()).into()))
    });
}

fn sha2(text: &Value, bits: i64) -> ValueResult {
    let digits = match bits {
        224 => hex::encode(Sha224::digest(text.bytes())),
        256 => hex::encode(Sha256::digest(text.bytes())),
        384 => hex::encode(Sha384::digest(text.bytes())),
        512 => hex::encode(Sha512::digest(text.bytes())),
        _ => return Err("SHA2 has 224, 256, 384 or 512 bits".to_owned()),
    };
    Ok(digits.into())
}

fn to_hex(arguments: Vec<Typed>) -> PlanResult<Typed> {
    match &arguments[0].data_type {
        Utf8 | Binary => Typed::strict(arguments, Utf8, |values| {
            check_length(2 * values[0].bytes().len())?;
            Ok(hex::encode_upper(values[0].bytes()).into())
        }),
        whole if whole.is_integer() || whole.is_null() => {
            Typed::strict(vec![arguments[0].clone().cast(&Int64)?], Utf8, |values| {
                Ok(format!("{:X}", values[0].int()).into())
            })
        }
        _ => refuse!("HEX takes an integer or a text; convert the value with CAST"),
    }
}

/// The first of an odd number of digits becomes a zero byte, as in Flink.
fn from_hex(digits: &[u8]) -> Option<Vec<u8>> {
    let (odd, pairs) = digits.split_at(digits.len() % 2);
    let bytes = hex::decode(pairs).ok().filter(|_| odd.iter().all(u8::is_ascii_hexdigit))?;
    Some([vec![0; odd.len()], bytes].concat())
}

impl Charset {
    fn of(argument: &Typed) -> PlanResult<Self> {
        let name = constant(argument, "the character set")?;
        let found = CHARSETS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name.text()));
        found.map(|(_, charset)| charset).ok_or_else(|| {
            Problem::unknown("character set", name.text(), CHARSETS.map(|(name, _)| name))
        })
    }

    fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Charset::Utf8 => text.into(),
            Charset::UpTo(last) => text
                .chars()
                .map(|character| if character <= char::from(last) { character as u8 } else { b'?' })
                .collect(),
            Charset::Utf16 { is_little_endian, has_mark } => {
                let units = (has_mark && !text.is_empty())
                    .then_some(0xfeff)
                    .into_iter()
                    .chain(text.encode_utf16());
                units
                    .flat_map(if is_little_endian { u16::to_le_bytes } else { u16::to_be_bytes })
                    .collect()
            }
        }
    }

    fn decode(self, bytes: &[u8]) -> String {
        match (self, bytes) {
            (Charset::Utf8, _) => String::from_utf8_lossy(bytes).into_owned(),
            (Charset::UpTo(last), _) => {
                bytes
                    .iter()
                    .map(|byte| {
                        if *byte <= last { char::from(*byte) } else { char::REPLACEMENT_CHARACTER }
                    })
                    .collect()
            }
            (
                Charset::Utf16 { has_mark: true, .. },
                [0xfe, 0xff, rest @ ..] | [0xff, 0xfe, rest @ ..],
            ) => {
                Charset::Utf16 { is_little_endian: bytes[0] == 0xff, has_mark: false }.decode(rest)
            }
            (Charset::Utf16 { is_little_endian, .. }, _) => {
                let read = if is_little_endian { u16::from_le_bytes } else { u16::from_be_bytes };
                let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xfffd, read));
                String::from_utf16_lossy(&Vec::from_iter(units))
            }
        }
    }
}
