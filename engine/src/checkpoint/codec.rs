//! Encodes keys, values and everything else that outlives a process: bincode, with a size limit.

use crate::error::{Error, Result};
use bincode::config::{Configuration, Limit};
use bincode::enc::write::Writer;
use bincode::error::{DecodeError, EncodeError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::hash::Hash;

/// A value that can be the key of a stream: it can be compared, cloned and stored in a checkpoint.
#[diagnostic::on_unimplemented(
    message = "values of type `{Self}` can't be keys; if it is a reference, return a `.clone()`",
    label = "this needs a key",
    note = "derive `Hash`, `PartialEq`, `Eq`, `Clone`, `serde::Serialize` and `serde::Deserialize` for it; for a float take its `to_bits()`"
)]
pub trait Key: Hash + Eq + Clone + Serialize + DeserializeOwned + 'static {}

#[diagnostic::do_not_recommend]
impl<K: Hash + Eq + Clone + Serialize + DeserializeOwned + 'static> Key for K {}

/// A value that can be stored in a checkpoint.
#[diagnostic::on_unimplemented(
    message = "values of type `{Self}` can't be kept as state",
    note = "derive `serde::Serialize` and `serde::Deserialize` for it"
)]
pub trait StateValue: Serialize + DeserializeOwned + 'static {}

#[diagnostic::do_not_recommend]
impl<V: Serialize + DeserializeOwned + 'static> StateValue for V {}

/// The size limit of a decoded value, so that a damaged length doesn't allocate more memory.
const MAX_DECODED: usize = 1 << 30;

/// The limit for values that exceed [`MAX_DECODED`], if there are enough bytes for such a value.
const MAX_LARGE: usize = 1 << 35;

/// The number of bytes that bincode counts at most for each byte that it decodes: a small `u128` takes one byte and
/// counts as 16.
const COUNTED_PER_BYTE: usize = 16;

/// The size limit of an encoded value. Every value within it can be decoded.
const MAX_ENCODED: usize = MAX_LARGE / COUNTED_PER_BYTE;

type Config<const LIMIT: usize> =
    Configuration<bincode::config::LittleEndian, bincode::config::Varint, Limit<LIMIT>>;

fn config<const LIMIT: usize>() -> Config<LIMIT> {
    // Stored state depends on the other options, so they must never change.
    bincode::config::standard().with_limit::<LIMIT>()
}

/// Appends to a `Vec` without a buffer in between, because most encoded values are single numbers.
struct Appender<'a>(&'a mut Vec<u8>);

impl Writer for Appender<'_> {
    #[inline(always)]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Appends the encoding of `value` to `into`. Fails if the value is too large to be decoded again.
#[inline]
pub fn encode_into<T: Serialize + ?Sized>(value: &T, into: &mut Vec<u8>) -> Result {
    encode_within(value, into, MAX_ENCODED)
}

#[inline]
fn encode_within<T: Serialize + ?Sized>(value: &T, into: &mut Vec<u8>, most: usize) -> Result {
    let start = into.len();
    match bincode::serde::encode_into_writer(value, Appender(into), config::<MAX_DECODED>()) {
        Ok(()) if into.len() - start <= most => Ok(()),
        Ok(()) => {
            let bytes = into.len() - start;
            into.truncate(start);
            Err(too_large::<T>(bytes, most))
        }
        Err(error) => Err(encode_error::<T>(&error)),
    }
}

/// Appends the same bytes as [`encode_into`], but faster for integers.
///
/// Most keys and many values of large states are integers. Passing them through serde takes twice as long as the rest
/// of a snapshot.
#[inline(always)]
pub fn encode_fast<T: StateValue>(value: &T, into: &mut Vec<u8>) -> Result {
    match varint_of(value) {
        Some(number) => {
            encode_varint(number, into);
            Ok(())
        }
        None => encode_into(value, into),
    }
}

/// Returns the number that bincode writes for a 32-bit or 64-bit integer. Signed integers are zigzag-encoded, so that
/// those near zero become small.
#[inline(always)]
fn varint_of<T: 'static>(value: &T) -> Option<u64> {
    // Costs nothing at run time: after inlining, the compiler knows `T` and keeps one branch.
    let value: &dyn Any = value;
    if let Some(number) = value.downcast_ref::<u64>() {
        return Some(*number);
    }
    if let Some(number) = value.downcast_ref::<i64>() {
        return Some((number << 1 ^ number >> 63).cast_unsigned());
    }
    if let Some(number) = value.downcast_ref::<u32>() {
        return Some(u64::from(*number));
    }
    let number = i64::from(*value.downcast_ref::<i32>()?);
    Some((number << 1 ^ number >> 63).cast_unsigned())
}

/// Appends a number in bincode's variable-length encoding: the first byte tells how many bytes follow.
#[inline(always)]
fn encode_varint(number: u64, into: &mut Vec<u8>) {
    let mut bytes = [0; 9];
    bytes[1..].copy_from_slice(&number.to_le_bytes());

    // The marks of bincode: 251 for two bytes, 252 for four, 253 for eight. Smaller numbers need no mark.
    match number {
        0..=250 => into.push(bytes[1]),
        251..=0xffff => {
            bytes[0] = 251;
            into.extend_from_slice(&bytes[..3]);
        }
        0x1_0000..=0xffff_ffff => {
            bytes[0] = 252;
            into.extend_from_slice(&bytes[..5]);
        }
        _ => {
            bytes[0] = 253;
            into.extend_from_slice(&bytes);
        }
    }
}

