//! The stored form of a segment: blocks, an index by partition, and the offset of that index in 8 bytes.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use tidegate_engine::checkpoint::{Checksum, codec};
use tidegate_engine::error::{Error, Result};

/// The size at which the next segment gets a new file. A file is deleted with its last segment.
const FILE_BYTES: u64 = 64 << 20;

/// Rows of one partition in one block.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Piece {
    /// The position of its segment in [`Contents::segments`].
    #[serde(skip)]
    pub segment: usize,
    /// The bytes of the block in its segment.
    pub block: Range<u64>,
    /// The part of the block: rows of Arrow, or bytes of text.
    pub within: Range<usize>,
}

#[derive(Default, Serialize, Deserialize)]
struct Index {
    description: Arc<str>,
    pieces: Vec<(Arc<str>, Piece)>,
}

/// Puts a segment together in memory.
#[derive(Default)]
pub(crate) struct SegmentBuilder {
    bytes: Vec<u8>,
    index: Index,
}

impl SegmentBuilder {
    /// Adds a block, with the part that each partition has of it.
    pub fn add_block(
        &mut self,
        block: &[u8],
        parts: impl IntoIterator<Item = (Arc<str>, Range<usize>)>,
    ) {
        let start = self.bytes.len() as u64;
        self.bytes.extend_from_slice(block);
        let end = self.bytes.len() as u64;

        for (partition, within) in parts {
            self.index.pieces.push((partition, Piece { segment: 0, block: start..end, within }));
        }
    }

    /// Returns the segment. The description has all else that a later program needs to publish its rows.
    pub fn finish(mut self, description: Arc<str>) -> Result<Vec<u8>> {
        let index_offset = self.bytes.len() as u64;
        self.index.description = description;
        self.bytes.extend(codec::encode(&self.index)?);
        self.bytes.extend(index_offset.to_le_bytes());
        Ok(self.bytes)
    }
}

/// A segment in a temporary file.
#[derive(Clone)]
pub(crate) struct Segment {
    file: Arc<File>,
    offset: u64,
    pub length: u64,
    pub checksum: Checksum,
}

impl Segment {
    /// Writes a segment to the local disk, behind the previous one if its file has room.
    pub(super) fn store(bytes: &[u8], previous: Option<&Segment>) -> Result<Self> {
        fail::fail_point!("bundle::before_segment", |_| Err(disk_error(
            io::ErrorKind::StorageFull.into()
        )));
        let (file, offset) = match previous {
            Some(Segment { file, offset, length, .. }) if offset + length < FILE_BYTES => {
                (file.clone(), offset + length)
            }
            _ => (Arc::new(tempfile::tempfile().map_err(disk_error)?), 0),
        };

        file.write_all_at(bytes, offset).map_err(disk_error)?;
        fail::fail_point!("bundle::after_segment");
        Ok(Segment { file, offset, length: bytes.len() as u64, checksum: Checksum::of(bytes) })
    }

    pub fn read(&self, range: Range<u64>) -> Result<Vec<u8>> {
        let mut bytes = vec![0; range.end.min(self.length).saturating_sub(range.start) as usize];
        self.file.read_exact_at(&mut bytes, self.offset + range.start).map_err(disk_error)?;
        Ok(bytes)
    }

    fn index(&self) -> Result<Index> {
        let end = self.length.saturating_sub(size_of::<u64>() as u64);
        let start = u64::from_le_bytes(self.read(end..self.length)?.try_into().unwrap_or_default());
        codec::decode(&self.read(start..end)?)
    }
}

fn disk_error(error: io::Error) -> Error {
    Error::external(format_args!(
        "could not keep rows in {} until their file is due: {error}; make room there, or set TMPDIR",
        std::env::temp_dir().display()
    ))
}

/// The rows of some segments, by partition.
pub(crate) struct Contents<'a> {
    pub segments: &'a [Segment],
    pub description: Arc<str>,
    /// The pieces of a partition are in the order of its rows.
    pub partitions: BTreeMap<Arc<str>, Vec<Piece>>,
}

impl<'a> Contents<'a> {
    pub fn of(segments: &'a [Segment]) -> Result<Self> {
        let mut contents =
            Contents { segments, description: Arc::default(), partitions: BTreeMap::new() };
        for (segment, stored) in segments.iter().enumerate() {
            let index = stored.index()?;
            contents.description = index.description;
            for (partition, piece) in index.pieces {
                contents.partitions.entry(partition).or_default().push(Piece { segment, ..piece });
            }
        }
        Ok(contents)
    }

    pub fn read_block(&self, piece: &Piece) -> Result<Vec<u8>> {
        self.segments[piece.segment].read(piece.block.clone())
    }
}
