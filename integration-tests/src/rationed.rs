//! A source that reads only some records for each checkpoint. Its job takes as many checkpoints on a slow disk as on a fast one.

use tidegate::checkpoint::CheckpointId;
use tidegate::operator::{Poll, Source, SourceReader};
use tidegate::prelude::*;

/// Limits a source to a number of records for each subtask and complete checkpoint.
pub struct Rationed<S>(pub S, pub usize);

impl<S: Source> Source for Rationed<S> {
    type Item = S::Item;
    type Reader = RationedReader<S::Reader>;

    fn check(&self) -> Result {
        self.0.check()
    }

    fn begin(&self) -> Result<Vec<u8>> {
        self.0.begin()
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<Self::Reader> {
        Ok(RationedReader { reader: self.0.open(context)?, ration: self.1, left: self.1 })
    }

    fn replayable(&self) -> bool {
        self.0.replayable()
    }
}

/// The reader of a [`Rationed`] source.
pub struct RationedReader<R> {
    reader: R,
    ration: usize,
    left: usize,
}

impl<R: SourceReader> SourceReader for RationedReader<R> {
    type Item = R::Item;

    fn poll<C: Collector<R::Item>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        if self.left == 0 {
            return Ok(Poll::Wait(Duration::from_millis(2)));
        }

        let polled = self.reader.poll(budget.min(self.left), out)?;
        if let Poll::Read(records) = polled {
            self.left = self.left.saturating_sub(records);
        }
        Ok(polled)
    }

    fn completed(&mut self, checkpoint: CheckpointId) -> Result {
        self.left = self.ration;
        self.reader.completed(checkpoint)
    }

    fn position(&self) -> String {
        self.reader.position()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.reader.splits()
    }

    fn flushed(&mut self) -> Result<bool> {
        self.reader.flushed()
    }

    fn close(&mut self) -> Result {
        self.reader.close()
    }
}
