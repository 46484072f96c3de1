//! MessagePack.

use super::{Decoded, Decoder, Encoder, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// The deepest nesting of a message. More could overflow the stack.
const MAX_DEPTH: usize = 64;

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
        let mut input = rmp_serde::Deserializer::from_read_ref(message.bytes());
        input.set_max_depth(MAX_DEPTH);
        T::deserialize(&mut input)
            .map_err(|error| format!("it is not the MessagePack expected: {error}"))
            .into()
    }
}

impl<T: Serialize + 'static> Encoder<T> for MessagePack<T> {
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        rmp_serde::encode::write_named(out, value).map_err(|error| error.to_string())
    }
}
