//! The frame of all steps with keyed state: entries, their timers, late rows, the time to live and back pressure.

use super::{Arrived, Context, ENTRIES, Logic, Timed, Timing};
use crate::operators::initial_content::BEGUN;
use crate::operators::outliving::{SweepPause, after_joins};
use crate::operators::rejects::Rejects;
use crate::row::{RowChange, Value};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use tidegate::job::SubtaskStats;
use tidegate::operator::{Clock, Keyed, Operator, Progress, Signal, StateParameters, StateVisitor};
use tidegate::prelude::*;
use tidegate_engine::checkpoint::marks::Mark;
use tidegate_engine::hash::{KeyShare, key_hash};
use tidegate_engine::memory::prefetch_start;
use tidegate_engine::operators::Scheduled;
use tidegate_engine::side::gather;
use tidegate_engine::stage::EmitBudget;
use tidegate_engine::state::Unseen;

/// The interval at which entries are removed whose time to live is over.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

/// The number of entries from which a table outgrows the processor's cache. Then a step gathers some rows, and has the
/// processor load their entries side by side.
const MANY_ENTRIES: usize = if cfg!(test) { 2 } else { 1 << 12 };
const MAX_GATHERED_ROWS: usize = if cfg!(test) { 2 } else { 32 };

/// The operator that runs a [`Logic`].
pub struct Stateful<L: Logic> {
    pub logic: L,
    parameters: StateParameters,
    entries: Scheduled<Value, Timed<L::Content>>,
    overflow: Box<L::Overflow>,
    /// The hash and the key of the unfinished row.
    unfinished: Option<(u64, Value)>,
    unseen: Unseen<Value>,
    pub context: Context,
    /// Rows whose entries will be loaded side by side; see [`MANY_ENTRIES`].
    gathered: Vec<Arrived<L>>,
    /// Rows that wait until earlier results have left. One row of a join can have millions.
    waiting: VecDeque<Arrived<L>>,
    budget: EmitBudget,
    /// The newest watermark. It applies once no row waits.
    watermark: Timestamp,
    /// This subtask would have the group of an aggregate without keys, and the input has not ended yet.
    owes_result: bool,
    clock: Clock,
    now: Option<Timestamp>,
    next_sweep: Timestamp,
    sweep_pause: Option<SweepPause>,
    stats: Arc<SubtaskStats>,
}

impl<L: Logic> Stateful<L> {
    pub fn new(logic: L, timing: Timing, parameters: StateParameters) -> Self {
        let never = Timestamp::MIN;
        Stateful {
            logic,
            parameters,
            entries: Scheduled::new(()),
            overflow: Box::default(),
            unfinished: None,
            unseen: Unseen::default(),
            context: Context {
                timing,
                awaits_table: false,
                time: never,
                reached: never,
                stamp: never,
                results: VecDeque::new(),
                is_unfinished: false,
                rejects: Rejects::default(),
            },
            gathered: Vec::new(),
            waiting: VecDeque::new(),
            budget: EmitBudget::default(),
            watermark: never,
            owes_result: false,
            clock: Clock::System,
            now: None,
            next_sweep: never,
            sweep_pause: None,
            stats: Arc::default(),
        }
    }

    /// Makes its entries [outlive](crate::operators::outliving) the rows of so many joins before it.
    pub fn outliving(mut self, joins: u32) -> Self {
        if joins > 0
            && let Timing::AtOnce { time_to_live: Some(millis) } = &mut self.context.timing
        {
            *millis = after_joins(*millis, joins);
            self.sweep_pause = Some(SweepPause::default());
        }
        self
    }

    #[inline(always)]
    fn add(&mut self, at: Timestamp, Keyed { hash, key, value }: Keyed<Value, L::Input>) -> Result {
        let context = &mut self.context;
        context.stamp = at;
        context.time = match context.timing {
            Timing::AtOnce { time_to_live } => *self.now.get_or_insert_with(|| {
                let now = self.clock.now();
                self.logic.note_time(now, time_to_live);
                now
            }),
            Timing::PerWindow | Timing::InEventTime { .. } => at,
            Timing::AtEnd => Timestamp::MAX,
        };

        if !context.emits_at_once()
            && context.time <= context.reached
            && !self.logic.expects_old_rows()
        {
            self.stats.late.fetch_add(1, Relaxed);
            if context.timing == Timing::PerWindow {
                return Ok(());
            }
        }
        self.unseen.see(hash, &key)?;
        self.entries.change(hash, &key, |entry| {
            self.logic.add(&key, entry, &mut self.overflow, value, context)
        })??;
        self.unfinished = context.is_unfinished.then_some((hash, key));
        Ok(())
    }

