//! MessagePack.

#[cfg(feature = "files")]
pub(crate) mod file;
mod tree;

use super::{Decoded, Decoder, Encoder, Message};
use crate::kit::advice::ONE_MESSAGE_PACK;
use crate::mapping::misfit::Misfit;
use crate::mapping::watch::Notes;
use rmp_serde::decode::{Error, ReadRefReader};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

/// The deepest nesting of a message. More could overflow the stack.
const MAX_DEPTH: usize = 64;

#[cold]
fn has_rest() -> String {
    format!("bytes follow the end of the record; {ONE_MESSAGE_PACK}")
}

/// Reads and writes MessagePack. Structs are written as maps, and read from maps or arrays.
///
/// ```
/// use tidegate::connectors::format::{Decoded, Decoder, Message, MessagePack};
///
/// let pair = MessagePack::<(u8, bool)>::default().decode(&Message::new(&[0x92, 7, 0xc3]));
/// assert!(matches!(pair, Decoded::Record((7, true))));
/// ```
pub struct MessagePack<T>(PhantomData<fn() -> T>);

impl<T> Default for MessagePack<T> {
    fn default() -> Self {
        MessagePack(PhantomData)
    }
}

impl<T> Clone for MessagePack<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<T: DeserializeOwned + 'static> Decoder for MessagePack<T> {
    type Item = T;

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        read(message.bytes())
            .map_err(|misfit| {
                format!("it is not the MessagePack expected: {}", misfit.describe("key"))
            })
            .into()
    }
}

impl<T: Serialize + 'static> Encoder<T> for MessagePack<T> {
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        rmp_serde::encode::write_named(out, value).map_err(|error| error.to_string())
    }
}

type Input<'a> = rmp_serde::Deserializer<ReadRefReader<'a, [u8]>>;

#[inline]
fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Misfit> {
    let notes = Notes::default();
    match read_whole(bytes, |input| T::deserialize(notes.watch(input))) {
        Ok(record) if notes.is_exact() => Ok(record),
        first => {
            let first = first.map_err(|error| notes.locate(error));
            notes.read_again(first, false, || read_whole(bytes, |input| tree::parse(input)).ok())
        }
    }
}

/// Reads a value that fills a message.
#[inline]
fn read_whole<'a, T>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Input<'a>) -> Result<T, Error>,
) -> Result<T, Error> {
    let mut input = Input::from_read_ref(bytes);
    input.set_max_depth(MAX_DEPTH);
    let value = read(&mut input)?;

    // The library shows the end only by failing to read the next byte.
    match bool::deserialize(&mut input) {
        Err(Error::InvalidMarkerRead(_)) => Ok(value),
        _ => Err(Error::Syntax(has_rest())),
    }
}
