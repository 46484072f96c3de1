//! Avro's container files: a header with the schema, then blocks of records that each end with the file's marker.

use super::input::{Input, MAX_EMPTY_VALUES};
use super::logical::Logical;
use super::schema::Schema;
use super::{Avro, about_schema, read};
use crate::format::blocks::{Block, BlockFormat, MAX_BLOCK_BYTES, Parsed};
use crate::format::compression::{ZstdFrames, expect_plain};
use crate::format::frames::{check_length, read_exactly};
use crate::format::text::Encode;
use crate::format::varint::{self, unzigzag, zigzag};
use crate::format::{Decoded, Encoder, FormatContext};
use crate::mapping::calendar::{Calendar, SPARK_KEYS};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, BufReader, Read, Write};
use std::marker::PhantomData;
use tidegate_engine::error::Result;
use tidegate_engine::observe::text_of;

const MAGIC: &[u8; 4] = b"Obj\x01";

/// The size at which a block is compressed. That takes about a millisecond of a turn.
const BLOCK_BYTES: usize = 64 << 10;

/// The size limit of each entry of the header.
const MAX_METADATA_BYTES: usize = 4 << 20;

/// The memory limit of the decoder for xz, whose highest level needs 65 MiB.
const MAX_XZ_KIB: u32 = 128 << 10;

/// Reads Avro container files: see [`FileSource::avro`](crate::FileSource::avro).
pub struct AvroFile<T>(pub(crate) PhantomData<fn() -> T>);

impl<T> Clone for AvroFile<T> {
    fn clone(&self) -> Self {
        AvroFile(PhantomData)
    }
}

pub struct Header {
    schema: Schema,
    codec: String,
    marker: [u8; 16],
    has_empty_values: bool,
}

fn read_long(input: &mut impl Read) -> io::Result<i64> {
    varint::read(input).map(unzigzag)
}

fn read_bytes(input: &mut impl Read, max_bytes: usize) -> io::Result<Vec<u8>> {
    let length = read_long(input)?;
    let mut bytes = Vec::new();
    read_exactly(input, length as u64, max_bytes, &mut bytes)?;
    Ok(bytes)
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn set_calendars(schema: &mut Schema, of_spark: [Option<&str>; 4]) {
    for node in &mut schema.nodes {
        if let Logical::Time(time) = &mut node.logical {
            time.calendar = Calendar::of_file(of_spark, time.form, false);
            schema.has_other_units |= time.calendar != Calendar::Gregorian;
        }
    }
}

fn decompress(codec: &str, stored: Vec<u8>) -> io::Result<Vec<u8>> {
    let read_all = |input: &mut dyn Read| {
        let mut bytes = Vec::new();
        let length = input.take(MAX_BLOCK_BYTES as u64 + 1).read_to_end(&mut bytes)?;
        check_length(length as u64, MAX_BLOCK_BYTES).map(|()| bytes)
    };

    match codec {
        "null" => Ok(stored),
        "deflate" => read_all(&mut flate2::bufread::DeflateDecoder::new(&stored[..])),
        "zstandard" => read_all(&mut ZstdFrames::new(&stored[..])),
        "bzip2" => read_all(&mut bzip2::bufread::MultiBzDecoder::new(&stored[..])),
        "xz" => read_all(&mut lzma_rust2::XzReader::new_mem_limit(&stored[..], true, MAX_XZ_KIB)),
        "snappy" => {
            let (stored, checksum) =
                stored.split_last_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
            check_length(snap::raw::decompress_len(stored)? as u64, MAX_BLOCK_BYTES)?;
            let bytes = snap::raw::Decoder::new().decompress_vec(stored)?;

            let mut crc = flate2::Crc::new();
            crc.update(&bytes);
            if crc.sum().to_be_bytes() != *checksum {
                return Err(io::Error::other("a block has a wrong checksum"));
            }
            Ok(bytes)
        }
        _ => Err(io::Error::other(format!(
            "unsupported codec '{codec:.20}': expected null, deflate, snappy, zstandard, bzip2 or xz"
        ))),
    }
}

impl<T: DeserializeOwned + 'static> BlockFormat for AvroFile<T> {
    type Item = T;
    type Header = Header;

    fn read_header(input: &mut BufReader<impl Read>) -> io::Result<Header> {
        expect_plain(input)?;
        if read_array(input)? != *MAGIC {
            return Err(io::Error::other("it is not an Avro container file"));
        }

        let mut schema = String::new();
        let mut codec = "null".to_owned();
        let mut of_spark = SPARK_KEYS.map(|_| None);

        // The metadata are an Avro map: blocks of entries, until a count of 0.
        while let count @ (..=-1 | 1..) = read_long(input)? {
            if count < 0 {
                // The block's size in bytes follows a negative count.
                read_long(input)?;
            }
            for _ in 0..count.unsigned_abs() {
                let key = read_bytes(input, MAX_METADATA_BYTES)?;
                let value = read_bytes(input, MAX_METADATA_BYTES)?;
                let text = String::from_utf8_lossy(&value).into_owned();
                match &*String::from_utf8_lossy(&key) {
                    "avro.schema" => schema = text,
                    "avro.codec" => codec = text,
                    key if let Some(at) = SPARK_KEYS.iter().position(|known| *known == key) => {
                        of_spark[at] = Some(text)
                    }
                    _ => {}
                }
            }
        }

        let mut schema =
            Schema::parse(&schema, &[]).map_err(|reason| io::Error::other(about_schema(reason)))?;
        set_calendars(&mut schema, of_spark.each_ref().map(Option::as_deref));
        Ok(Header {
            has_empty_values: schema.has_empty_values(),
            schema,
            codec,
            marker: read_array(input)?,
        })
    }

    fn read_block(header: &Header, input: &mut BufReader<impl Read>) -> io::Result<Block> {
        let count = read_long(input)? as u64;
        let stored = read_bytes(input, MAX_BLOCK_BYTES)?;
        if read_array(input)? != header.marker {
            return Err(io::Error::other("a block does not end with the file's marker"));
        }

        let bytes = decompress(&header.codec, stored)?;
        if count > (bytes.len() + MAX_EMPTY_VALUES) as u64 {
            return Err(io::Error::other(format!(
                "a block of {} bytes claims {count} records",
                bytes.len()
            )));
        }
        if header.has_empty_values {
            Input::check_block(&header.schema, &bytes, count as usize).map_err(io::Error::other)?;
        }

        Ok(Block { bytes, count: Some(count) })
    }

    #[inline]
    fn parse<'a>(&mut self, header: &'a Header, bytes: &'a [u8]) -> Result<Parsed<'a, T>, String> {
        let mut rest = bytes;
        let decoded = match read::take(&header.schema, &mut rest) {
            Ok(record) => Decoded::Record(record),
            Err(error) => {
                // Only the schema shows where the next record starts.
                let mut input = Input::new(&header.schema, bytes);
                input.skip(header.schema.root()).map_err(|damage| damage.to_string())?;
                rest = input.rest;
                Decoded::Invalid(about_schema(error.explain::<T>()))
            }
        };

        let length = bytes.len() - rest.len();
        Ok(Parsed { decoded, raw: &bytes[..length], length })
    }
}

