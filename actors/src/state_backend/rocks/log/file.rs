//! The bytes of the state log: a sequence of files of equal size, and a tail in memory. An entry may span files.

use super::block_cache::{BlockCache, MAX_READ_BYTES};
use super::entry::{Entry, Header, MAX_HEADER_BYTES};
use crate::state_backend::rocks::error::failed;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

/// Size at which the tail is written to the files.
const TAIL_BYTES: usize = 128 << 10;
/// Size up to which the tail keeps entries that can't be written, so that a job outlasts a briefly full disk.
const MAX_TAIL_BYTES: usize = 8 << 20;
/// Bytes that a [`LogReader`] reads at a time.
const CHUNK_BYTES: u64 = 64 << 10;
/// Bytes that the first read of a single entry gets at most.
const MAX_FIRST_READ_BYTES: usize = 16 << 10;
/// Divisor of a file's size for the memory of cached blocks.
const BLOCKS_DIVISOR: u64 = 16;

/// One file, deleted on drop.
struct Segment {
    file: File,
    path: PathBuf,
}

impl Drop for Segment {
    fn drop(&mut self) {
        // If this fails, the file is deleted with the database's folder.
        drop(fs::remove_file(&self.path));
    }
}

/// The files of a log. A clone keeps them readable.
#[derive(Clone)]
pub(super) struct Segments {
    folder: PathBuf,
    segment_bytes: u64,
    /// The number of the first file.
    first: u64,
    files: VecDeque<Arc<Segment>>,
}

impl Segments {
    /// Splits `length` bytes from `position` at the borders of files. Returns the number of each file, the offset in
    /// it, and its range of the bytes.
    fn pieces(
        &self,
        position: u64,
        length: usize,
    ) -> impl Iterator<Item = (u64, u64, Range<usize>)> + use<> {
        let size = self.segment_bytes;
        let mut done = 0;
        std::iter::from_fn(move || {
            let start = done;
            let at = position + done as u64;
            done = length.min(start + (size - at % size) as usize);
            (start < length).then_some((at / size, at % size, start..done))
        })
    }

    fn file(&self, number: u64) -> Option<&File> {
        let segment = self.files.get(number.checked_sub(self.first)? as usize)?;
        Some(&segment.file)
    }

    fn read(&self, position: u64, into: &mut [u8]) -> Result {
        for (number, offset, range) in self.pieces(position, into.len()) {
            let file = self.file(number).ok_or_else(|| self.damaged(position))?;
            file.read_exact_at(&mut into[range], offset)
                .map_err(|error| failed("read the state log", &self.folder, error))?;
        }
        Ok(())
    }

    fn write(&mut self, position: u64, bytes: &[u8]) -> std::io::Result<()> {
        for (number, offset, range) in self.pieces(position, bytes.len()) {
            let index = (number - self.first) as usize;
            if index == self.files.len() {
                let path = self.folder.join(format!("state-log-{number}"));
                let file = File::create_new(&path)?;
                // Otherwise each read would check if the time of access is due for an update. Only the owner may set the
                // flag, and some volumes give all files to another user.
                #[cfg(target_os = "linux")]
                let _ = rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::NOATIME);
                self.files.push_back(Arc::new(Segment { file, path }));
            }
            self.files[index].file.write_all_at(&bytes[range], offset)?;
        }
        Ok(())
    }

    pub fn damaged(&self, position: u64) -> Error {
        let reason = format!("the record at {position} is damaged; check the disk");
        failed("read the state log", &self.folder, reason)
    }
}

/// A log to which entries are appended.
pub(super) struct LogFile {
    pub segments: Segments,
    pub blocks: BlockCache,
    /// The position of the oldest entry.
    start: u64,
    /// The position of the first entry in `tail`.
    written: u64,
    tail: Vec<u8>,
    /// The last entry that was read from a file.
    buffer: Vec<u8>,
    /// Bytes of the first read of an entry. Most entries fit, so that they need no second one.
    first_read: usize,
}

impl LogFile {
    /// Creates an empty log. Its files are created in `folder` when they are needed.
    pub fn new(folder: &Path, segment_bytes: u64) -> Self {
        LogFile {
            segments: Segments {
                folder: folder.to_owned(),
                segment_bytes,
                first: 0,
                files: VecDeque::new(),
            },
            blocks: BlockCache::new(segment_bytes / BLOCKS_DIVISOR),
            start: 0,
            written: 0,
            tail: Vec::new(),
            buffer: Vec::new(),
            first_read: 0,
        }
    }

    pub fn start(&self) -> u64 {
        self.start
    }

    /// Returns the end of the entries in files.
    pub fn written(&self) -> u64 {
        self.written
    }

    pub fn end(&self) -> u64 {
        self.written + self.tail.len() as u64
    }

    pub fn segment_bytes(&self) -> u64 {
        self.segments.segment_bytes
    }

    /// Appends an entry to the tail, and returns its positions.
    pub fn append(&mut self, entry: &Entry<'_>) -> Range<u64> {
        let start = self.end();
        entry.encode(&mut self.tail);
        start..self.end()
    }

