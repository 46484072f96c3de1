//! Joins each record with the version of a table's row that was valid at its time.
//!
//! A record waits until the watermark reaches it, since an earlier version may still arrive. Of the versions before the
//! watermark, only the last one is kept.

use super::scheduled::{Entry, Scheduled, require_event_time};
use super::waiting::Waiting;
use crate::build::OpenContext;
use crate::checkpoint::{Key, Millis, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::{Either, Keyed};
use crate::operator::{Operator, Progress};
use crate::stage::Collector;
use crate::time::Timestamp;
use crate::window::{LateRecords, TimeKind};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The rules by which a version is valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    pub time: TimeKind,
    /// The most milliseconds by which a version may precede a record.
    pub max_age: Option<i64>,
}

impl Validity {
    /// Returns the last time at which a version is young enough.
    #[inline]
    fn end(self, since: Timestamp) -> Option<Timestamp> {
        self.max_age.map(|age| Timestamp(since.0.saturating_add(age)))
    }
}

/// The rules by which versions end.
struct Expiry<B> {
    validity: Validity,
    /// Returns `true` for a version that only ends the previous one.
    is_deletion: fn(&B) -> bool,
}

impl<B> Clone for Expiry<B> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<B> Copy for Expiry<B> {}

/// Versions in the order of their times, each time once.
#[derive(Serialize, Deserialize)]
struct Versions<B>(VecDeque<(Timestamp, B)>);

impl<B> Versions<B> {
    fn insert(&mut self, at: Timestamp, version: B) {
        match self.0.binary_search_by_key(&at, |(since, _)| *since) {
            Ok(index) => self.0[index].1 = version,
            // Most keys never get a second version, for which an insertion would reserve room.
            Err(_) if self.0.is_empty() => self.0 = VecDeque::from([(at, version)]),
            Err(index) => self.0.insert(index, (at, version)),
        }
    }

    #[inline]
    fn valid_at(&self, at: Timestamp, validity: Validity) -> Option<&B> {
        let begun = self.0.partition_point(|(since, _)| *since <= at);
        let (since, version) = &self.0[begun.checked_sub(1)?];
        validity.end(*since).is_none_or(|end| at <= end).then_some(version)
    }

    /// Returns the watermark from which the oldest version is no longer needed.
    #[inline]
    fn expires(&self, expiry: Expiry<B>) -> Option<Timestamp> {
        let (since, oldest) = self.0.front()?;
        if (expiry.is_deletion)(oldest) {
            return Some(*since);
        }

        let too_old = expiry.validity.end(*since);
        let replaced = self.0.get(1).map(|(since, _)| *since);
        too_old.into_iter().chain(replaced).min()
    }
}

#[derive(Serialize, Deserialize)]
struct Sides<A, B> {
    waiting: Waiting<A>,
    versions: Versions<B>,
}

impl<A, B> Default for Sides<A, B> {
    fn default() -> Self {
        Sides { waiting: Waiting::default(), versions: Versions(VecDeque::new()) }
    }
}

impl<A, B> Sides<A, B> {
    fn remove_expired(&mut self, watermark: Timestamp, expiry: Expiry<B>) {
        // Records that wait for room still need their versions.
        if self.waiting.earliest().is_some_and(|at| at <= watermark) {
            return;
        }
        while self.versions.expires(expiry).is_some_and(|at| at <= watermark) {
            self.versions.0.pop_front();
        }
    }
}

impl<A: StateValue, B: StateValue> Entry for Sides<A, B> {
    type Setting = Expiry<B>;

    #[inline]
    fn due(&self, expiry: Expiry<B>) -> Option<Timestamp> {
        self.waiting.earliest().into_iter().chain(self.versions.expires(expiry)).min()
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.versions.0.is_empty()
    }
}

/// Emits `function(record, version)` for each record of the first stream, with that record's time.
pub(crate) struct AsOfJoin<K, A: StateValue, B: StateValue, F> {
    keys: Scheduled<K, Sides<A, B>>,
    function: F,
    late: LateRecords<A>,
}

impl<K: Key, A: StateValue, B: StateValue, F> AsOfJoin<K, A, B, F> {
    pub(crate) fn new(validity: Validity, function: F, late: LateRecords<A>) -> Self {
        AsOfJoin {
            keys: Scheduled::new(Expiry { validity, is_deletion: |_| false }),
            function,
            late,
        }
    }

    /// Lets the join forget a key once its row is deleted.
    pub(crate) fn with_deletions(mut self, is_deletion: fn(&B) -> bool) -> Self {
        self.keys.setting.is_deletion = is_deletion;
        self
    }

    fn add_version(&mut self, mut at: Timestamp, hash: u64, key: &K, version: B) -> Result {
        let Scheduled { setting: expiry, watermark, .. } = self.keys;

        if expiry.validity.time == TimeKind::Processing {
            // It replaces the version that came before, and is valid at all times.
            at = Timestamp::MIN;
        } else {
            require_event_time(at)?;
            if at <= watermark {
                self.late.count();
            }
        }

        self.keys.change(hash, key, |sides| {
            sides.versions.insert(at, version);
            sides.remove_expired(watermark, expiry);
        })
    }
}

impl<K: Key, A: StateValue, B: StateValue, F: Clone> Clone for AsOfJoin<K, A, B, F> {
    fn clone(&self) -> Self {
        AsOfJoin {
            keys: Scheduled::new(self.keys.setting),
            function: self.function.clone(),
            late: self.late.clone(),
        }
    }
}

impl<K, A, B, F, O> Operator<Keyed<K, Either<A, B>>> for AsOfJoin<K, A, B, F>
where
    K: Key,
    A: StateValue,
    B: StateValue,
    F: FnMut(&A, Option<&B>) -> Option<O> + 'static,
    O: 'static,
{
    type Out = O;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.late.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<O>>(
        &mut self,
        at: Timestamp,
        input: Keyed<K, Either<A, B>>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = input;
        let record = match value {
            Either::First(record) => record,
            Either::Second(version) => return self.add_version(at, hash, &key, version),
        };

        let validity = self.keys.setting.validity;
        if validity.time == TimeKind::Event {
            require_event_time(at)?;
            if at > self.keys.watermark {
                return self.keys.change(hash, &key, |sides| sides.waiting.push(at, record));
            }
            if self.late.has_output() {
                self.late.emit(at, record);
                return Ok(());
            }
            self.late.count();
        }

        let version =
            self.keys.get(hash, &key)?.and_then(|sides| sides.versions.valid_at(at, validity));
        (self.function)(&record, version).map_or(Ok(()), |result| out.collect(at, result))
    }

    fn watermark<C: Collector<O>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<O>>(&mut self, out: &mut C) -> Result<Progress> {
        let Scheduled { setting: expiry, watermark, .. } = self.keys;

        self.keys.visit_due(out, |_, sides, budget, out| {
            let join =
                |at, record| (self.function)(&record, sides.versions.valid_at(at, expiry.validity));
            sides.waiting.release(watermark, budget, out, join)?;
            sides.remove_expired(watermark, expiry);
            Ok(())
        })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state("sides", state)
    }

    fn state_parameters(&self) -> StateParameters {
        let Validity { time, max_age } = self.keys.setting.validity;
        let max_age = max_age.map_or("unlimited".to_owned(), |age| Millis(age).to_string());
        StateParameters::of_kind("as-of join")
            .fixed("time", time.name())
            .fixed("maximum age", max_age)
    }
}
