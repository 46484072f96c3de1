//! The rows of one key on their way through its frame.
//!
//! The first waiting row is the *current* one. Its frame may reach ahead into the other waiting rows, or end before it. Each
//! step moves one row, so that the work on a large key can pause anywhere.

use super::frame::{Bound, Frame};
use super::function::{FrameFunction, Stamped, Target};
use crate::aggregator::GROUPS;
use crate::checkpoint::{Key, StateValue, StateVisitor};
use crate::error::Result;
use crate::operators::Entry;
use crate::state::paged::{
    LIMITS, ListOrder, PagedList, Pages, Place, QUEUE_LIMITS, Queue, QueuePages,
};
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::VecDeque;

/// The ways to the heads in an entry.
const WAITING: &[u32] = &[];
const INSIDE: &[u32] = &[2];
const DELAYED: &[u32] = &[3];

/// Expiry times are rounded up to this fraction of the lifetime, so that a busy key has only a few timers.
const EXPIRIES_PER_LIFETIME: i64 = 4;

/// The count of retracted rows that marks a converted accumulator, from which no row can leave.
const CONVERTED: u64 = u64::MAX;

/// The entry of a key.
#[derive(Serialize, Deserialize)]
pub(super) struct Partition<R, A> {
    /// The rows that are not emitted yet, in their order.
    waiting: VecDeque<Stamped<R>>,
    acc: Option<A>,
    /// The rows of the frame, if they ever leave it.
    inside: Queue<Stamped<R>>,
    /// The emitted rows that have yet to enter the frame.
    delayed: Queue<Stamped<R>>,
    /// The number of waiting rows that have entered it.
    ahead: u64,
    /// The number of rows that have left the accumulator since it was empty, or [`CONVERTED`].
    retracted: u64,
    /// The number of rows at the front of `inside` that a new accumulator still lacks.
    uncounted: u64,
    /// The time of the latest current row.
    newest: Timestamp,
    expires: Option<Timestamp>,
}

impl<R, A> Default for Partition<R, A> {
    fn default() -> Self {
        Partition {
            waiting: VecDeque::new(),
            acc: None,
            inside: Queue::default(),
            delayed: Queue::default(),
            ahead: 0,
            retracted: 0,
            uncounted: 0,
            newest: Timestamp::MIN,
            expires: None,
        }
    }
}

impl<R: StateValue, A: StateValue> Entry for Partition<R, A> {
    type Setting = ();

    fn due(&self, (): ()) -> Option<Timestamp> {
        self.waiting.front().map(|(time, _)| *time).or(self.expires)
    }

    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.acc.is_none()
    }
}

impl<R: StateValue, A> Partition<R, A> {
    /// Returns the distance in rows from the current one to the next that enters the frame.
    fn next_distance(&self) -> i64 {
        self.ahead as i64 - self.delayed.len() as i64
    }

    /// Converts an entry that an earlier version has saved.
    pub fn upgrade<New>(self, convert: fn(A) -> New) -> Partition<R, New> {
        let Partition { waiting, acc, inside, delayed, ahead, uncounted, newest, expires, .. } =
            self;
        let (acc, retracted) = (acc.map(convert), CONVERTED);
        Partition { waiting, acc, inside, delayed, ahead, retracted, uncounted, newest, expires }
    }
}

/// The rows that stay in a frame when its oldest one leaves.
pub struct Remaining<'a, K, R> {
    key: &'a K,
    rows: &'a mut Queue<Stamped<R>>,
    pages: &'a mut QueuePages<K, Stamped<R>>,
}

impl<K: Key, R: StateValue> Remaining<'_, K, R> {
    /// Returns the first result of `find`, from the oldest row on.
    #[inline]
    pub fn find_map<V>(&mut self, find: impl Fn(&R) -> Option<V>) -> Result<Option<V>> {
        self.rows.find_map(self.pages.tree(self.key, INSIDE), |(_, row)| find(row))
    }
}

pub(super) type PartitionOf<K, F> =
    Partition<<F as FrameFunction<K>>::Row, <F as FrameFunction<K>>::Acc>;
type WaitingRows<'a, K, Row, O> = PagedList<'a, K, Stamped<Row>, TimeFirst<O>, ()>;
type WaitingPages<K, Rank, Row> = Pages<K, Place<Stamped<Rank>>, Stamped<Row>>;

/// Moves the frames of all keys, and has their pages.
pub(super) struct Slider<K, F: FrameFunction<K>> {
    pub frame: Frame,
    pub function: F,
    waiting: WaitingPages<K, F::Rank, F::Row>,
    queues: QueuePages<K, Stamped<F::Row>>,
    tails: F::Tails,
}

