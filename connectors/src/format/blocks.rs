//! Formats of files that are not lines of text.

use super::Decoded;
use std::io::{self, BufReader, Read};
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;

/// The size limit of a block or a message, also after decompression.
pub(crate) const MAX_BLOCK_BYTES: usize = 64 << 20;

/// Whole records.
pub struct Block {
    pub(crate) bytes: Vec<u8>,
    /// Their number, if the file stores it. Without it, `bytes` are those of the file, and a block may start at any record.
    pub(crate) count: Option<u64>,
}

/// The first record of some bytes.
pub struct Parsed<'a, T> {
    pub(crate) decoded: Decoded<T>,
    /// The bytes for its dead letter.
    pub(crate) raw: &'a [u8],
    /// The distance to the next record.
    pub(crate) length: usize,
}

/// A file format that consists of blocks.
pub trait BlockFormat: Clone + Send + Sync + 'static {
    type Item: 'static;
    type Header: Send + Sync + 'static;

    /// A likely cause of a file that can't be read, which follows the reason.
    const HINT: &str = "";

    fn check(&self) -> Result {
        Ok(())
    }

    fn open(&mut self, _subtask: &OpenContext<'_>) -> Result {
        Ok(())
    }

    fn read_header(input: &mut BufReader<impl Read>) -> io::Result<Self::Header>;

    fn read_block(header: &Self::Header, input: &mut BufReader<impl Read>) -> io::Result<Block>;

    /// Parses the first record. An error means that the block is damaged.
    fn parse<'a>(
        &mut self,
        header: &'a Self::Header,
        bytes: &'a [u8],
    ) -> Result<Parsed<'a, Self::Item>, String>;
}