    /// Writes the tail to the files. After an error, the tail still has all its entries.
    pub fn flush(&mut self) -> Result {
        self.segments
            .write(self.written, &self.tail)
            .map_err(|error| failed("write the state log", &self.segments.folder, error))?;

        self.written = self.end();
        self.tail.clear();
        self.tail.shrink_to(2 * TAIL_BYTES);
        Ok(())
    }

    /// Writes the tail if it is large.
    pub fn flush_if_full(&mut self) -> Result {
        if self.tail.len() < TAIL_BYTES {
            return Ok(());
        }

        match self.flush() {
            Err(_) if self.tail.len() < MAX_TAIL_BYTES => Ok(()),
            flushed => flushed,
        }
    }

    /// Drops the entries before `position`, which are all in files.
    pub fn truncate(&mut self, position: u64) {
        self.start = position;
        let segments = &mut self.segments;
        while segments.first < position / segments.segment_bytes {
            segments.files.pop_front();
            segments.first += 1;
        }
    }

    /// Returns the entry at `position`, and its size.
    pub fn read(&mut self, position: u64) -> Result<(Entry<'_>, u64)> {
        let bytes = match position.checked_sub(self.written) {
            Some(offset) => &self.tail[offset as usize..],
            None => {
                self.read_file(position)?;
                &self.buffer
            }
        };

        Header::decode(bytes)
            .and_then(|header| Some((header.entry(bytes)?, header.entry_bytes() as u64)))
            .ok_or_else(|| self.segments.damaged(position))
    }

    /// Reads the entry at `position` into the buffer.
    fn read_file(&mut self, position: u64) -> Result {
        let available = (self.written - position) as usize;
        let first = self.first_read.max(MAX_HEADER_BYTES).min(available);
        self.buffer.resize(first, 0);
        self.buffer.shrink_to(2 * MAX_FIRST_READ_BYTES);

        let read = |position, into: &mut [u8]| self.segments.read(position, into);
        let cached = if first <= MAX_READ_BYTES {
            self.blocks.get(position, self.start..self.written, read)?
        } else {
            None
        };
        match cached {
            Some(bytes) => self.buffer.copy_from_slice(&bytes[..first]),
            None => read(position, &mut self.buffer)?,
        }

        let size = Header::decode(&self.buffer)
            .map(|header| header.entry_bytes())
            .filter(|size| *size <= available)
            .ok_or_else(|| self.segments.damaged(position))?;
        // The first read grows immediately after a large entry, and shrinks slowly.
        let slightly_less = self.first_read - self.first_read / 64;
        self.first_read = slightly_less.max(2 * size).min(MAX_FIRST_READ_BYTES);

        if size > first {
            self.buffer.resize(size, 0);
            let rest = &mut self.buffer[first..];
            self.segments.read(position + first as u64, rest)?;
        }
        Ok(())
    }
}

/// Reads the entries in a range of the files in order.
pub(super) struct LogReader {
    /// The position of the next entry.
    pub position: u64,
    end: u64,
    buffer: Vec<u8>,
    /// The offset of the next entry in `buffer`.
    offset: usize,
}

impl LogReader {
    pub fn new(positions: Range<u64>) -> Self {
        LogReader { position: positions.start, end: positions.end, buffer: Vec::new(), offset: 0 }
    }

    /// Returns the next entry with its positions.
    pub fn next(&mut self, segments: &Segments) -> Result<Option<(Entry<'_>, Range<u64>)>> {
        let start = self.position;
        let Some((header, bytes)) = self.next_unchecked(segments)? else {
            return Ok(None);
        };

        let entry = header.entry(bytes).ok_or_else(|| segments.damaged(start))?;
        Ok(Some((entry, start..start + bytes.len() as u64)))
    }

    /// Returns the header and the bytes of the next entry, without comparing its checksum.
    #[inline]
    pub fn next_unchecked(&mut self, segments: &Segments) -> Result<Option<(Header, &[u8])>> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }

        let available = (self.end - position) as usize;
        self.fill(segments, MAX_HEADER_BYTES.min(available))?;
        let header = Header::decode(&self.buffer[self.offset..])
            .filter(|header| header.entry_bytes() <= available)
            .ok_or_else(|| segments.damaged(position))?;

        let size = header.entry_bytes();
        self.fill(segments, size)?;
        self.offset += size;
        self.position += size as u64;
        Ok(Some((header, &self.buffer[self.offset - size..self.offset])))
    }

    /// Makes sure that the buffer has the next `bytes` bytes.
    #[inline]
    fn fill(&mut self, segments: &Segments, bytes: usize) -> Result {
        if self.buffer.len() - self.offset >= bytes {
            return Ok(());
        }

        let chunk = CHUNK_BYTES.min(self.end - self.position) as usize;
        self.buffer.resize(chunk.max(bytes), 0);
        self.offset = 0;
        segments.read(self.position, &mut self.buffer)
    }
}
