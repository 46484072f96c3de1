//! The thread that reads and decompresses blocks for one subtask.

use super::Split;
use crate::files::source::plan::{is_access_error, no_longer_readable};
use crate::format::blocks::{Block, BlockFormat};
use crate::kit::reader_thread::{Outlet, ReaderThread};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::sync::Arc;
use tidegate_engine::error::Result;
use tidegate_engine::waker::Waker;

const BUFFER_BYTES: usize = 128 << 10;
const MAX_QUEUED_BLOCKS: usize = 2;

/// A block with its file's header.
pub(super) struct Fetched<H> {
    pub header: Arc<H>,
    pub block: Block,
    /// Its offset in the file, and that of the next one.
    pub start: u64,
    pub end: u64,
}

/// A block, or `None` at the end of a file.
pub(super) type Event<H> = Option<Fetched<H>>;

/// Reads these files in order.
pub(super) fn start<F: BlockFormat>(
    splits: Vec<Split>,
    waker: Waker,
) -> Result<ReaderThread<Event<F::Header>>> {
    ReaderThread::start("tidegate-blocks", MAX_QUEUED_BLOCKS, waker, move |outlet| {
        for split in &splits {
            read::<F>(split, &outlet)?;
            outlet.send(None)?;
        }
        Ok(())
    })
}

fn read<F: BlockFormat>(split: &Split, outlet: &Outlet<Event<F::Header>>) -> Result {
    let mut start = 0;
    let mut read_blocks = || {
        let file = split.open()?;
        if file.size()? != Some(split.length) {
            return Err(io::Error::other(format!(
                "it has changed since the job found it with {} bytes",
                split.length
            )));
        }
        // A writer without records may leave out even the header.
        if split.length == 0 {
            return Ok(());
        }

        let mut input = BufReader::with_capacity(BUFFER_BYTES, file);
        let header = Arc::new(F::read_header(&mut input)?);
        start = input.stream_position()?.max(split.block);
        input.seek(SeekFrom::Start(start))?;

        while !input.fill_buf()?.is_empty() {
            let block = F::read_block(&header, &mut input)?;
            let end = input.stream_position()?;
            if outlet.send(Some(Fetched { header: header.clone(), block, start, end })).is_err() {
                break;
            }
            start = end;
        }
        Ok(())
    };

    read_blocks().map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => {
            split.damaged(start, format_args!("it ends too early{}", F::HINT))
        }
        _ if is_access_error(&error) => no_longer_readable(split.path(), &error),
        _ => split.damaged(start, format_args!("{error}{}", F::HINT)),
    })
}
