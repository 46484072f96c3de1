//! Checks that channels obey the grammar of streams, if a job asks for it.
//!
//! [`crate::stage`] defines the grammar. Each batch and each signal is checked, at the cost of one branch if checks are
//! off. Records of the local channel are only counted. Their count is checked with signals and at the end of a turn.

use crate::channel::Signal;
use crate::checkpoint::CheckpointId;
use crate::error::{Error, Result};
use crate::time::Timestamp;

#[derive(Clone, Copy, Debug)]
struct Channel {
    watermark: Timestamp,
    barrier: CheckpointId,
    ended: bool,
    /// Number of records so far, for the local channel.
    counted: u64,
}

/// The last signals of a gate's channels, and the last watermark that the gate forwarded.
#[derive(Debug)]
pub(super) struct Grammar {
    channels: Vec<Channel>,
    forwarded: Timestamp,
}

#[cold]
fn breach(channel: usize, what: impl std::fmt::Display) -> Error {
    Error::internal(format_args!("input channel {channel}: {what}"))
}

impl Grammar {
    /// Creates a checker for channels that have delivered nothing.
    pub fn new(channels: usize) -> Self {
        let silent = Channel {
            watermark: Timestamp::MIN,
            barrier: CheckpointId::default(),
            ended: false,
            counted: 0,
        };
        Grammar { channels: vec![silent; channels], forwarded: Timestamp::MIN }
    }

    /// Checks that `records` may come on a channel now.
    pub fn check_records(&self, channel: usize, records: usize) -> Result {
        let state = self.channels[channel];
        match records {
            0 => Ok(()),
            _ if state.ended => Err(breach(channel, "a record after the end of input")),
            _ if state.watermark == Timestamp::MAX => {
                Err(breach(channel, "a record after the last watermark"))
            }
            _ => Ok(()),
        }
    }

    /// Checks the new records of a channel; `records` is their total so far.
    pub fn counted(&mut self, channel: usize, records: u64) -> Result {
        let before = std::mem::replace(&mut self.channels[channel].counted, records);
        self.check_records(channel, (records - before) as usize)
    }

    /// Checks a signal that came on a channel.
    pub fn signal(&mut self, channel: usize, signal: Signal) -> Result {
        let state = &mut self.channels[channel];
        if state.ended {
            return Err(breach(channel, format_args!("{signal:?} after the end of input")));
        }

        match signal {
            // An equal watermark is allowed: it tells that an idle channel is active again.
            Signal::Watermark(at) if at < state.watermark => {
                let before = state.watermark;
                return Err(breach(
                    channel,
                    format_args!("the watermark went back from {before} to {at}"),
                ));
            }
            Signal::Watermark(at) => state.watermark = at,
            Signal::Barrier(barrier) if barrier.id <= state.barrier => {
                let (before, now) = (state.barrier, barrier.id);
                return Err(breach(channel, format_args!("barrier {now} after barrier {before}")));
            }
            Signal::Barrier(barrier) => state.barrier = barrier.id,
            Signal::Idle => {}
            Signal::EndOfInput if state.watermark != Timestamp::MAX => {
                return Err(breach(channel, "the input ended before its last watermark"));
            }
            Signal::EndOfInput => state.ended = true,
        }
        Ok(())
    }

    /// Registers a barrier that came ahead of a channel's waiting records.
    pub fn overtaken(&mut self, channel: usize, id: CheckpointId) {
        let state = &mut self.channels[channel];
        state.barrier = state.barrier.max(id);
    }

    /// Checks a signal that the gate forwards.
    pub fn check_output(&mut self, signal: Signal) -> Result {
        match signal {
            Signal::Watermark(at) if at < self.forwarded => Err(Error::internal(format_args!(
                "the combined watermark went back from {} to {at}",
                self.forwarded
            ))),
            Signal::Watermark(at) => {
                self.forwarded = at;
                Ok(())
            }
            Signal::EndOfInput if self.forwarded != Timestamp::MAX => {
                Err(Error::internal("all input ended before the last combined watermark"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Signal = Signal::Watermark(Timestamp::MAX);

    fn message(result: Result) -> String {
        result.expect_err("a breach").message().to_owned()
    }

    #[test]
    fn each_breach_is_reported_with_its_channel() {
        let mut grammar = Grammar::new(2);
        assert!(grammar.signal(0, Signal::Watermark(Timestamp(5))).is_ok());
        assert!(grammar.signal(0, Signal::Idle).is_ok());
        assert!(grammar.signal(0, Signal::Watermark(Timestamp(5))).is_ok());
        assert!(grammar.signal(1, Signal::Watermark(Timestamp(3))).is_ok());
        let back = message(grammar.signal(0, Signal::Watermark(Timestamp(4))));
        assert!(back.starts_with("input channel 0: the watermark went back"), "{back}");
        assert!(message(grammar.signal(1, Signal::EndOfInput)).contains("before its last"));
        assert!(grammar.check_records(0, 1).is_ok());
        assert!(grammar.signal(0, LAST).is_ok());
        assert!(message(grammar.check_records(0, 1)).contains("after the last watermark"));
        assert!(grammar.signal(0, Signal::EndOfInput).is_ok());
        assert!(message(grammar.check_records(0, 1)).contains("after the end of input"));
        assert!(message(grammar.signal(0, Signal::Idle)).contains("Idle after the end"));
        assert!(grammar.check_records(0, 0).is_ok(), "an empty batch brings signals only");
        assert!(grammar.check_records(1, 1).is_ok());
    }

    #[test]
    fn records_of_the_local_channel_are_checked_by_their_count() {
        let mut grammar = Grammar::new(1);
        assert!(grammar.counted(0, 7).is_ok());
        assert!(grammar.signal(0, LAST).is_ok());
        assert!(grammar.counted(0, 7).is_ok());
        assert!(message(grammar.counted(0, 8)).contains("after the last watermark"));
    }

    #[test]
    fn the_forwarded_watermark_never_goes_back() {
        let mut grammar = Grammar::new(1);
        assert!(message(grammar.check_output(Signal::EndOfInput)).contains("before the last"));
        assert!(grammar.check_output(Signal::Watermark(Timestamp(5))).is_ok());
        assert!(
            message(grammar.check_output(Signal::Watermark(Timestamp(4)))).contains("went back")
        );
    }
}
