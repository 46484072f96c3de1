//! The timers of an operator of keyed records, and the context in which they fire.
//!
//! Event timers fire when the watermark arrives, before it is forwarded. A long series of them is suspended if there is no room
//! downstream. Processing timers fire in a turn, with at most one round per millisecond. So a timer that sets itself
//! for the current time can't keep the subtask from its input.
//!
//! At the end of the input, event time reaches its end and all event timers are due. A timer that always sets the next
//! one would fire forever; see [`ChainLimit`].

use super::chain_limit::ChainLimit;
use super::context::{ProcessContext, TimeDomain, TimerContext};
use crate::build::OpenContext;
use crate::checkpoint::{Key, StateVisitor};
use crate::clock::Clock;
use crate::error::Result;
use crate::observe::SubtaskStats;
use crate::operator::Progress;
use crate::stage::Collector;
use crate::state::{RecordContext, Timer, TimerQueue};
use crate::time::Timestamp;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The names of the timers' states. User code is unlikely to have a `$` in its names.
const EVENT_TIMERS: &str = "$event timers";
const PROCESSING_TIMERS: &str = "$processing timers";

/// Timers that fire between two checks for room downstream.
const TIMERS_PER_ROOM_CHECK: usize = 64;

/// Timers that fire at one watermark before other work gets its turn.
const MAX_TIMERS_PER_TURN: usize = 4096;

/// The event and processing timers of one operator, and its current time.
pub(crate) struct TimerService<K> {
    event: RefCell<TimerQueue<K>>,
    processing: RefCell<TimerQueue<K>>,
    watermark: Timestamp,
    /// Fails timers that set each other forever.
    pub(crate) chains: ChainLimit,
    /// The processing time of the last complete round.
    fired: Timestamp,
    clock: Clock,
    stats: Arc<SubtaskStats>,
    published: u64,
    /// The watermark of a restored checkpoint, until it arrives again.
    replayed: Option<Timestamp>,
}

impl<K> Default for TimerService<K> {
    /// Creates a service without timers. Its clock stands still until the service is opened.
    fn default() -> Self {
        TimerService {
            event: RefCell::default(),
            processing: RefCell::default(),
            watermark: Timestamp::MIN,
            chains: ChainLimit::default(),
            fired: Timestamp::MIN,
            clock: Clock::manual(Timestamp::MIN),
            stats: Arc::default(),
            published: 0,
            replayed: None,
        }
    }
}

impl<K: Key> TimerService<K> {
    /// Takes over the subtask's clock and counters.
    pub(crate) fn open(&mut self, context: &OpenContext<'_>) {
        self.clock = context.clock();
        self.stats = context.stats();
    }

    /// Returns the context of a record.
    #[inline(always)]
    pub(crate) fn context<'a>(
        &'a self,
        hash: u64,
        key: &'a K,
        timestamp: Timestamp,
    ) -> ProcessContext<'a, K> {
        ProcessContext {
            hash,
            key,
            timestamp,
            watermark: self.watermark,
            clock: &self.clock,
            event: &self.event,
            processing: &self.processing,
        }
    }

    /// Returns the context of a record without a key.
    pub(crate) fn record(&self, timestamp: Timestamp) -> RecordContext<'_> {
        RecordContext { timestamp, watermark: self.watermark, clock: &self.clock }
    }

    /// Sets the watermark. Returns `true` if event timers must fire.
    pub(crate) fn advance(&mut self, watermark: Timestamp) -> bool {
        self.watermark = watermark;
        self.chains.begin();
        // A restored watermark arrives twice. Timers for the past must wait for the next one, as without a restart.
        self.replayed.take() != Some(watermark)
    }

    /// Saves or loads all timers.
    pub(crate) fn state(&mut self, visitor: &mut StateVisitor<'_>) -> Result {
        visitor.keyed(EVENT_TIMERS, self.event.get_mut())?;
        visitor.keyed(PROCESSING_TIMERS, self.processing.get_mut())?;
        self.replayed = visitor.restored_watermark().filter(|at| *at > Timestamp::MIN);
        Ok(())
    }

    /// Fires the event timers that are due, until there is no room downstream.
    pub(crate) fn fire_event<O, C: Collector<O>>(
        &mut self,
        out: &mut C,
        mut fire: impl FnMut(&TimerContext<'_, K>, Timestamp, &mut C) -> Result,
    ) -> Result<Progress> {
        for count in 0..=MAX_TIMERS_PER_TURN {
            // Each borrow ends before `on_timer` runs, which may set or delete timers.
            let next = self.event.borrow().next();
            if next.is_none_or(|at| at > self.watermark) {
                return Ok(Progress::Forward);
            }
            // A timer that has left the queue must fire, so this check comes first.
            if count % TIMERS_PER_ROOM_CHECK == 0 && !out.has_room() {
                return Ok(Progress::Suspended);
            }

            let Some(timer) = self.event.borrow_mut().pop_due(self.watermark)? else {
                // `next` is only a lower bound if timers have spilled.
                return Ok(Progress::Forward);
            };
            self.fire_one(&timer, TimeDomain::Event, out, &mut fire)?;

            // The count comes after `on_timer`, so that it includes timers set there.
            let set = self.event.borrow().len();
            self.chains.fired(timer.at, self.watermark, set)?;
        }

        Ok(Progress::Suspended)
    }

    /// Fires the processing timers that are due and were set before this round, until there is no room downstream.
    pub(crate) fn fire_processing<O, C: Collector<O>>(
        &mut self,
        now: Timestamp,
        out: &mut C,
        mut fire: impl FnMut(&TimerContext<'_, K>, Timestamp, &mut C) -> Result,
    ) -> Result {
        // The number of spilled timers is an estimate, which may be 0 while some are due. The first one that fires
        // loads the next ones into memory, where they are counted.
        let set = self.processing.borrow().len().max(1);
        for count in 0..set {
            if count % TIMERS_PER_ROOM_CHECK == 0 && !out.has_room() {
                // `fired` stays, so the rest of the round follows as soon as there is room.
                return Ok(());
            }

            let Some(timer) = self.processing.borrow_mut().pop_due(now)? else {
                break;
            };
            self.fire_one(&timer, TimeDomain::Processing, out, &mut fire)?;
        }

        self.fired = now;
        Ok(())
    }

    fn fire_one<C>(
        &self,
        timer: &Timer<K>,
        domain: TimeDomain,
        out: &mut C,
        fire: &mut impl FnMut(&TimerContext<'_, K>, Timestamp, &mut C) -> Result,
    ) -> Result {
        let context = self.context(timer.hash, &timer.key, timer.at);
        fire(&TimerContext { context, domain }, timer.at, out)
    }

    /// Returns the time at which to call [`TimerService::fire_processing`].
    pub(crate) fn next_processing(&self) -> Option<Timestamp> {
        let next_round = self.fired + Duration::from_millis(1);
        self.processing.borrow().next().map(|at| at.max(next_round))
    }

    /// Publishes the number of timers. The operators of one vertex add up.
    pub(crate) fn publish(&mut self) {
        let now = (self.event.borrow().len() + self.processing.borrow().len()) as u64;
        let before = std::mem::replace(&mut self.published, now);
        if now != before {
            // The sum wraps, so a negative difference lowers it.
            self.stats.timers.fetch_add(now.wrapping_sub(before), Relaxed);
        }
    }
}
