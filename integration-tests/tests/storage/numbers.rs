//! A source that lets its test act between two checkpoints.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tidegate::checkpoint::CheckpointId;
use tidegate::engine::checkpoint::codec;
use tidegate::operator::{Poll, Source, SourceReader};
use tidegate::prelude::*;

pub const KEYS: u64 = 1_000;
pub const RECORDS: u64 = 12 * KEYS;

/// The reaction of the source to a complete checkpoint.
#[derive(Serialize, Deserialize)]
pub enum Next {
    Read,
    Rest,
    Fail,
}

/// Is called with the number of each complete checkpoint. No later one can complete meanwhile.
pub type Hook = Arc<dyn Fn(u64) -> Next + Send + Sync>;

/// Reads a number for each key and checkpoint.
pub struct Numbers(pub Hook);

pub struct NumbersReader {
    hook: Hook,
    next: u64,
    until: u64,
}

impl Source for Numbers {
    type Item = u64;
    type Reader = NumbersReader;

    fn replayable(&self) -> bool {
        true
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<NumbersReader> {
        let next = match context.restored_splits()?.as_deref() {
            None => 0,
            Some([]) => RECORDS,
            Some([split, ..]) => codec::decode(split)?,
        };
        Ok(NumbersReader { hook: self.0.clone(), next, until: next + KEYS })
    }
}

impl SourceReader for NumbersReader {
    type Item = u64;

    fn poll<C: Collector<u64>>(&mut self, _: usize, out: &mut C) -> Result<Poll> {
        if self.next == RECORDS {
            return Ok(Poll::End);
        }
        if self.next == self.until {
            return Ok(Poll::Wait(Duration::from_millis(1)));
        }

        // All in one turn, so that each checkpoint has the same records on any machine.
        (self.next..self.until).try_for_each(|number| out.collect(Timestamp(0), number))?;
        self.next = self.until;
        Ok(Poll::Read(KEYS as usize))
    }

    fn completed(&mut self, checkpoint: CheckpointId) -> Result {
        match (self.hook)(checkpoint.0) {
            Next::Read => self.until = self.next + KEYS,
            Next::Rest => {}
            Next::Fail => return Err(Error::external("a planned failure")),
        }
        Ok(())
    }

    fn position(&self) -> String {
        format!("number {}", self.next)
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        Ok(vec![codec::encode(&self.next)?])
    }
}
