//! Files in a message format, and Avro files.

use super::blocks::BlockFileSource;
use super::source::text::cutter::BOM;
use super::{Encode, FileSink, FileSource, Paths};
#[cfg(feature = "avro")]
use crate::format::avro::{AvroFile, AvroFileOut};
use crate::format::blocks::{Block, BlockFormat, MAX_BLOCK_BYTES, Parsed};
use crate::format::compression::expect_plain;
use crate::format::{Decoder, Encoder, FormatContext, Message, frames};
use std::io::{self, BufRead, BufReader, Read};
use std::path::PathBuf;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;

/// A file of messages: each is a line of text, or follows its length.
#[derive(Clone, Debug)]
pub struct Messages<F>(F);

impl FileSource {
    /// Creates a source of files in a [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{FileSource, format::CsvRow};
    ///
    /// let pairs = FileSource::decoder(CsvRow::<(u32, u32)>::new(["x", "y"]), "points/");
    /// ```
    pub fn decoder<D: Decoder>(
        decoder: D,
        paths: impl Into<Paths>,
    ) -> BlockFileSource<Messages<D>> {
        BlockFileSource::new(Messages(decoder), paths.into())
    }

    /// Creates a source of Avro container files: uncompressed, or with deflate, snappy, zstandard, bzip2 or xz.
    ///
    /// ```
    /// use tidegate::connectors::{FileSource, OnError};
    ///
    /// let names = FileSource::avro::<String>("names/*.avro").on_error(OnError::Skip);
    /// ```
    #[cfg(feature = "avro")]
    pub fn avro<T>(paths: impl Into<Paths>) -> BlockFileSource<AvroFile<T>> {
        BlockFileSource::new(AvroFile(std::marker::PhantomData), paths.into())
    }

    /// Creates a source of files in which records of MessagePack follow each other without lengths.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("pairs.msgpack");
    /// std::fs::write(&path, [0x92, 1, 2, 0x92, 3, 4])?;
    /// let output = testing::run(1, |env| env.source("pairs", FileSource::message_pack::<(u8, u8)>(&path)))?;
    /// assert_eq!(output.values(), [(1, 2), (3, 4)]);
    /// # Ok::<(), Error>(())
    /// ```
    #[cfg(feature = "msgpack")]
    pub fn message_pack<T>(paths: impl Into<Paths>) -> BlockFileSource<super::MessagePackFile<T>> {
        BlockFileSource::new(super::MessagePackFile(Default::default()), paths.into())
    }
}

impl<E> FileSink<Messages<E>> {
    /// Creates a sink that writes files in a [message format](crate::format).
    ///
    /// ```
    /// use tidegate::connectors::{FileSink, format::CsvRow};
    ///
    /// let pairs = FileSink::encoder(CsvRow::<(u32, u32)>::new(["x", "y"]), "points/");
    /// ```
    pub fn encoder(encoder: E, path: impl Into<PathBuf>) -> Self {
        FileSink::with_encoding(Messages(encoder), path)
    }
}

#[cfg(feature = "avro")]
impl<T> FileSink<AvroFileOut<T>> {
    /// Creates a sink that writes Avro container files with this schema, compressed with deflate.
    ///
    /// A job that continues a [single file](FileSink::single_file) from a savepoint must keep the schema.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("numbers", Values::new([1, 2, 3])).sink("file", FileSink::avro(folder.path(), r#""long""#));
    /// env.execute("numbers")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn avro(path: impl Into<PathBuf>, schema: &str) -> Self {
        FileSink::with_encoding(AvroFileOut::new(schema), path)
    }
}

impl<D: Decoder> BlockFormat for Messages<D> {
    type Item = D::Item;
    type Header = ();

    const HINT: &str = if D::IS_TEXT {
        ""
    } else {
        " (each message must follow its length; FileSource::message_pack(..) reads MessagePack without lengths)"
    };

    fn check(&self) -> Result {
        self.0.check()
    }

    fn open(&mut self, subtask: &OpenContext<'_>) -> Result {
        self.0.open(&FormatContext::default(), subtask)
    }

    fn read_header(input: &mut BufReader<impl Read>) -> io::Result<()> {
        // Any bytes may be the length and the start of a binary message.
        if !D::IS_TEXT {
            return Ok(());
        }

        expect_plain(input)?;
        if input.fill_buf()?.starts_with(BOM) {
            input.consume(BOM.len());
        }
        Ok(())
    }

    fn read_block((): &(), input: &mut BufReader<impl Read>) -> io::Result<Block> {
        frames::read(input, D::IS_TEXT, MAX_BLOCK_BYTES).map(|bytes| Block { bytes, count: None })
    }

    #[inline]
    fn parse<'a>(&mut self, (): &(), bytes: &'a [u8]) -> Result<Parsed<'a, D::Item>, String> {
        let (raw, length) = frames::first(bytes, D::IS_TEXT);
        Ok(Parsed { decoded: self.0.decode(&Message::new(raw)), raw, length })
    }
}

impl<T, E: Encoder<T>> Encode<T> for Messages<E> {
    fn begin_attempt(&self) -> Result<Vec<u8>> {
        self.0.begin(&FormatContext::default())
    }

    fn open_writer(&mut self, prepared: &[u8]) -> Result {
        self.0.open(prepared)
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        frames::append(&mut self.0, value, out)
    }
}