/// Writes Avro container files: see [`FileSink::avro`](crate::FileSink::avro).
pub struct AvroFileOut<T> {
    format: Avro<T>,
    schema: String,
    marker: [u8; 16],
    needs_header: bool,
    block: Vec<u8>,
    count: i64,
}

impl<T> AvroFileOut<T> {
    pub(crate) fn new(schema: &str) -> Self {
        let format = Avro::plain(schema);
        // The marker isn't random, because a later attempt continues a single file without reading it.
        let fingerprint = format.own.as_ref().map_or(0, |own| own.schema.fingerprint());
        let marker = (u128::from(fingerprint) << 64 | u128::from(!fingerprint)).to_le_bytes();
        let schema = schema.trim_start_matches('\u{feff}').to_owned();
        AvroFileOut { format, schema, marker, needs_header: false, block: Vec::new(), count: 0 }
    }

    pub(crate) fn skip_type_check(self) -> Self {
        AvroFileOut { format: self.format.skip_type_check(), ..self }
    }
}

impl<T> Clone for AvroFileOut<T> {
    fn clone(&self) -> Self {
        AvroFileOut { format: self.format.clone(), ..AvroFileOut::new(&self.schema) }
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Encode<T> for AvroFileOut<T> {
    fn sample_text(&self, value: &T) -> Option<String> {
        Some(text_of(value))
    }

    fn begin_attempt(&self) -> Result<Vec<u8>> {
        self.format.begin(&FormatContext::default())
    }

    fn begin(&mut self) {
        self.needs_header = true;
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        self.format.encode(value, &mut self.block)?;
        self.count += 1;
        if self.block.len() >= BLOCK_BYTES || self.count >= MAX_EMPTY_VALUES as i64 {
            self.flush_records(out);
        }
        Ok(())
    }

    fn flush_records(&mut self, out: &mut Vec<u8>) {
        if std::mem::take(&mut self.needs_header) {
            out.extend(MAGIC);
            varint::append(zigzag(2), out);
            // The empty text is the 0 that ends the map.
            for text in ["avro.schema", &self.schema, "avro.codec", "deflate", ""] {
                varint::append(zigzag(text.len() as i64), out);
                out.extend(text.as_bytes());
            }
            out.extend(self.marker);
        }

        if self.count > 0 {
            varint::append(zigzag(std::mem::take(&mut self.count)), out);
            let start = out.len();
            let mut deflate =
                flate2::write::DeflateEncoder::new(&mut *out, flate2::Compression::fast());
            deflate
                .write_all(&self.block)
                .and_then(|()| deflate.finish())
                .expect("writing to memory can't fail");
            varint::insert(zigzag((out.len() - start) as i64), start, out);
            out.extend(self.marker);
            self.block.clear();
        }
    }
}
