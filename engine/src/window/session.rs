//! Session windows: periods of activity of a key that end after a gap without records.
//!
//! A record opens a window from its timestamp to its timestamp plus the gap. Windows of a key that
//! overlap or touch merge. So a record can extend a session, open one, or join several.
//!
//! A record exactly at `end` still joins the session, so it is emitted when the watermark reaches
//! `end`. Its result has the time `end - 1`. That watermark is held back meanwhile, or the result
//! would be late downstream.

use super::assigner::WindowAssigner;
use super::deadlines::{Deadline, DeadlineQueue};
use super::session_list::{Inserted, KeySessions, LiveSession, SessionAction};
use super::session_spec::{FixedGap, Session, SessionGap};
use super::{LateRecords, TimeKind, TimeWindow, Windowed};
use crate::aggregator::Aggregator;
use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::{
    CheckpointedState, Key, Named, StateParameters, StateVisitor, stored_name,
};
use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::exchange::Keyed;
use crate::hash::key_hash;
use crate::operator::{Operator, Progress};
use crate::side::SideOutput;
use crate::stage::{Collector, EmitBudget};
use crate::state::{BackedTable, Position};
use crate::time::{Timestamp, millis};
use std::collections::binary_heap::PeekMut;
use std::marker::PhantomData;
use std::time::Duration;

/// Computes an aggregate for each key and session.
pub struct SessionWindows<K, T, A: Aggregator<T>, G = FixedGap> {
    aggregator: A,
    spec: Session<G>,
    lateness: i64,
    late: LateRecords<T>,
    clock: Clock,
    /// Processing time of this turn; read for its first record.
    now: Option<Timestamp>,
    sessions: BackedTable<K, KeySessions<A::Acc>>,
    due: DeadlineQueue<K>,
    /// Number of sessions; limits the size of the deadline queue.
    live: usize,
    /// Sessions that end at or before this time have fired. Stays `MIN` for processing time, where
    /// timers fire them.
    fired_until: i64,
    /// Sessions that end at or before this time are dropped: their allowed lateness is over.
    gone: i64,
    records: PhantomData<fn(T)>,
}

impl<K, T, A: Aggregator<T>, G: Clone> Clone for SessionWindows<K, T, A, G> {
    fn clone(&self) -> Self {
        SessionWindows {
            lateness: self.lateness,
            late: self.late.clone(),
            ..SessionWindows::new(self.spec.clone(), self.aggregator.clone())
        }
    }
}

impl<K, T, A: Aggregator<T>, G> SessionWindows<K, T, A, G> {
    /// Creates the operator that aggregates each session of `spec`.
    pub fn new(spec: Session<G>, aggregator: A) -> Self {
        SessionWindows {
            aggregator,
            spec,
            lateness: 0,
            late: LateRecords::new(None),
            clock: Clock::System,
            now: None,
            sessions: BackedTable::default(),
            due: DeadlineQueue::default(),
            live: 0,
            fired_until: i64::MIN,
            gone: i64::MIN,
            records: PhantomData,
        }
    }

    /// Keeps sessions for `lateness` after their end. Each late record emits its session again.
    pub fn allowed_lateness(mut self, lateness: Duration) -> Self {
        self.lateness = millis(lateness);
        self
    }

    /// Sends records that are too late to the side output `tag`.
    pub fn late_output(mut self, tag: Option<SideOutput<T>>) -> Self {
        self.late = LateRecords::new(tag);
        self
    }
}

#[cold]
fn invalid_window(window: TimeWindow) -> Error {
    if window.start == Timestamp::MIN {
        return super::no_event_time();
    }
    super::assigner::short_gap()
}

