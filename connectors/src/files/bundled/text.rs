//! Bundles of encoded records. A file is its pieces, one after the other.
//!
//! A recovery closes files without their encoders. So each block ends with the footer that its file would get at that point.

use super::{PartFormat, Partitioner};
use crate::files::Encode;
use crate::format::text::offer_encoded;
use crate::kit::bundle::{
    Contents, Gather, Pack, Partitions, Piece, Rows, SEGMENT_BYTES, SegmentBuilder,
};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;

/// The format of a [`PartitionedFileSink`](super::PartitionedFileSink) with an [`Encode`].
pub struct TextOut<E>(pub(crate) E);

/// The file of one partition.
struct OpenFile<E> {
    encode: E,
    /// Its bytes since the last segment.
    bytes: Vec<u8>,
    has_new_records: bool,
}

impl<E> OpenFile<E> {
    /// Completes the block, and returns the offset of its footer.
    fn end_block<T>(&mut self) -> usize
    where
        E: Encode<T>,
    {
        self.encode.flush_records(&mut self.bytes);
        let footer = self.bytes.len();
        self.encode.clone().end(&mut self.bytes);
        footer
    }
}

/// Encodes the records of one subtask.
pub struct TextRows<E, P> {
    prototype: E,
    begun: Vec<u8>,
    partitioner: P,
    /// [`OpenFile::end_block`] for the type of the records, which `FileWriter` has no parameter for.
    end_block: fn(&mut OpenFile<E>) -> usize,
    /// By the number of their partition.
    files: Vec<OpenFile<E>>,
    bytes: usize,
    path: String,
    tap: RecordTap,
}

impl<E, P> TextRows<E, P> {
    pub(super) fn new<T>(prototype: E, begun: Vec<u8>, partitioner: P, tap: RecordTap) -> Self
    where
        E: Encode<T>,
    {
        TextRows {
            prototype,
            begun,
            partitioner,
            end_block: OpenFile::end_block::<T>,
            files: Vec::new(),
            bytes: 0,
            path: String::new(),
            tap,
        }
    }
}

impl<T, E: Encode<T>, P: Partitioner<T>> Gather<T> for TextRows<E, P> {
    fn add(&mut self, record: T, partitions: &mut Partitions) -> Result<bool> {
        let refuse = |reason| Error::user(format_args!("a record can't be written: {reason}"));
        self.path.clear();
        self.partitioner.append_folders(&record, &mut self.path).map_err(refuse)?;

        let partition = partitions.find(&self.path);
        if partition == self.files.len() {
            let mut encode = self.prototype.clone();
            encode.open_writer(&self.begun)?;
            encode.begin();
            self.files.push(OpenFile { encode, bytes: Vec::new(), has_new_records: false });
        }

        let file = &mut self.files[partition];
        let before = file.bytes.len();
        file.encode.encode(&record, &mut file.bytes).map_err(refuse)?;
        file.has_new_records = true;

        let added = file.bytes.len() - before;
        offer_encoded(&self.tap, &file.encode, &record, &file.bytes[before..]);
        partitions.grow(partition, 1, added as u64);
        self.bytes += added;
        Ok(self.bytes >= SEGMENT_BYTES)
    }
}

impl<E: 'static, P: 'static> Rows for TextRows<E, P> {
    fn take(&mut self, partitions: &mut Partitions) -> Result<Option<Pack>> {
        let mut segment = SegmentBuilder::default();
        let mut pieces = 0;
        for (partition, file) in
            self.files.iter_mut().enumerate().filter(|(_, file)| file.has_new_records)
        {
            let counted = file.bytes.len();
            let footer = (self.end_block)(file);
            partitions.grow(partition, 0, (footer - counted) as u64);

            segment.add_block(
                &std::mem::take(&mut file.bytes),
                [(partitions.name(partition), 0..footer)],
            );
            file.has_new_records = false;
            pieces += 1;
        }
        if pieces == 0 {
            return Ok(None);
        }

        self.bytes = 0;
        partitions.add_segment(pieces);
        Ok(Some(Box::new(|| segment.finish(Arc::default()))))
    }

    fn end_bundle(&mut self) {
        self.files.clear();
    }
}

pub(super) struct TextFormat;

impl PartFormat for TextFormat {
    const EXTENSION: &str = "";
    type Cache = ();

    fn write(&self, contents: &Contents<'_>, pieces: &[Piece], (): &mut (), file: &File) -> Result {
        let mut out = BufWriter::new(file);
        let mut footer = Vec::new();
        for piece in pieces {
            let mut block = contents.read_block(piece)?;
            footer = block.split_off(piece.within.end);
            out.write_all(&block).map_err(Error::external)?;
        }
        out.write_all(&footer).and_then(|()| out.flush()).map_err(Error::external)
    }
}
