//! Sorts the records of each key by event time.

use super::scheduled::{Entry, Scheduled, require_event_time};
use super::waiting::{Waiting, WaitingPages};
use crate::build::OpenContext;
use crate::checkpoint::{Key, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, Progress};
use crate::stage::Collector;
use crate::state::paged::{LIMITS, Pages};
use crate::time::Timestamp;
use crate::window::LateRecords;

const STATE: &str = "waiting";

/// Holds each record until the watermark reaches it.
pub struct InEventTimeOrder<K, T: StateValue> {
    keys: Scheduled<K, Waiting<T>>,
    tails: Box<WaitingPages<K, T>>,
    pub(crate) late: LateRecords<T>,
}

impl<T: StateValue> Entry for Waiting<T> {
    type Setting = ();

    fn due(&self, (): ()) -> Option<Timestamp> {
        self.earliest()
    }

    fn is_empty(&self) -> bool {
        self.earliest().is_none()
    }
}

impl<K: Key, T: StateValue> InEventTimeOrder<K, T> {
    pub(crate) fn new(late: LateRecords<T>) -> Self {
        InEventTimeOrder {
            keys: Scheduled::new(()),
            tails: Box::new(Pages::of(STATE, LIMITS)),
            late,
        }
    }
}

impl<K: Key, T: StateValue> Clone for InEventTimeOrder<K, T> {
    fn clone(&self) -> Self {
        InEventTimeOrder::new(self.late.clone())
    }
}

impl<K: Key, T: StateValue> Operator<Keyed<K, T>> for InEventTimeOrder<K, T> {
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
        _out: &mut C,
    ) -> Result {
        require_event_time(at)?;
        if at <= self.keys.watermark {
            self.late.emit(at, record.value);
            return Ok(());
        }

        let tail = self.tails.tree(&record.key, &[]);
        self.keys
            .change(record.hash, &record.key, |waiting| waiting.push(tail, at, record.value))?
    }

    fn watermark<C: Collector<T>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<T>>(&mut self, out: &mut C) -> Result<Progress> {
        let watermark = self.keys.watermark;
        self.keys.visit_due(out, |key, waiting, budget, out| {
            let tail = self.tails.tree(key, &[]);
            waiting.release(tail, watermark, budget, out, |_, record| Ok(Some(record)))
        })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state(STATE, state)?;
        self.tails.state::<Waiting<T>>(true, state)
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("in event time order")
    }
}