impl<K, T, A, G> SessionWindows<K, T, A, G>
where
    K: Key,
    A: Aggregator<T>,
    G: SessionGap<T>,
{
    /// Adds a record that opens a session, joins several, or belongs to an older one.
    #[inline(never)]
    fn insert<C: Collector<Windowed<K, A::Out>>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        window: TimeWindow,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = record;
        let gone = self.gone;
        let aggregator = &self.aggregator;

        // `KeySessions::insert` consumes the list, so it leaves the table meanwhile.
        let known = self.sessions.remove(hash, &key)?;
        let is_over = window.max_timestamp().0 <= gone;
        if is_over && known.as_ref().is_none_or(|known| known.stands_alone(window, gone)) {
            if let Some(known) = known {
                self.sessions.set(hash, key, known)?;
            }
            self.late.emit(at, value);
            return Ok(());
        }

        let (known, inserted) = match known {
            None => {
                let only = LiveSession::new(window, aggregator.create());
                (KeySessions::new(only), Inserted { at: Position::FIRST, swallowed: None })
            }
            Some(known) => {
                let merge = |into: &mut A::Acc, other| aggregator.absorb(into, other);
                known.insert(window, gone, || aggregator.create(), merge)
            }
        };

        // A session that grows keeps its deadline. `advance` moves it once it is due.
        if let Some(swallowed) = inserted.swallowed {
            self.live = self.live.saturating_sub(swallowed);
        } else {
            self.live += 1;
            self.due.push(window.end.0 - 1, hash, key.clone())?;
        }

        let emitted = {
            let known = self.sessions.insert_new(hash, key.clone(), known)?;
            let session = known.at(inserted.at);
            aggregator.add(&mut session.acc, value);
            apply_action(session, self.fired_until, aggregator, hash, key, &mut self.due)?
        };
        self.bound_due()?;

        match emitted {
            Some(result) => out.collect(result.window.max_timestamp(), result),
            None => Ok(()),
        }
    }

    /// Rebuilds the deadline queue before the entries of merged sessions outnumber the others.
    fn bound_due(&mut self) -> Result {
        if self.due.len() > 2 * self.live + 64 {
            self.rebuild_due()?;
        }
        Ok(())
    }

    fn rebuild_due(&mut self) -> Result {
        if self.due.spills() {
            let due = &mut self.due;
            return self.sessions.each(|key, sessions| {
                let hash = key_hash(key);
                for session in sessions.iter() {
                    due.push(session.due, hash, key.clone())?;
                }
                due.enforce_memory_limit()
            });
        }

        let mut entries = Vec::new();
        self.sessions.each(|key, sessions| {
            let hash = key_hash(key);
            entries.extend(sessions.iter().map(|session| Deadline {
                at: session.due,
                hash,
                key: key.clone(),
            }));
            Ok(())
        })?;
        self.due.rebuild(entries.into_iter());
        Ok(())
    }

    /// Emits the sessions that ended by `now` and drops those whose lateness is over. Returns
    /// `false` if it stopped because there is no room.
    fn advance<C: Collector<Windowed<K, A::Out>>>(
        &mut self,
        now: i64,
        out: &mut C,
    ) -> Result<bool> {
        if self.due.spills() {
            return self.advance_spilled(now, out);
        }

        let mut budget = EmitBudget::default();
        while let Some(mut entry) = self.due.first_until(now) {
            let found = self.sessions.get_mut(entry.hash, &entry.key)?.and_then(|sessions| {
                sessions.find_due(entry.at, self.lateness).map(|position| (sessions, position))
            });
            let Some((sessions, position)) = found else {
                // A session that has merged or got another deadline left this entry behind.
                PeekMut::pop(entry);
                continue;
            };

            let session = sessions.at(position);
            let (next, fires) = session.comes_due(entry.at, self.lateness);
            let result = fires.then(|| {
                let value = self.aggregator.result(&session.acc);
                session.windowed(entry.key.clone(), value)
            });

            if next > entry.at {
                // The drop moves the entry to its new place in the heap.
                entry.at = next;
                drop(entry);
            } else {
                let entry = PeekMut::pop(entry);
                self.live -= 1;
                if !sessions.remove(position) {
                    self.sessions.remove(entry.hash, &entry.key)?;
                }
            }

            if let Some(result) = result {
                out.collect(result.window.max_timestamp(), result)?;
                budget.spend();
                if !budget.renew(out) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Does the same as [`Self::advance`] if the queue is in the backing store. An entry stands for
    /// all sessions of the key with this deadline.
    #[cold]
    fn advance_spilled<C>(&mut self, now: i64, out: &mut C) -> Result<bool>
    where
        C: Collector<Windowed<K, A::Out>>,
    {
        let mut budget = EmitBudget::default();
        while let Some(Deadline { at, hash, key }) = self.due.pop_spilled(now)? {
            while let Some(sessions) = self.sessions.get_mut(hash, &key)?
                && let Some(position) = sessions.find_due(at, self.lateness)
            {
                let session = sessions.at(position);
                let (next, fires) = session.comes_due(at, self.lateness);
                let result = fires.then(|| {
                    let value = self.aggregator.result(&session.acc);
                    session.windowed(key.clone(), value)
                });

                if next > at {
                    self.due.push(next, hash, key.clone())?;
                } else {
                    // `live` only matters in memory. After a restore into the store, it starts at 0.
                    self.live = self.live.saturating_sub(1);
                    if !sessions.remove(position) {
                        self.sessions.remove(hash, &key)?;
                    }
                }

                if let Some(result) = result {
                    out.collect(result.window.max_timestamp(), result)?;
                }
            }

            budget.spend();
            if budget.is_spent() {
                // Many sessions may end at once, and each of them was loaded into memory.
                self.sessions.enforce_memory_limit()?;
                self.due.enforce_memory_limit()?;
                if !budget.renew(out) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

/// Returns the result if the session must be emitted immediately. Otherwise adds a deadline if it needs
/// one.
#[inline(never)]
fn apply_action<K: Key, T, A: Aggregator<T>>(
    session: &mut LiveSession<A::Acc>,
    fired_until: i64,
    aggregator: &A,
    hash: u64,
    key: K,
    due: &mut DeadlineQueue<K>,
) -> Result<Option<Windowed<K, A::Out>>> {
    Ok(match session.next_action(fired_until) {
        SessionAction::Waits => None,
        SessionAction::Emit => Some(session.windowed(key, aggregator.result(&session.acc))),
        SessionAction::Enter(at) => {
            due.push(at, hash, key)?;
            None
        }
    })
}

impl<K, T, A, G> Operator<Keyed<K, T>> for SessionWindows<K, T, A, G>
where
    K: Key,
    T: 'static,
    A: Aggregator<T>,
    G: SessionGap<T>,
{
    type Out = Windowed<K, A::Out>;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.clock = context.clock();
        self.late.open(context);
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let gap = self.spec.gap.gap(&record.value);
        let start = match self.spec.time {
            TimeKind::Event => at,
            TimeKind::Processing => *self.now.get_or_insert_with(|| self.clock.now()),
        };
        let window = TimeWindow { start, end: Timestamp(start.0.saturating_add(gap)) };
        if gap <= 0 || start == Timestamp::MIN {
            return Err(invalid_window(window));
        }

        let known = self.sessions.get_mut(record.hash, &record.key)?;
        let Some(session) = known.and_then(|known| known.only_last(window, self.gone)) else {
            return self.insert(at, record, window, out);
        };
        session.extend(window);
        self.aggregator.add(&mut session.acc, record.value);

        // The deadline may be too early now, which `advance` corrects.
        if !session.fired && session.end > self.fired_until {
            return Ok(());
        }
        let Keyed { hash, key, .. } = record;
        match apply_action(session, self.fired_until, &self.aggregator, hash, key, &mut self.due)? {
            Some(result) => out.collect(result.window.max_timestamp(), result),
            None => Ok(()),
        }
    }

    fn watermark<C: Collector<Self::Out>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        if self.spec.time == TimeKind::Event || at == Timestamp::MAX {
            self.fired_until = at.0;
            // After the last watermark no late record arrives, so the allowed lateness is over.
            self.gone = if at == Timestamp::MAX {
                i64::MAX
            } else {
                self.fired_until.saturating_sub(self.lateness)
            };
            return self.resume(out);
        }

        Ok(Progress::Forward)
    }

    fn output_watermark(&self, at: Timestamp) -> Timestamp {
        let may_follow = self.due.next().is_some_and(|due| due <= at.0);
        if may_follow && self.spec.time == TimeKind::Event {
            at - Duration::from_millis(1)
        } else {
            at
        }
    }

    fn resume<C: Collector<Self::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        let now = self.fired_until.saturating_sub(1);
        self.advance(now, out).map(Progress::of_output)
    }

    fn turn(&mut self, _now: Timestamp) -> Option<Signal> {
        self.now = None;
        None
    }

    fn next_timer(&self) -> Option<Timestamp> {
        match self.spec.time {
            TimeKind::Event => None,
            // The last millisecond of a session must be over, because records may still arrive in
            // it.
            TimeKind::Processing => self.due.next().map(|at| Timestamp(at.saturating_add(1))),
        }
    }

    fn timer<C: Collector<Self::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        self.advance(now.0 - 1, out).map(|_| ())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.aggregator.shared_state(state)?;

        let types = (stored_name::<K>(), stored_name::<A::Acc>());
        state.keyed("sessions", &mut Named(&mut self.sessions, types))?;

        if self.due.state(state, "due")? {
            self.rebuild_due()?;
            // A queue that was rebuilt in memory has one entry for each session.
            self.live = self.due.len();
        }
        Ok(())
    }

    fn state_parameters(&self) -> StateParameters {
        self.spec
            .state_parameters()
            .allowed_lateness(self.lateness)
            .and(self.aggregator.state_parameters())
    }
}

#[cfg(test)]
mod tests;
