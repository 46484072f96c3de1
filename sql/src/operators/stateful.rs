//! The interface of a step with keyed state: its entries, its times and its output.

mod operator;

pub use operator::Stateful;

use super::rejects::Rejects;
use crate::row::{Row, RowChange, Value};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::VecDeque;
use std::fmt;
use tidegate::operator::{Keyed, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::operators::Entry;
use tidegate_engine::stage::EmitBudget;
use tidegate_engine::state::paged::Limits;

/// The name of the state with the entry of each key.
pub const ENTRIES: &str = "entries";

/// The position of the content in a [`Timed`], with which the way to each head begins.
pub const CONTENT: u32 = 1;

/// The sizes of heads and pages.
pub const LIMITS: Limits = if cfg!(test) { Limits::TINY } else { Limits::USUAL };

/// The rows of a large key that a step handles before their results must leave.
pub const ROWS_AT_ONCE: usize = if cfg!(test) { 3 } else { 1024 };

/// The time at which a step emits. Times to live are in milliseconds.
#[derive(Clone, Copy, PartialEq)]
pub enum Timing {
    /// With each row. Entries are due by the clock, when they expire.
    AtOnce { time_to_live: Option<i64> },
    /// At the time of its rows, which is the last of their window. Late rows are dropped.
    PerWindow,
    /// The step decides from the times of its rows.
    InEventTime { time_to_live: Option<i64> },
    /// At the end of the input, as if that were one window.
    AtEnd,
}

impl Timing {
    /// Returns `true` if entries are forgotten by the clock.
    pub fn expires(self) -> bool {
        matches!(self, Timing::AtOnce { time_to_live: Some(_) })
    }

    /// Returns the same timing without a time to live by the clock.
    pub fn without_expiry(self) -> Self {
        if self.expires() { Timing::AtOnce { time_to_live: None } } else { self }
    }
}

impl fmt::Display for Timing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Timing::AtOnce { .. } => "without a window",
            Timing::PerWindow => "per window",
            Timing::InEventTime { .. } => "in event time",
            Timing::AtEnd => "of the whole input",
        })
    }
}

/// The work of one kind of step, on the entry of one key.
pub trait Logic: Clone + Send + 'static {
    type Input: Send + 'static;
    type Content: Content;
    /// The state of large keys beside their entries.
    type Overflow: Default + Send + 'static;

    fn add(
        &self,
        key: &Value,
        entry: &mut Timed<Self::Content>,
        overflow: &mut Self::Overflow,
        input: Self::Input,
        context: &mut Context,
    ) -> Result;

    /// Returns `true` if rows behind the watermark are usual, and don't count as late.
    fn expects_old_rows(&self) -> bool {
        false
    }

    /// Asks the processor to load what [`Logic::add`] would read outside of the entry.
    fn prefetch(_content: &Self::Content) {}

    /// Returns `true` if [`Logic::prefetch_pages`] is worth its time.
    fn has_many_pages(_overflow: &Self::Overflow) -> bool {
        false
    }

    /// Asks the processor to load the pages that these rows will search.
    fn prefetch_pages(
        &self,
        _overflow: &mut Self::Overflow,
        _rows: &[Arrived<Self>],
        _timing: Timing,
    ) {
    }

    /// Continues with a row that is [unfinished](Context::is_unfinished).
    fn proceed(
        &self,
        _key: &Value,
        _entry: &mut Timed<Self::Content>,
        _overflow: &mut Self::Overflow,
        _context: &mut Context,
    ) -> Result {
        Ok(())
    }

    /// Handles an entry that is due. It comes again until it is removed, or has a later time.
    fn fire(
        &self,
        key: &Value,
        entry: &mut Timed<Self::Content>,
        overflow: &mut Self::Overflow,
        context: &mut Context,
    ) -> Result;

    /// Hears the time of the clock before the rows of a turn, a sweep or a checkpoint, if the step emits at once.
    fn note_time(&mut self, _now: Timestamp, _time_to_live: Option<i64>) {}

    /// Deletes the row of a table that is no longer in its source.
    fn delete(&self, _entry: &mut Timed<Self::Content>, _context: &mut Context) {}

    /// Returns the result for an input without rows.
    fn result_of_nothing(&self) -> Option<Row> {
        None
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result;

    fn overflow_state(
        &self,
        _overflow: &mut Self::Overflow,
        _state: &mut StateVisitor<'_>,
    ) -> Result {
        Ok(())
    }
}

/// A row for a step, with its event time.
pub type Arrived<L> = (Timestamp, Keyed<Value, <L as Logic>::Input>);

/// The state that a step has for one key.
pub trait Content: StateValue + Send {
    /// Restores an order that `tidegate state` doesn't know. It follows each decoding.
    fn put_in_order(&mut self) {}
}

/// The entry of one key, and the time at which its step wants to see it again.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Timed<T> {
    pub due: Option<Timestamp>,
    pub content: Option<T>,
}

impl<T: Serialize> Serialize for Timed<T> {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        Timed::serialize(self, output)
    }
}

impl<'de, T: Content> Deserialize<'de> for Timed<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let mut entry = Timed::<T>::deserialize(input)?;
        entry.content.iter_mut().for_each(T::put_in_order);
        Ok(entry)
    }
}

impl<T> Default for Timed<T> {
    fn default() -> Self {
        Timed { due: None, content: None }
    }
}

impl<T: Content> Entry for Timed<T> {
    type Setting = ();

    fn due(&self, (): ()) -> Option<Timestamp> {
        self.due
    }

    fn is_empty(&self) -> bool {
        self.content.is_none()
    }
}

/// The times that a [`Logic`] works with, and its output.
pub struct Context {
    pub timing: Timing,
    /// The step is a join by the clock, and its table has not been [read](super::initial_content) yet.
    pub awaits_table: bool,
    /// The time of the present row, by the step's clock.
    pub time: Timestamp,
    /// The time up to which entries are due.
    pub reached: Timestamp,
    /// The event time that results get.
    pub stamp: Timestamp,
    pub results: VecDeque<(Timestamp, RowChange)>,
    /// The present row has more results, which are built once these have left.
    pub is_unfinished: bool,
    pub rejects: Rejects,
}

impl Context {
    #[inline(always)]
    pub fn emit(&mut self, change: RowChange) {
        if !change.is_empty() {
            self.results.push_back((self.stamp, change));
        }
    }

    pub fn emits_at_once(&self) -> bool {
        matches!(self.timing, Timing::AtOnce { .. })
    }

    /// Returns the time until which a row of `time` is kept.
    pub fn due(&self, time: Timestamp) -> Option<Timestamp> {
        match self.timing {
            Timing::AtOnce { time_to_live } | Timing::InEventTime { time_to_live } => {
                time_to_live.map(|millis| Timestamp(time.0.saturating_add(millis)))
            }
            Timing::PerWindow | Timing::AtEnd => Some(time),
        }
    }

    #[inline(always)]
    fn drain(&mut self, budget: &mut EmitBudget, out: &mut impl Collector<RowChange>) -> Result {
        while !self.results.is_empty()
            && budget.allows(out)
            && let Some((at, change)) = self.results.pop_front()
        {
            out.collect(at, change)?;
        }
        Ok(())
    }
}