#[cold]
fn encode_error<T: ?Sized>(error: &EncodeError) -> Error {
    let name = std::any::type_name::<T>();
    Error::user(format_args!("a {name} can't be kept in a checkpoint: {error}"))
}

#[cold]
fn too_large<T: ?Sized>(bytes: usize, most: usize) -> Error {
    let name = std::any::type_name::<T>();
    Error::user(format_args!(
        "could not write a {name} to a checkpoint: it takes {bytes} bytes and one value may take {most}; divide it into \
         several values, such as the entries of a sorted state"
    ))
}

/// Returns the encoding of `value`.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Decodes the value at the beginning of `bytes`. Returns it with the number of bytes that it took.
pub fn decode_from<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize)> {
    decode_within::<T, MAX_DECODED, MAX_LARGE>(bytes)
}

fn decode_within<T: DeserializeOwned, const LIMIT: usize, const LARGE_LIMIT: usize>(
    bytes: &[u8],
) -> Result<(T, usize)> {
    let mut decoded = bincode::serde::decode_from_slice(bytes, config::<LIMIT>());
    // Only a damaged length exceeds the limit with fewer bytes than these.
    let may_be_large = bytes.len() > LIMIT / COUNTED_PER_BYTE;
    if may_be_large && matches!(decoded, Err(DecodeError::LimitExceeded)) {
        decoded = bincode::serde::decode_from_slice(bytes, config::<LARGE_LIMIT>());
    }

    decoded.map_err(|error| {
        let name = std::any::type_name::<T>();
        Error::user(format_args!("a {name} can't be read from a checkpoint: {error}"))
    })
}

/// Decodes a value that takes up all of `bytes`. Left-over bytes are an error.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let (value, taken) = decode_from(bytes)?;
    if taken == bytes.len() {
        return Ok(value);
    }

    let name = std::any::type_name::<T>();
    let rest = bytes.len() - taken;
    Err(Error::user(format_args!(
        "a {name} can't be read from a checkpoint: {rest} bytes are left over"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::fmt::Debug;

    fn assert_same_encoding<T: StateValue + PartialEq + Debug>(value: T) {
        let mut bytes = vec![7];
        encode_fast(&value, &mut bytes).expect("encodes");
        assert_eq!(bytes[1..], encode(&value).expect("encodes"), "{value:?}");
    }

    proptest! {
        #[test]
        fn the_fast_path_encodes_integers_as_bincode_does(
            number: u64,
            bits in 0u32..64,
            text: String,
        ) {
            let number = number >> bits;
            assert_same_encoding(number);
            assert_same_encoding(number as i64);
            assert_same_encoding(-(number as i64).saturating_abs());
            assert_same_encoding(number as u32);
            assert_same_encoding(number as i32);
            assert_same_encoding(number as u16);
            assert_same_encoding(number as u8);
            assert_same_encoding((number, text));
        }
    }

    #[test]
    fn integers_at_the_length_limits_are_encoded_as_bincode_does() {
        for limit in [0, 250, 251, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX] {
            assert_same_encoding(limit);
            assert_same_encoding(limit as i64);
            assert_same_encoding(limit as u32);
            assert_same_encoding(limit as i32);
        }
        assert_same_encoding(i64::MIN);
        assert_same_encoding(i32::MIN);
    }

    #[test]
    fn a_damaged_length_is_an_error_and_allocates_nothing() {
        let mut bytes = vec![253];
        bytes.extend(u64::MAX.to_le_bytes());
        assert!(decode::<Vec<u8>>(&bytes).is_err());
        assert!(decode::<String>(&bytes).is_err());
    }

    #[test]
    fn a_value_that_is_encoded_can_be_decoded_and_a_larger_one_is_rejected() {
        const LIMIT: usize = 1 << 10;
        const LARGE_LIMIT: usize = 1 << 14;
        const MOST: usize = LARGE_LIMIT / COUNTED_PER_BYTE;
        let again = |bytes: &[u8]| decode_within::<Vec<u128>, LIMIT, LARGE_LIMIT>(bytes);
        for length in 0..=MOST {
            // Each number takes one byte, and bincode counts 16 for it.
            let numbers = vec![1_u128; length];
            let mut bytes = vec![7];
            let encoded = encode_within(&numbers, &mut bytes, MOST);
            // The length itself takes one byte up to 250, and three from there on.
            let takes = length + if length < 251 { 1 } else { 3 };
            if takes > MOST {
                let error = encoded.expect_err("too large").to_string();
                assert!(error.contains(&format!("takes {takes} bytes")), "{error}");
                assert_eq!(bytes, [7], "nothing is left of it");
            } else {
                assert_eq!(encoded, Ok(()), "{length}");
                assert_eq!(again(&bytes[1..]), Ok((numbers, takes)), "{length}");
            }
        }
        let text = "a".repeat(MOST - 3);
        let bytes = encode(&text).expect("encodes");
        let decoded = decode_within::<String, 16, LARGE_LIMIT>(&bytes);
        assert_eq!(decoded, Ok((text, MOST)));
        let damaged = [&[251, 255, 255][..], &bytes[3..]].concat();
        assert!(decode_within::<String, 16, LARGE_LIMIT>(&damaged).is_err());
    }

    #[test]
    fn left_over_bytes_are_an_error() {
        let mut bytes = encode(&(1u32, "a")).expect("encodes");
        assert_eq!(decode::<(u32, String)>(&bytes), Ok((1, "a".to_owned())));
        bytes.push(0);
        let error = decode::<(u32, String)>(&bytes).expect_err("one byte too many");
        assert!(error.to_string().contains("1 bytes are left over"), "{error}");
    }
}