    #[inline(always)]
    fn take(
        &mut self,
        at: Timestamp,
        row: Keyed<Value, L::Input>,
        out: &mut impl Collector<RowChange>,
    ) -> Result {
        if self.is_behind() {
            self.waiting.push_back((at, row));
            return Ok(());
        }
        self.add(at, row)?;
        self.context.drain(&mut self.budget, out)?;
        if self.unfinished.is_some() { self.catch_up(out) } else { Ok(()) }
    }

    fn proceed(&mut self, hash: u64, key: Value) -> Result {
        let context = &mut self.context;
        self.entries.change(hash, &key, |entry| {
            self.logic.proceed(&key, entry, &mut self.overflow, context)
        })??;
        self.unfinished = context.is_unfinished.then_some((hash, key));
        Ok(())
    }

    /// Emits results and takes the waiting rows, as far as there is room.
    fn catch_up(&mut self, out: &mut impl Collector<RowChange>) -> Result {
        self.context.drain(&mut self.budget, out)?;
        while self.context.results.is_empty() {
            if let Some((hash, key)) = self.unfinished.take() {
                self.proceed(hash, key)?;
            } else if let Some((at, row)) = self.waiting.pop_front() {
                self.add(at, row)?;
            } else {
                break;
            }
            self.context.drain(&mut self.budget, out)?;
        }
        Ok(())
    }

    fn fire_until(
        &mut self,
        time: Timestamp,
        out: &mut impl Collector<RowChange>,
    ) -> Result<Progress> {
        self.entries.watermark = time;
        self.context.reached = time;

        self.entries.visit_due(out, |key, entry, budget, out| {
            // Later rows may have postponed the entry since its timer was set.
            if let Some(due) = entry.due.filter(|due| *due <= time) {
                self.context.stamp = if due == Timestamp::MAX { Timestamp::MIN } else { due };
                self.logic.fire(key, entry, &mut self.overflow, &mut self.context)?;
            }
            self.context.drain(budget, out)
        })
    }

    /// Emits the rows that have waited for a table, once the watermark says that it has been read.
    fn end_waiting(&mut self, out: &mut impl Collector<RowChange>) -> Result<Progress> {
        if !self.context.awaits_table || self.watermark < BEGUN {
            return Ok(Progress::Forward);
        }

        self.context.time = self.clock.now();
        if self.fire_until(BEGUN, out)? == Progress::Suspended || self.is_behind() {
            return Ok(Progress::Suspended);
        }
        self.context.awaits_table = false;
        Ok(Progress::Forward)
    }

    fn note_time(&mut self, now: Timestamp) {
        let Timing::AtOnce { time_to_live } = self.context.timing else { return };
        self.logic.note_time(now, time_to_live);
        if let (Some(pause), Some(millis)) = (&mut self.sweep_pause, time_to_live) {
            pause.advance(now, millis);
        }
    }

    fn delete_stale(&mut self, now: Timestamp) -> Result {
        for key in self.unseen.take_stale(now)? {
            self.entries.change(key_hash(&key), &key, |entry| {
                self.logic.delete(entry, &mut self.context)
            })?;
        }
        Ok(())
    }

    fn prefetch_entries(&self, rows: &[Arrived<L>]) {
        let mut entries = [None; MAX_GATHERED_ROWS];
        for (entry, (_, row)) in entries.iter_mut().zip(rows) {
            *entry = self.entries.guess(row.hash).inspect(|entry| prefetch_start(*entry));
        }
        for (key, entry) in entries.into_iter().flatten() {
            key.prefetch();
            entry.content.iter().for_each(L::prefetch);
        }
    }

    #[inline]
    fn is_large(&self) -> bool {
        self.entries.count_in_memory() >= MANY_ENTRIES || L::has_many_pages(&self.overflow)
    }

    fn is_behind(&self) -> bool {
        !self.context.results.is_empty() || self.unfinished.is_some() || !self.waiting.is_empty()
    }
}

