//! Follows the segments of one subtask from the disk through checkpoints to the target.

use super::committer::Committer;
use super::spool::{SegmentFiles, Spool};
use super::{Bundle, Cause, Committable, Pack, Run};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{LocalFiles, UploadedFiles};
use tidegate_engine::error::Result;
use tidegate_engine::time::Timestamp;

/// Input stops while the committer has this many bundles. Others don't count: they need a barrier, which follows the input.
/// During a recovery, all closed bundles count.
const MAX_SENT_BUNDLES: usize = 2;

struct Closed {
    segments: Range<u64>,
    cause: Cause,
    /// The arrival of its first row.
    since: Option<Timestamp>,
}

pub(super) struct Ledger {
    spool: Spool,
    committer: Committer,
    pub is_checkpointed: bool,
    /// The segments since the last barrier.
    epoch: Committable,
    /// The committables of earlier barriers, until they are on the disk.
    preparing: VecDeque<Committable>,
    /// The ends of the committables that complete checkpoints cover, until they are published.
    held: VecDeque<u64>,
    /// The number of segments that may be published.
    covered: u64,
    /// The first segment of the open bundle, and the arrival of its first row.
    open: u64,
    pub open_since: Option<Timestamp>,
    /// The bundles that are not published. The committer has the first `sent` of them.
    closed: VecDeque<Closed>,
    sent: usize,
}

impl Ledger {
    pub fn new(
        run: Run,
        columns: Vec<i32>,
        committer: Committer,
        context: &OpenContext<'_>,
    ) -> Result<Self> {
        Ok(Ledger {
            spool: Spool::start(context.waker())?,
            committer,
            is_checkpointed: context.checkpointed(),
            epoch: Committable {
                run,
                subtask: context.subtask(),
                first: 0,
                bundles: Vec::new(),
                columns,
            },
            preparing: VecDeque::new(),
            held: VecDeque::new(),
            covered: if context.checkpointed() { 0 } else { u64::MAX },
            open: 0,
            open_since: None,
            closed: VecDeque::new(),
            sent: 0,
        })
    }

    pub fn add_segment(&mut self, pack: Pack) -> Result {
        if self.is_checkpointed {
            self.epoch.bundles.push(self.open);
        } else {
            self.epoch.first += 1;
        }
        self.spool.add(pack)
    }

    /// Closes the open bundle, and returns its end.
    pub fn close_bundle(&mut self, cause: Cause) -> u64 {
        let segments = self.open..self.epoch.end();
        let since = self.open_since.take();
        self.open = segments.end;
        if !segments.is_empty() {
            self.closed.push_back(Closed { segments, cause, since });
        }
        self.open
    }

    /// Takes the results of both threads, and hands the committer the bundles that are ready.
    pub fn advance(&mut self) -> Result {
        self.committer.poll()?;
        while let Some(bundle) = self.closed.front()
            && self.is_published(bundle.segments.end)
        {
            if !self.is_checkpointed {
                self.spool.release(bundle.segments.end);
            }
            self.closed.pop_front();
            self.sent -= 1;
        }

        let ready = self.spool.poll()?.min(self.covered);
        while let Some(Closed { segments, cause, .. }) = self.closed.get(self.sent)
            && segments.end <= ready
        {
            self.committer.publish(Bundle {
                run: self.epoch.run,
                subtask: self.epoch.subtask,
                first: segments.start,
                segments: self.spool.get(segments.clone()).collect(),
                cause: *cause,
            });
            self.sent += 1;
        }
        Ok(())
    }

    /// Returns `true` if the inherited segments are visible, and those below a number.
    pub fn is_published(&self, end: u64) -> bool {
        self.committer.published >= Some(end)
    }

    pub fn has_room(&self) -> bool {
        // Behind inherited bundles, all others wait for the target. Without a limit, each recovery would inherit more.
        let waiting = if self.is_published(0) { self.sent } else { self.closed.len() };
        self.spool.has_room() && waiting < MAX_SENT_BUNDLES
    }

    pub fn waiting_bytes(&self) -> u64 {
        self.spool.bytes
    }

    /// Returns the arrival of the oldest row that is not visible.
    pub fn oldest_row(&self) -> Option<Timestamp> {
        self.closed.iter().find_map(|bundle| bundle.since).or(self.open_since)
    }

    /// Ends the epoch at a barrier.
    pub fn prepare(&mut self) {
        let next =
            Committable { first: self.epoch.end(), bundles: Vec::new(), ..self.epoch.clone() };
        self.preparing.push_back(std::mem::replace(&mut self.epoch, next));
    }

    pub fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        // No checkpoint of this attempt holds the inherited rows, so none may complete before they are visible.
        if !self.is_published(0) {
            return Ok(None);
        }

        let on_disk = self.spool.poll()?;
        self.preparing
            .pop_front_if(|oldest| oldest.end() <= on_disk)
            .map(|committable| committable.encode())
            .transpose()
    }

    /// Notes that a complete checkpoint covers a committable.
    pub fn cover(&mut self, committable: &[u8]) -> Result {
        self.covered = Committable::decode(committable)?.end();
        self.held.push_back(self.covered);
        self.advance()
    }

    /// Returns `true` if all that checkpoints cover is visible.
    pub fn is_committed(&self) -> bool {
        self.is_published(self.covered)
    }

    /// Forgets the committables whose segments are all visible, and returns their number.
    pub fn take_committed(&mut self) -> usize {
        let count = self.held.partition_point(|end| self.is_published(*end));
        if let Some(end) = self.held.drain(..count).next_back() {
            self.spool.release(end);
        }
        count
    }

    /// Returns the segments of these committables for a checkpoint; `None` if there are none.
    pub fn files(
        &self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        let mut segments = BTreeMap::new();
        for committable in Committable::decode_all(committables)? {
            let numbers = committable.first..committable.end();
            let names = numbers
                .clone()
                .map(|number| committable.run.segment_name(committable.subtask, number));
            segments.extend(names.zip(self.spool.get(numbers)));
        }

        Ok((!segments.is_empty())
            .then(|| Arc::new(SegmentFiles { segments, stored: stored.clone() }) as _))
    }
}
