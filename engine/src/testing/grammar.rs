//! Checks that a stream keeps its grammar.

use crate::channel::Signal;
use crate::error::{Error, Result};
use crate::stage::{Collector, Stage, Turn};
use crate::time::Timestamp;

/// Forwards everything, and fails on the first violation of the grammar that [`crate::stage`] defines.
pub struct GrammarCheck<D> {
    watermark: Timestamp,
    ended: bool,
    down: D,
}

impl<D> GrammarCheck<D> {
    /// Creates a check in front of `down`.
    pub fn new(down: D) -> Self {
        GrammarCheck { watermark: Timestamp::MIN, ended: false, down }
    }
}

impl<T, D: Collector<T> + Stage> Collector<T> for GrammarCheck<D> {
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        if self.ended {
            return Err(Error::internal("a record after the end of input"));
        }
        if self.watermark == Timestamp::MAX {
            return Err(Error::internal("a record after the last watermark"));
        }
        self.down.collect(at, value)
    }

    fn has_room(&self) -> bool {
        self.down.has_room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<D: Stage> Stage for GrammarCheck<D> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        visit(&mut self.down)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        visit(&self.down);
    }

    fn signal(&mut self, signal: Signal) -> Result {
        // After the end of input, a barrier only collects the remaining state.
        if self.ended && !matches!(signal, Signal::Barrier(_)) {
            return Err(Error::internal(format_args!("{signal:?} after the end of input")));
        }

        match signal {
            Signal::Watermark(at) if at < self.watermark => {
                return Err(Error::internal(format_args!(
                    "the watermark went back from {} to {at}",
                    self.watermark
                )));
            }
            Signal::Watermark(at) => self.watermark = at,
            Signal::Idle | Signal::Barrier(_) => {}
            Signal::EndOfInput if self.watermark != Timestamp::MAX => {
                return Err(Error::internal("the input ended before its last watermark"));
            }
            Signal::EndOfInput => self.ended = true,
        }

        Stage::signal(&mut self.down, signal)
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        self.down.turn(turn)
    }
}