impl<K: Key, F: FrameFunction<K>> Slider<K, F> {
    pub fn new(frame: Frame, function: F) -> Self {
        Slider {
            frame,
            waiting: Pages::at(WAITING, GROUPS, LIMITS),
            queues: Pages::at(INSIDE, GROUPS, QUEUE_LIMITS),
            tails: function.tails(),
            function,
        }
    }

    #[inline]
    fn waiting<'a>(
        &'a mut self,
        key: &'a K,
        entry: &'a mut PartitionOf<K, F>,
    ) -> Result<WaitingRows<'a, K, F::Row, impl ListOrder<F::Row>>> {
        let order = TimeFirst(self.function.order());
        PagedList::new(&mut entry.waiting, self.waiting.tree(key, WAITING), order, ())
    }

    #[inline]
    pub fn add(
        &mut self,
        key: &K,
        entry: &mut PartitionOf<K, F>,
        time: Timestamp,
        record: F::In,
    ) -> Result {
        // The machine's clock may go back.
        let row = (time.max(entry.newest), self.function.store(record));
        self.waiting(key, entry)?.insert(row, Ordering::Greater).map(drop)
    }

    /// Takes the next step for an entry that is due. Returns the current row once its frame is complete.
    #[inline]
    pub fn step(
        &mut self,
        key: &K,
        entry: &mut PartitionOf<K, F>,
    ) -> Result<Option<Stamped<F::Out>>> {
        let Some(&(time, _)) = entry.waiting.front() else {
            return self.expire(key, entry).map(|()| None);
        };
        if time > entry.newest {
            // The timer may come later, and results must not depend on that.
            if self.end_of_life(entry).is_some_and(|end| end < time) {
                self.forget(key, entry)?;
            }
            entry.newest = time;
        }
        // An earlier recount must finish first, because it has rotated the queue.
        if entry.retracted == CONVERTED
            && entry.uncounted == 0
            && self.frame.start != Bound::Unbounded
        {
            self.start_recount(key, entry)?;
        }

        let has_moved =
            self.recount(key, entry)? || self.leave(key, entry)? || self.enter(key, entry)?;
        if has_moved { Ok(None) } else { self.emit(key, entry).map(Some) }
    }

    /// Compares a row with a bound of the current row's frame; `None` if that is open. The two are `distance` rows apart.
    #[inline]
    fn locate(
        &self,
        row: &Stamped<F::Row>,
        distance: i64,
        bound: Bound,
        entry: &PartitionOf<K, F>,
    ) -> Option<Ordering> {
        match bound {
            Bound::Unbounded => None,
            Bound::Rows(limit) => Some(distance.cmp(&limit)),
            Bound::Range(limit) => Some(self.function.locate(row, entry.waiting.front()?, limit)),
        }
    }

    /// Takes the oldest row out of the frame, if it is before its start.
    #[inline]
    fn leave(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result<bool> {
        let distance = entry.next_distance() - entry.inside.len() as i64;
        let oldest = entry.inside.front();
        if oldest.and_then(|row| self.locate(row, distance, self.frame.start, entry))
            != Some(Ordering::Less)
        {
            return Ok(false);
        }

        let Some((_, row)) = entry.inside.pop(self.queues.tree(key, INSIDE))? else {
            return Ok(false);
        };
        let acc = entry.acc.get_or_insert_with(|| self.function.create());
        let remaining = Remaining { key, rows: &mut entry.inside, pages: &mut self.queues };
        let was_known =
            self.function.retract(Target { key, acc, tails: &mut self.tails }, &row, remaining)?;
        entry.retracted += 1;

        // Starting again once in each length of the frame costs one further insertion for each row.
        if !was_known || entry.retracted >= entry.inside.len() && self.function.may_have_traces(acc)
        {
            self.start_recount(key, entry)?;
        }
        Ok(true)
    }

    /// Empties the accumulator, so that the next steps add the rows of the frame again.
    fn start_recount(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result {
        entry.acc = Some(self.function.create());
        entry.retracted = 0;
        entry.uncounted = entry.inside.len();
        self.function.clear(key, &mut self.tails)
    }

    /// Adds a row of the frame to a new accumulator. After all of them, the queue has its old order again.
    #[inline]
    fn recount(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result<bool> {
        if entry.uncounted == 0 {
            return Ok(false);
        }

        entry.uncounted -= 1;
        let row = entry.inside.pop(self.queues.tree(key, INSIDE))?;
        row.map_or(Ok(()), |row| self.insert(key, entry, row))?;
        Ok(true)
    }

    /// Adds the next row to the frame, unless it is after its end.
    #[inline]
    fn enter(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result<bool> {
        let index = entry.ahead as usize;
        let mut in_tail = None;
        if index >= entry.waiting.len() {
            in_tail = self.waiting(key, entry)?.get(index)?.cloned();
        }

        let Some(next) = entry.delayed.front().or(entry.waiting.get(index)).or(in_tail.as_ref())
        else {
            return Ok(false);
        };
        if self.locate(next, entry.next_distance(), self.frame.end, entry)
            == Some(Ordering::Greater)
        {
            return Ok(false);
        }

        let arguments = (next.0, self.function.arguments(&next.1));
        if entry.delayed.pop(self.queues.tree(key, DELAYED))?.is_none() {
            entry.ahead += 1;
        }
        self.insert(key, entry, arguments)?;
        Ok(true)
    }

    #[inline]
    fn insert(&mut self, key: &K, entry: &mut PartitionOf<K, F>, row: Stamped<F::Row>) -> Result {
        let acc = entry.acc.get_or_insert_with(|| self.function.create());
        self.function.insert(Target { key, acc, tails: &mut self.tails }, &row.1)?;

        if self.frame.start != Bound::Unbounded {
            entry.inside.push(self.queues.tree(key, INSIDE), row)?;
        }
        Ok(())
    }

    #[inline]
    fn emit(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result<Stamped<F::Out>> {
        let (time, row) = self.waiting(key, entry)?.remove(0)?;
        match entry.ahead.checked_sub(1) {
            Some(ahead) => entry.ahead = ahead,
            None => entry
                .delayed
                .push(self.queues.tree(key, DELAYED), (time, self.function.arguments(&row)))?,
        }

        if entry.waiting.is_empty() {
            // The key may stay for ever, and must not keep the memory of its busiest moment.
            entry.waiting.shrink_to(LIMITS.head);
            entry.expires = self.expiry(entry);
        }

        let acc = entry.acc.get_or_insert_with(|| self.function.create());
        Ok((time, self.function.result(Target { key, acc, tails: &mut self.tails }, row)?))
    }

    /// Returns the latest time of a row that continues the frame.
    fn end_of_life(&self, entry: &PartitionOf<K, F>) -> Option<Timestamp> {
        Some(Timestamp(entry.newest.0.saturating_add(self.frame.lifetime?)))
    }

    fn expiry(&self, entry: &PartitionOf<K, F>) -> Option<Timestamp> {
        let Timestamp(end) = self.end_of_life(entry)?;
        let step = (self.frame.lifetime? / EXPIRIES_PER_LIFETIME).max(1);
        Some(Timestamp(end.saturating_add(step - 1 - end.rem_euclid(step))))
    }

    /// Forgets a key, unless the job has resumed with a longer lifetime.
    fn expire(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result {
        let reached = entry.expires.take();
        entry.expires = self.expiry(entry);
        if entry.expires.is_some() && entry.expires <= reached {
            self.forget(key, entry)
        } else {
            Ok(())
        }
    }

    fn forget(&mut self, key: &K, entry: &mut PartitionOf<K, F>) -> Result {
        if entry.acc.is_some() {
            self.queues.clear(key, &[])?;
            self.function.clear(key, &mut self.tails)?;
        }
        *entry = Partition { waiting: std::mem::take(&mut entry.waiting), ..Partition::default() };
        Ok(())
    }

    pub fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.waiting.state::<PartitionOf<K, F>>(true, state)?;
        self.queues.state::<PartitionOf<K, F>>(true, state)?;
        self.function.state::<PartitionOf<K, F>>(&mut self.tails, state)
    }
}

/// Sorts rows by their times, and then by another order.
struct TimeFirst<O>(O);

impl<R, O: ListOrder<R>> ListOrder<Stamped<R>> for TimeFirst<O> {
    type Rank = Stamped<O::Rank>;

    fn rank(&self, (time, row): &Stamped<R>) -> Self::Rank {
        (*time, self.0.rank(row))
    }

    fn compare_ranks(&self, one: &Self::Rank, other: &Self::Rank) -> Ordering {
        one.0.cmp(&other.0).then_with(|| self.0.compare_ranks(&one.1, &other.1))
    }

    fn compare(&self, one: &Stamped<R>, other: &Stamped<R>) -> Ordering {
        one.0.cmp(&other.0).then_with(|| self.0.compare(&one.1, &other.1))
    }
}
