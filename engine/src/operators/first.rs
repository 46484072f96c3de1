//! Drops the records that repeat a key within some time.

use super::scheduled::{Entry, Scheduled, require_event_time};
use crate::build::OpenContext;
use crate::checkpoint::{Key, Millis, StateParameters, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, Progress};
use crate::stage::Collector;
use crate::state::{ChunkedList, Position};
use crate::time::Timestamp;
use crate::window::LateRecords;
use serde::{Deserialize, Serialize};

/// Emits a record at once, unless an emitted one of its key is less than an interval away.
pub struct FirstWithin<K, T> {
    keys: Scheduled<K, Emitted>,
    pub(crate) late: LateRecords<T>,
}

/// The times of a key's emitted records, in order. There are several only while the watermark is more than an interval
/// behind, so most keys allocate nothing.
#[derive(Default, Serialize, Deserialize)]
struct Emitted {
    earlier: ChunkedList<Timestamp>,
    last: Option<Timestamp>,
}

/// Returns the last time at which a record repeats one at `at`.
#[inline]
fn reach(at: Timestamp, interval: i64) -> Timestamp {
    Timestamp(at.0.saturating_add(interval - 1))
}

impl Emitted {
    #[inline]
    fn has_near(&self, at: Timestamp, interval: i64) -> bool {
        let too_early = self.earlier.partition_point(|time| reach(*time, interval) < at);
        let candidate = self.earlier.get(too_early).or(self.last.as_ref());
        candidate.is_some_and(|time| time.0.abs_diff(at.0) < interval.unsigned_abs())
    }

    #[inline]
    fn insert(&mut self, at: Timestamp) {
        if let Some(last) = self.last {
            let earlier = last.min(at);
            self.earlier.insert(self.earlier.partition_point(|time| *time < earlier), earlier);
        }
        self.last = self.last.max(Some(at));
    }

    fn forget(&mut self, watermark: Timestamp, interval: i64) {
        let is_over = |time: &Timestamp| reach(*time, interval) <= watermark;
        while self.earlier.get(Position::FIRST).is_some_and(is_over) {
            self.earlier.remove(Position::FIRST);
        }
        self.last.take_if(|time| is_over(time));
    }
}

impl Entry for Emitted {
    /// The interval in milliseconds.
    type Setting = i64;

    #[inline]
    fn due(&self, interval: i64) -> Option<Timestamp> {
        let first = self.earlier.get(Position::FIRST).or(self.last.as_ref());
        first.map(|time| reach(*time, interval))
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.last.is_none()
    }
}

impl<K: Key, T> FirstWithin<K, T> {
    pub(crate) fn new(interval: i64, late: LateRecords<T>) -> Self {
        FirstWithin { keys: Scheduled::new(interval), late }
    }

    fn interval(&self) -> i64 {
        self.keys.setting
    }
}

impl<K: Key, T> Clone for FirstWithin<K, T> {
    fn clone(&self) -> Self {
        FirstWithin::new(self.interval(), self.late.clone())
    }
}

impl<K: Key, T: 'static> Operator<Keyed<K, T>> for FirstWithin<K, T> {
    type Out = T;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.late.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<T>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = record;
        let interval = self.interval();

        require_event_time(at)?;
        if reach(at, interval) <= self.keys.watermark {
            self.late.emit(at, value);
            return Ok(());
        }
        if self.keys.get(hash, &key)?.is_some_and(|emitted| emitted.has_near(at, interval)) {
            return Ok(());
        }

        self.keys.change(hash, &key, |emitted| emitted.insert(at))?;
        out.collect(at, value)
    }

    fn watermark<C: Collector<T>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<T>>(&mut self, out: &mut C) -> Result<Progress> {
        let watermark = self.keys.watermark;
        let interval = self.interval();
        self.keys.visit_due(out, |_, emitted, _, _| {
            emitted.forget(watermark, interval);
            Ok(())
        })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state("emitted", state)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("first within").fixed("interval", Millis(self.interval()))
    }
}
