//! The records around one record that an aggregate covers.

use crate::checkpoint::{Millis, StateParameters};
use crate::time::millis;
use std::fmt;
use std::time::Duration;

/// The records of a key that [`over`](crate::api::KeyedStream::over) aggregates for each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Frame {
    #[doc(hidden)]
    pub start: Bound,
    #[doc(hidden)]
    pub end: Bound,
    #[doc(hidden)]
    pub clock: FrameClock,
    /// The milliseconds after its last record for which a key is kept.
    #[doc(hidden)]
    pub lifetime: Option<i64>,
}

/// One end of a frame, which belongs to it. A negative distance leads to earlier records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// The first or the last record of the key.
    Unbounded,
    /// A distance in records.
    Rows(i64),
    /// A distance in the value that sorts the records.
    Range(i64),
}

/// The time at which a record is emitted. A frame can only reach records that have come by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameClock {
    /// At the watermark that reaches it.
    Event,
    /// At once.
    Processing,
    /// At the end of the input.
    End,
}

impl Frame {
    /// Creates a frame of the last `count` records, the present one included.
    ///
    /// ```
    /// # use tidegate::window::Frame;
    /// let this_and_nine_before = Frame::rows(10);
    /// ```
    pub fn rows(count: u32) -> Self {
        Frame::between(Bound::Rows(1 - i64::from(count)), Bound::Rows(0))
    }

    /// Creates a frame of the records that are at most `span` older than the present one. Those of equal time share a result.
    ///
    /// ```
    /// # use tidegate::{prelude::*, window::Frame};
    /// let last_hour = Frame::time(Duration::from_secs(3600));
    /// ```
    pub fn time(span: Duration) -> Self {
        Frame::between(Bound::Range(-millis(span)), Bound::Range(0)).time_to_live(span)
    }

    /// Creates a frame of all records up to the time of the present one. Those of equal time share a result.
    ///
    /// ```
    /// # use tidegate::window::Frame;
    /// let so_far = Frame::unbounded();
    /// ```
    pub fn unbounded() -> Self {
        Frame::between(Bound::Unbounded, Bound::Range(0))
    }

    /// Takes records in the order of their arrival, and emits each at once. Spans are then measured by the machine's clock.
    ///
    /// ```
    /// # use tidegate::window::Frame;
    /// let last_arrivals = Frame::rows(10).processing_time();
    /// ```
    pub fn processing_time(self) -> Self {
        Frame { clock: FrameClock::Processing, ..self }
    }

    /// Forgets a key that has had no record for longer than `time`. Its next record starts with an empty frame.
    ///
    /// ```
    /// # use tidegate::{prelude::*, window::Frame};
    /// let of_this_visit = Frame::unbounded().time_to_live(Duration::from_secs(1800));
    /// ```
    pub fn time_to_live(self, time: Duration) -> Self {
        Frame { lifetime: Some(millis(time)), ..self }
    }

    /// Creates any frame in event time.
    #[doc(hidden)]
    pub fn between(start: Bound, end: Bound) -> Self {
        Frame { start, end, clock: FrameClock::Event, lifetime: None }
    }

    pub(crate) fn problem(&self) -> Option<String> {
        (self.start == Bound::Rows(1))
            .then(|| "a frame of 0 rows holds nothing; the present record counts as one".to_owned())
    }

    pub(super) fn state_parameters(&self) -> StateParameters {
        let kind = match self.clock {
            FrameClock::Event => "frames in event time",
            FrameClock::Processing => "frames in processing time",
            FrameClock::End => "frames of the whole input",
        };
        StateParameters::of_kind(kind).fixed("start", self.start).fixed("end", self.end)
    }
}

/// Checkpoints contain this text.
impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Bound::Unbounded => f.write_str("unbounded"),
            Bound::Rows(rows) => write!(f, "{rows} rows"),
            Bound::Range(distance) => write!(f, "{}", Millis(distance)),
        }
    }
}