impl<L: Logic> Drop for Stateful<L> {
    /// A query that has ended need not wait until its rows are freed one by one. Usually the process exits first.
    fn drop(&mut self) {
        if self.watermark == Timestamp::MAX && self.entries.count_in_memory() > 0 {
            let entries = std::mem::replace(&mut self.entries, Scheduled::new(()));
            let state = (entries, std::mem::take(&mut self.overflow));
            // Without a thread, the state is freed here.
            _ = thread::Builder::new().name("tidegate-free".to_owned()).spawn(|| drop(state));
        }
    }
}

impl<L: Logic> Clone for Stateful<L> {
    fn clone(&self) -> Self {
        let mut fresh =
            Stateful::new(self.logic.clone(), self.context.timing, self.parameters.clone());
        fresh.context.rejects = self.context.rejects.clone();
        fresh.context.awaits_table = self.context.awaits_table;
        fresh.sweep_pause = self.sweep_pause;
        fresh
    }
}

impl<L: Logic> Operator<Keyed<Value, L::Input>> for Stateful<L> {
    type Out = RowChange;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let share = KeyShare {
            me: context.subtask(),
            parallelism: context.parallelism(),
            max_parallelism: context.max_parallelism(),
        };
        self.owes_result = share.owns(key_hash(Value::NULL));
        self.clock = context.clock();
        self.stats = context.stats();
        self.unseen.is_needed = context.gets_marks();
        self.context.rejects.open(context);
        Ok(())
    }

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        row: Keyed<Value, L::Input>,
        out: &mut C,
    ) -> Result {
        if self.gathered.is_empty() && !self.is_large() {
            return self.take(at, row, out);
        }

        gather(&mut self.gathered, at, row);
        if self.gathered.len() < MAX_GATHERED_ROWS { Ok(()) } else { self.emit_gathered(out) }
    }

    fn emit_gathered<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        let mut gathered = std::mem::take(&mut self.gathered);
        if self.entries.count_in_memory() >= MANY_ENTRIES {
            self.prefetch_entries(&gathered);
        }
        if L::has_many_pages(&self.overflow) {
            self.logic.prefetch_pages(&mut self.overflow, &gathered, self.context.timing);
        }

        gathered.drain(..).try_for_each(|(at, row)| self.take(at, row, out))?;
        self.gathered = gathered;
        Ok(())
    }

    fn watermark<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result<Progress> {
        self.catch_up(out)?;
        if self.is_behind() {
            return Ok(Progress::Suspended);
        }

        if self.watermark == Timestamp::MAX
            && std::mem::take(&mut self.owes_result)
            && let Some(row) = self.logic.result_of_nothing()
            && self.entries.get(key_hash(Value::NULL), Value::NULL)?.is_none()
        {
            out.collect(Timestamp::MIN, RowChange::insert(row))?;
        }
        if self.context.emits_at_once() {
            return self.end_waiting(out);
        }

        let progress = self.fire_until(self.watermark, out)?;
        Ok(if self.is_behind() { Progress::Suspended } else { progress })
    }

    fn turn(&mut self, _: Timestamp) -> Option<Signal> {
        self.now = None;
        None
    }

    fn room(&self) -> bool {
        !self.is_behind()
    }

    fn emitting(&self) -> bool {
        self.is_behind()
    }

    fn mark(&mut self, mark: &Mark) -> Result {
        self.entries.mark(mark, &mut self.unseen)
    }

    fn next_timer(&self) -> Option<Timestamp> {
        if self.is_behind() {
            return Some(Timestamp::MIN);
        }

        let sweeps = self.context.timing.expires() && !self.context.awaits_table;
        self.unseen.next_timer().or(sweeps.then_some(self.next_sweep))
    }

    fn timer<C: Collector<RowChange>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        if self.is_behind() {
            return self.catch_up(out);
        }
        if self.unseen.next_timer().is_some() {
            return self.delete_stale(now);
        }

        self.note_time(now);
        let is_paused = self.sweep_pause.is_some_and(|pause| pause.lasts(now));
        let is_done = is_paused || self.fire_until(now, out)? == Progress::Forward;
        self.next_sweep = now + if is_done { SWEEP_INTERVAL } else { Duration::from_millis(1) };
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.owes_result &= state.restored_watermark() != Some(Timestamp::MAX);
        if !state.loads() {
            self.note_time(self.clock.now());
        }

        SweepPause::state(&mut self.sweep_pause, state)?;
        self.logic.state(state)?;
        self.entries.state(ENTRIES, state)?;
        self.logic.overflow_state(&mut self.overflow, state)?;
        self.unseen.state(state)
    }

    fn state_parameters(&self) -> StateParameters {
        self.parameters.clone()
    }
}
