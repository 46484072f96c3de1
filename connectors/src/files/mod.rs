//! A source and a sink for files of CSV, JSON lines or text.
//!
//! Nothing blocks a turn. Each reader has a thread that reads and decompresses files and splits them into blocks of
//! whole records (`fetch`); the subtask only parses these blocks. Each writer has a thread that writes, syncs and
//! renames.

pub(crate) mod blocks;
pub(crate) mod compression;
mod csv_options;
pub(crate) mod cutter;
mod decoded;
mod elements;
mod fetch;
mod follow;
mod followed;
mod form;
pub mod format;
mod good_rows;
mod header;
mod identity;
mod input;
pub(crate) mod line_end;
mod line_numbers;
mod lock;
mod messages;
mod open_file;
mod part_files;
mod pattern;
mod plan;
mod range;
mod read_options;
mod read_positions;
mod reader;
mod returns;
mod rotation;
mod search;
mod sink;
mod source;
mod staged;
mod writer;

#[cfg(feature = "avro")]
pub use crate::format::avro::{AvroFile, AvroFileOut};
#[cfg(feature = "msgpack")]
pub use crate::format::message_pack::file::MessagePackFile;
pub use blocks::{BlockFileSource, BlockReader};
pub use format::{Csv, CsvOut, Encode, Format, Framing, JsonLines, JsonLinesOut, Lines, LinesOut};
pub use messages::Messages;
pub use reader::FileReader;
pub use sink::FileSink;
pub use source::{FileSource, Paths};
pub use writer::FileWriter;

#[cfg(test)]
mod tests;
