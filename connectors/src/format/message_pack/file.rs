//! Files in which records of MessagePack follow each other without lengths, as the libraries of other languages write them.

use super::{MAX_DEPTH, MessagePack};
use crate::format::blocks::{Block, BlockFormat, MAX_BLOCK_BYTES, Parsed};
use crate::format::frames::check_length;
use crate::format::{Decoder, Message};
use serde::de::{Deserialize, DeserializeOwned, IgnoredAny};
use std::io::{self, BufReader, Read};

/// The size from which a block takes no further record.
const BLOCK_BYTES: usize = 64 << 10;

/// Reads such files: see [`FileSource::message_pack`](crate::FileSource::message_pack).
pub struct MessagePackFile<T>(pub(crate) MessagePack<T>);

impl<T> Clone for MessagePackFile<T> {
    fn clone(&self) -> Self {
        MessagePackFile(self.0.clone())
    }
}

impl<T: DeserializeOwned + 'static> BlockFormat for MessagePackFile<T> {
    type Item = T;
    type Header = ();

    fn read_header(_: &mut BufReader<impl Read>) -> io::Result<()> {
        Ok(())
    }

    fn read_block((): &(), input: &mut BufReader<impl Read>) -> io::Result<Block> {
        let mut copying = Copying { input, bytes: Vec::new() };
        skip(&mut copying)?;

        // A damaged record is left for the next block, so that those before it are read.
        let mut rest = copying.input.buffer();
        let mut length = 0;
        while length < BLOCK_BYTES && skip(&mut rest).is_ok() {
            length = copying.input.buffer().len() - rest.len();
        }

        copying.input.take(length as u64).read_to_end(&mut copying.bytes)?;
        Ok(Block { bytes: copying.bytes, count: None })
    }

    fn parse<'a>(&mut self, (): &(), bytes: &'a [u8]) -> Result<Parsed<'a, T>, String> {
        let mut rest = bytes;
        skip(&mut rest).map_err(|error| error.to_string())?;

        let raw = &bytes[..bytes.len() - rest.len()];
        Ok(Parsed { decoded: self.0.decode(&Message::new(raw)), raw, length: raw.len() })
    }
}

fn skip(input: impl Read) -> io::Result<()> {
    use rmp_serde::decode::Error::{InvalidDataRead, InvalidMarkerRead};

    let mut input = rmp_serde::Deserializer::new(input);
    input.set_max_depth(MAX_DEPTH);
    match IgnoredAny::deserialize(&mut input) {
        Ok(IgnoredAny) => Ok(()),
        Err(InvalidMarkerRead(error) | InvalidDataRead(error)) => Err(error),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Keeps the bytes that are read.
struct Copying<R> {
    input: R,
    bytes: Vec<u8>,
}

impl<R: Read> Read for Copying<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        check_length((self.bytes.len() + count) as u64, MAX_BLOCK_BYTES)?;
        self.bytes.extend_from_slice(&into[..count]);
        Ok(count)
    }
}
