//! The blocks of segments: Arrow's stream format with LZ4. Small partitions share a block, because each one repeats the schema.

use crate::kit::bundle::{Contents, Pack, Partitions, Piece, SegmentBuilder};
use arrow_array::RecordBatch;
use arrow_ipc::CompressionType;
use arrow_ipc::reader::StreamReader;
use arrow_ipc::writer::{IpcWriteOptions, StreamWriter};
use arrow_schema::ArrowError;
use arrow_select::concat::concat_batches;
use arrow_select::interleave::interleave_record_batch;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};

/// A block takes no further partition beyond these limits. A block that isn't cached is decoded for each of them.
const SHARED_ROWS: usize = 1024;
const SHARED_PARTITIONS: usize = 64;

const CACHE_BYTES: usize = 48 << 20;

/// Small pieces are joined up to this size, because Parquet's writer has a cost for each batch.
const JOINED_BYTES: usize = 1 << 20;

/// The number of a batch, and that of a row in it.
type Position = (usize, usize);

/// The rows of the next segment.
#[derive(Default)]
pub(crate) struct Batches {
    batches: Vec<RecordBatch>,
    /// The rows of each partition, by its number.
    rows: Vec<Vec<Position>>,
    pub bytes: usize,
}

impl Batches {
    pub fn add(&mut self, batch: RecordBatch, places: &[usize]) {
        for (row, &partition) in places.iter().enumerate() {
            if partition >= self.rows.len() {
                self.rows.resize(partition + 1, Vec::new());
            }
            self.rows[partition].push((self.batches.len(), row));
        }

        self.bytes += batch.get_array_memory_size() + places.len() * size_of::<Position>();
        self.batches.push(batch);
    }

    pub fn into_pack(self, partitions: &mut Partitions, description: Arc<str>) -> Option<Pack> {
        // Files are written in the order of these names, so the partitions of a block follow each other then.
        let rows: BTreeMap<_, _> = self
            .rows
            .into_iter()
            .enumerate()
            .filter(|(_, rows)| !rows.is_empty())
            .map(|(partition, rows)| (partitions.name(partition), rows))
            .collect();
        if rows.is_empty() {
            return None;
        }

        partitions.add_segment(rows.len());
        Some(Box::new(move || {
            pack(&self.batches, rows).map_err(Error::internal)?.finish(description)
        }))
    }
}

fn pack(
    batches: &[RecordBatch],
    mut rows: BTreeMap<Arc<str>, Vec<Position>>,
) -> Result<SegmentBuilder, ArrowError> {
    let batches = Vec::from_iter(batches);
    let is_sorted = rows.len() == 1;
    let mut segment = SegmentBuilder::default();
    let mut positions = Vec::new();
    let mut parts = Vec::new();

    while let Some((partition, more)) = rows.pop_first() {
        parts.push((partition, positions.len()..positions.len() + more.len()));
        positions.extend(more);

        if rows.is_empty() || positions.len() >= SHARED_ROWS || parts.len() >= SHARED_PARTITIONS {
            let block = if is_sorted {
                concat_batches(batches[0].schema_ref(), batches.iter().copied())?
            } else {
                interleave_record_batch(&batches, &positions)?
            };
            segment.add_block(&encode(&block)?, parts.drain(..));
            positions.clear();
        }
    }
    Ok(segment)
}

fn encode(batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
    let options =
        IpcWriteOptions::default().try_with_compression(Some(CompressionType::LZ4_FRAME))?;
    let mut writer = StreamWriter::try_new_with_options(Vec::new(), batch.schema_ref(), options)?;
    writer.write(batch)?;
    writer.into_inner()
}

fn decode(block: &[u8]) -> Result<RecordBatch> {
    let batch = StreamReader::try_new(block, None).and_then(|mut reader| reader.next().transpose());
    batch.map_err(Error::internal)?.ok_or_else(|| Error::internal("a block of a segment is empty"))
}

/// Reads the partitions of one bundle. Keeps the blocks that have rows of later partitions.
#[derive(Default)]
pub(crate) struct BlockCache {
    /// By segment: the offset of a block, and its rows.
    blocks: HashMap<usize, (u64, RecordBatch)>,
    bytes: usize,
}

impl BlockCache {
    /// Removes pieces from the front, of which there must be one, and returns their rows.
    pub fn next_batch(
        &mut self,
        contents: &Contents<'_>,
        pieces: &mut &[Piece],
    ) -> Result<RecordBatch> {
        let mut slices = Vec::new();
        let mut bytes = 0;
        while bytes < JOINED_BYTES
            && let Some(piece) = pieces.split_off_first()
        {
            let block = self.block_of(piece, contents)?;
            // A slice keeps its whole block in memory.
            bytes += block.get_array_memory_size();
            slices.push(block.slice(piece.within.start, piece.within.len()));
        }
        concat_batches(slices[0].schema_ref(), &slices).map_err(Error::internal)
    }

    fn block_of(&mut self, piece: &Piece, contents: &Contents<'_>) -> Result<RecordBatch> {
        let cached = self
            .blocks
            .remove(&piece.segment)
            .inspect(|(_, block)| self.bytes -= block.get_array_memory_size());
        let block = match cached {
            Some((offset, block)) if offset == piece.block.start => block,
            _ => decode(&contents.read_block(piece)?)?,
        };

        if piece.within.end < block.num_rows() && self.bytes < CACHE_BYTES {
            self.bytes += block.get_array_memory_size();
            self.blocks.insert(piece.segment, (piece.block.start, block.clone()));
        }
        Ok(block)
    }
}
