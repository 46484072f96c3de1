//! Turns the blocks of one subtask into records, and keeps its position.

use super::Split;
use super::thread::{self, Event, Fetched};
use crate::format::blocks::{BlockFormat, Parsed};
use crate::format::{Decoded, RETRY_DELAY};
use crate::kit::dead_letters::BadRecords;
use crate::kit::reader_thread::{ReaderThread, Received};
use std::collections::VecDeque;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::RecordTap;
use tidegate_engine::origin::RecordOrigin;
use tidegate_engine::source::SourceReader;
use tidegate_engine::splits::Backlog;
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// Reads the files of one subtask of a [`BlockFileSource`](super::BlockFileSource).
pub struct BlockReader<F: BlockFormat> {
    format: F,
    /// The unfinished files. The first one is being read.
    splits: VecDeque<Split>,
    events: ReaderThread<Event<F::Header>>,
    current: Option<Fetched<F::Header>>,
    bad: BadRecords,
    tap: RecordTap,
    /// The reason for the first bad record of the current file.
    first_reason: Option<String>,
    origin: RecordOrigin,
    finished_bytes: u64,
    total_bytes: u64,
}

/// The result of one step.
enum Step {
    Emitted,
    Other,
    Pause(Poll),
}

impl<F: BlockFormat> BlockReader<F> {
    pub(super) fn new(
        format: F,
        splits: Vec<Split>,
        bad: BadRecords,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        Ok(BlockReader {
            format,
            total_bytes: splits.iter().map(|split| split.length).sum(),
            finished_bytes: 0,
            events: thread::start::<F>(splits.clone(), context.waker())?,
            splits: splits.into(),
            current: None,
            bad,
            tap: context.record_tap(),
            first_reason: None,
            origin: context.origin(),
        })
    }

    fn receive(&mut self) -> Result<Step> {
        let Some(split) = self.splits.front_mut() else {
            return Ok(Step::Pause(Poll::End));
        };

        self.origin.leave();
        self.current = match self.events.poll()? {
            Received::Item(event) => event,
            Received::Pending => return Ok(Step::Pause(Poll::Wait(RETRY_DELAY))),
            Received::End => return Ok(Step::Pause(Poll::End)),
        };

        let file = split.path().display().to_string();
        if let Some(fetched) = &self.current {
            split.block = fetched.start;
            self.bad.enter(&file);
            self.origin.set_file(split.path().into());
            self.origin.enter(move |record, _| format!("{file}:{record}"));
        } else if let Some(reason) = self.first_reason.take()
            && !split.has_good_record
        {
            return Err(Error::user(format_args!("could not read any record of {file}: {reason}")));
        } else {
            self.bad.leave(&file);
            self.finished_bytes += split.length;
            self.splits.pop_front();
        }
        Ok(Step::Other)
    }

    #[inline]
    fn step<C: Collector<F::Item>>(&mut self, out: &mut C) -> Result<Step> {
        let (Some(fetched), Some(split)) = (&self.current, self.splits.front_mut()) else {
            return self.receive();
        };

        let rest = fetched.block.bytes.get(split.offset as usize..).unwrap_or_default();
        if fetched.block.count.map_or(rest.is_empty(), |count| split.in_block >= count) {
            if !rest.is_empty() {
                return Err(split.damaged(split.block, "bytes follow the last record of a block"));
            }
            split.block = fetched.end;
            split.offset = 0;
            split.in_block = 0;
            self.current = None;
            return Ok(Step::Other);
        }

        self.origin.set(split.in_file + 1, 0);
        let Parsed { decoded, raw, length } = self
            .format
            .parse(&fetched.header, rest)
            .map_err(|reason| split.damaged(split.block, reason))?;

        let step = match decoded {
            Decoded::Record(record) => {
                split.has_good_record = true;
                if self.tap.is_wanted() {
                    self.tap.show(raw, self.origin.describe());
                }
                out.collect(Timestamp::MIN, record)?;
                Step::Emitted
            }
            Decoded::Skip => Step::Other,
            // The thread that writes dead letters doesn't wake the subtask.
            Decoded::Invalid(_) if !self.bad.has_room()? => {
                return Ok(Step::Pause(Poll::Wait(Duration::from_millis(1))));
            }
            Decoded::Invalid(reason) => {
                self.bad.add(&reason, raw, raw.len() as u64, || {
                    self.origin.describe().unwrap_or_default()
                })?;
                self.first_reason.get_or_insert(reason);
                Step::Other
            }
            Decoded::Pending => return Ok(Step::Pause(Poll::Wait(RETRY_DELAY))),
            Decoded::Failed(error) => return Err(error),
        };

        split.offset += length as u64;
        split.in_block += 1;
        split.in_file += 1;
        Ok(step)
    }
}

impl<F: BlockFormat> SourceReader for BlockReader<F> {
    type Item = F::Item;

    fn poll<C: Collector<F::Item>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        let mut emitted = 0;
        for _ in 0..budget {
            match self.step(out)? {
                Step::Emitted => emitted += 1,
                Step::Other => {}
                Step::Pause(_) if emitted > 0 => break,
                Step::Pause(poll) => return Ok(poll),
            }
        }
        Ok(Poll::Read(emitted))
    }

    /// It only waits for bytes that exist.
    fn known_backlog(&mut self) -> Backlog {
        Backlog::Unknown
    }

    fn position(&self) -> String {
        self.origin.describe().unwrap_or_default()
    }

    fn positions(&self) -> Vec<String> {
        self.splits
            .iter()
            .map(|split| format!("{}: record {}", split.path().display(), split.in_file + 1))
            .collect()
    }

    fn progress(&self) -> Option<(u64, u64)> {
        Some((
            self.finished_bytes + self.splits.front().map_or(0, |split| split.block),
            self.total_bytes,
        ))
    }

    fn dead_letters(&self) -> u64 {
        self.bad.count()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.bad.flush()?;

        let mut splits = self.splits.clone();
        if let (Some(fetched), Some(split)) = (&self.current, splits.front_mut()) {
            if !split.has_good_record {
                // Restart the file after a recovery: a corrected program may be able to read it.
                split.block = 0;
                split.offset = 0;
                split.in_block = 0;
                split.in_file = 0;
            } else if fetched.block.count.is_none() {
                // The next attempt may cut its blocks elsewhere, so its first block starts at this record.
                split.block += std::mem::take(&mut split.offset);
            }
        }

        splits.iter().map(codec::encode).collect()
    }

    fn close(&mut self) -> Result {
        self.bad.flush()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.bad.flushed()
    }
}
