//! Joins each record with the version of a table's row that was valid at its time.
//!
//! A record waits until the watermark reaches it, since an earlier version may still arrive. Of the versions before the
//! watermark, only the last one is kept.

use super::scheduled::{Entry, Scheduled, require_event_time};
use super::waiting::{Waiting, WaitingPages};
use crate::build::OpenContext;
use crate::checkpoint::{Key, Millis, StateParameters, StateValue, StateVisitor};
use crate::error::Result;
use crate::exchange::{Either, Keyed};
use crate::operator::{Operator, Progress};
use crate::stage::Collector;
use crate::state::paged::{ByTime, LIMITS, Pages, Timeline, TimelinePages, TimelineTail};
use crate::time::Timestamp;
use crate::window::{LateRecords, TimeKind};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::VecDeque;

const STATE: &str = "sides";

/// The ways to the two heads in an entry.
const WAITING: &[u32] = &[];
const VERSIONS: &[u32] = &[1];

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

impl<B: StateValue> Versions<B> {
    fn with_tail<'a, K: Key>(
        &'a mut self,
        key: &'a K,
        tails: &'a mut TimelinePages<K, B>,
    ) -> Result<Timeline<'a, K, B>> {
        Timeline::new(&mut self.0, tails.tree(key, VERSIONS), ByTime, ())
    }

    fn insert<K: Key>(
        &mut self,
        key: &K,
        tails: &mut TimelinePages<K, B>,
        at: Timestamp,
        version: B,
    ) -> Result {
        let mut all = self.with_tail(key, tails)?;
        let index = all.partition_point(|since| *since < at)?;
        if all.get(index)?.is_some_and(|(since, _)| *since == at) {
            all.item_mut(index)?.1 = version;
        } else {
            all.insert((at, version), Ordering::Greater)?;
        }
        Ok(())
    }

    #[inline]
    fn valid_at<'a, K: Key>(
        &'a self,
        tail: &'a mut TimelineTail<'_, K, B>,
        at: Timestamp,
        validity: Validity,
    ) -> Result<Option<&'a B>> {
        let Some((since, version)) = tail.last_until(&self.0, at)? else { return Ok(None) };
        Ok(validity.end(*since).is_none_or(|end| at <= end).then_some(version))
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

impl<A: StateValue, B: StateValue> Sides<A, B> {
    fn remove_expired<K: Key>(
        &mut self,
        key: &K,
        tails: &mut TimelinePages<K, B>,
        watermark: Timestamp,
        expiry: Expiry<B>,
    ) -> Result {
        // Records that wait for room still need their versions.
        if self.waiting.earliest().is_some_and(|at| at <= watermark) {
            return Ok(());
        }
        while self.versions.expires(expiry).is_some_and(|at| at <= watermark) {
            self.versions.with_tail(key, tails)?.remove(0)?;
        }
        Ok(())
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
    waiting: Box<WaitingPages<K, A>>,
    versions: Box<TimelinePages<K, B>>,
    function: F,
    late: LateRecords<A>,
}

impl<K: Key, A: StateValue, B: StateValue, F> AsOfJoin<K, A, B, F> {
    pub(crate) fn new(validity: Validity, function: F, late: LateRecords<A>) -> Self {
        AsOfJoin {
            keys: Scheduled::new(Expiry { validity, is_deletion: |_| false }),
            waiting: Box::new(Pages::at(WAITING, STATE, LIMITS)),
            versions: Box::new(Pages::at(VERSIONS, STATE, LIMITS)),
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
            sides.versions.insert(key, &mut self.versions, at, version)?;
            sides.remove_expired(key, &mut self.versions, watermark, expiry)
        })?
    }
}

impl<K: Key, A: StateValue, B: StateValue, F: Clone> Clone for AsOfJoin<K, A, B, F> {
    fn clone(&self) -> Self {
        let Expiry { validity, is_deletion } = self.keys.setting;
        AsOfJoin::new(validity, self.function.clone(), self.late.clone())
            .with_deletions(is_deletion)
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
                let tail = self.waiting.tree(&key, WAITING);
                return self
                    .keys
                    .change(hash, &key, |sides| sides.waiting.push(tail, at, record))?;
            }
            if self.late.has_output() {
                self.late.emit(at, record);
                return Ok(());
            }
            self.late.count();
        }

        let mut tail = self.versions.tree(&key, VERSIONS);
        let version = match self.keys.get(hash, &key)? {
            Some(sides) => sides.versions.valid_at(&mut tail, at, validity)?,
            None => None,
        };
        (self.function)(&record, version).map_or(Ok(()), |result| out.collect(at, result))
    }

    fn watermark<C: Collector<O>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<O>>(&mut self, out: &mut C) -> Result<Progress> {
        let Scheduled { setting: expiry, watermark, .. } = self.keys;

        self.keys.visit_due(out, |key, sides, budget, out| {
            let mut tail = self.versions.tree(key, VERSIONS);
            let join = |at, record| {
                let version = sides.versions.valid_at(&mut tail, at, expiry.validity)?;
                Ok((self.function)(&record, version))
            };
            sides.waiting.release(self.waiting.tree(key, WAITING), watermark, budget, out, join)?;
            sides.remove_expired(key, &mut self.versions, watermark, expiry)
        })
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        let has_tails = self.keys.setting.validity.time == TimeKind::Event;
        self.keys.state(STATE, state)?;
        self.waiting.state::<Sides<A, B>>(has_tails, state)?;
        self.versions.state::<Sides<A, B>>(has_tails, state)
    }

    fn state_parameters(&self) -> StateParameters {
        let Validity { time, max_age } = self.keys.setting.validity;
        let max_age = max_age.map_or("unlimited".to_owned(), |age| Millis(age).to_string());
        StateParameters::of_kind("as-of join")
            .fixed("time", time.name())
            .fixed("maximum age", max_age)
    }
}
