//! The bytes of a file for Parquet's reader, which asks for one page at a time, and believes all sizes that it reads.

use crate::files::source::source_file::SourceFile;
use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tidegate_engine::sync::Mutex;

/// The size limit of a footer or a page, also after decompression. Writers aim at pages of 1 MiB.
const MAX_BYTES: u64 = 256 << 20;
/// The size limit of a page's header, which may have statistics.
const HEADER_BYTES: u64 = 128 << 10;
/// The bytes of a column that one request reads. A file up to this size takes only one.
const WINDOW_BYTES: u64 = 4 << 20;

/// An open file. Clones share it.
#[derive(Clone)]
pub(crate) struct Chunks {
    size: u64,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    fetch: Box<dyn Fn(Range<u64>) -> io::Result<Bytes> + Send>,
    /// The offset and the bytes of the latest request for each column, by the end of the column.
    windows: BTreeMap<u64, (u64, Bytes)>,
    /// The reader turns errors into text, which would make an outage look like damage.
    error: Option<io::Error>,
}

impl Chunks {
    pub(super) fn new(file: SourceFile, size: u64) -> Self {
        Chunks::fetched_by(move |range| read_range(&file, range), size)
    }

    /// Creates a file whose function returns all bytes of a range.
    pub fn fetched_by(
        fetch: impl Fn(Range<u64>) -> io::Result<Bytes> + Send + 'static,
        size: u64,
    ) -> Self {
        let windows = BTreeMap::from([(size, Default::default())]);
        Chunks {
            size,
            shared: Arc::new(Mutex::new(Shared { fetch: Box::new(fetch), windows, error: None })),
        }
    }

    /// Prepares for a row group whose columns end at these offsets.
    pub fn enter(&self, ends: impl Iterator<Item = u64>) {
        if self.size > WINDOW_BYTES {
            self.shared.lock().windows =
                ends.chain([self.size]).map(|end| (end, Default::default())).collect();
        }
    }

    pub fn has_failed(&self) -> bool {
        self.shared.lock().error.is_some()
    }

    pub fn take_error(&self) -> Option<io::Error> {
        self.shared.lock().error.take()
    }

    /// Returns the bytes from `start` on: at least `length`, and `more` as far as the column has them.
    fn read(&self, start: u64, length: u64, more: u64) -> Result<Bytes> {
        if start >= self.size || length > self.size - start {
            return Err(ParquetError::EOF("it ends too early".to_owned()));
        }
        check_size(length)?;

        let Shared { fetch, windows, error } = &mut *self.shared.lock();
        let (&column_end, (offset, bytes)) =
            windows.range_mut(start + 1..).next().expect("one ends with the file");
        let end_with = |more: u64| column_end.min(start + more).max(start + length);

        if start < *offset || end_with(more) > *offset + bytes.len() as u64 {
            *offset = if self.size > WINDOW_BYTES { start } else { 0 };
            *bytes = fetch(*offset..end_with(WINDOW_BYTES))
                .map_err(|cause| ParquetError::General(error.insert(cause).to_string()))?;
        }
        Ok(bytes.slice((start - *offset) as usize..))
    }
}

fn read_range(file: &SourceFile, range: Range<u64>) -> io::Result<Bytes> {
    match file {
        SourceFile::Object(object) => object.read_range(range),
        SourceFile::Local(file) => {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            file.read_exact_at(&mut bytes, range.start)?;
            Ok(bytes.into())
        }
    }
}

impl Length for Chunks {
    fn len(&self) -> u64 {
        self.size
    }
}

impl ChunkReader for Chunks {
    type T = Reader<Bytes>;

    /// Returns the header of a page, or the last 8 bytes of the file.
    fn get_read(&self, start: u64) -> Result<Reader<Bytes>> {
        let bytes = self.read(start, 0, HEADER_BYTES)?;
        if self.size - start > 8 {
            check_page_header(&bytes)?;
        }
        Ok(bytes.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        Ok(self.read(start, length as u64, 0)?.slice(..length))
    }
}

fn check_size(bytes: u64) -> Result<()> {
    if bytes <= MAX_BYTES {
        return Ok(());
    }
    Err(ParquetError::General(format!(
        "a page or the footer claims {bytes} bytes, and more than 256 MiB are not supported"
    )))
}

/// Checks the numbers for which the reader would allocate memory. In Thrift's compact protocol, a header begins with the page's
/// kind, its sizes with and without compression, perhaps a checksum, and a struct that begins with the number of values.
fn check_page_header(mut header: &[u8]) -> Result<()> {
    const DICTIONARY: u64 = 2;

    let kind = next_number(&mut header);
    let bytes = next_number(&mut header).unwrap_or_default();
    check_size(bytes)?;

    while next_number(&mut header).is_some() {}
    match next_number(&mut header) {
        Some(values) if kind == Some(DICTIONARY) && values > bytes => Err(ParquetError::General(
            format!("a dictionary of {bytes} bytes claims {values} values"),
        )),
        _ => Ok(()),
    }
}

/// Removes the tag of a field. If it is the next field and an `i32`, removes and returns its magnitude.
fn next_number(bytes: &mut &[u8]) -> Option<u64> {
    const NEXT_I32: u8 = 0x15;

    bytes.split_off_first().filter(|tag| **tag == NEXT_I32)?;
    let last = bytes.iter().position(|byte| *byte < 0x80)?;
    let zigzag = bytes
        .split_off(..=last)?
        .iter()
        .rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f));
    Some(zigzag >> 1)
}
