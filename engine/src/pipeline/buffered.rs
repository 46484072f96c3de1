//! A pipeline stage with a bounded queue. Records leave it in order, as far as its work, its credit and the room
//! downstream allow.

use crate::build::OpenContext;
use crate::channel::{Record, Signal};
use crate::checkpoint::StateVisitor;
use crate::clock::Clock;
use crate::error::Result;
use crate::flow::StageLimits;
use crate::operator::{Operator, Progress};
use crate::operators::{Accounts, StageMember};
use crate::stage::Collector;
use crate::time::Timestamp;
use crate::waker::Waker;
use std::collections::VecDeque;
use std::time::Duration;

/// Shortest delay before a pipeline stage without credit requests it again.
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);

/// The work of a pipeline stage on each record.
pub(super) trait Work<T>: Clone + Send + 'static {
    type Out: 'static;

    /// Returns the limits of the stage. Fails if they are invalid.
    fn limits(&self, name: &str) -> Result<StageLimits>;

    /// Called once in each subtask.
    fn open(&mut self, _context: &mut OpenContext<'_>) -> Result {
        Ok(())
    }

    /// Returns the maximum number of records that it processes in one turn.
    fn most_in_a_turn(&self) -> usize {
        usize::MAX
    }

    /// Returns how many records may leave now, after `emitted` so far. If none may, the delay until the next check.
    fn allowance(&mut self, _now: Timestamp, _emitted: u64) -> (usize, Duration) {
        (usize::MAX, Duration::ZERO)
    }

    /// Processes a record that arrived `waited` ago. Returns `None` if it was given up.
    fn work(&mut self, at: Timestamp, record: T, waited: Duration) -> Result<Option<Self::Out>>;
}

enum Entry<T> {
    Record {
        at: Timestamp,
        record: T,
        /// The processing time at which it arrived.
        since: Timestamp,
    },
    Watermark(Timestamp),
}

/// Queues records and runs the work of a pipeline stage on them.
pub(super) struct Buffered<T, W> {
    work: W,
    limits: Option<StageLimits>,
    member: StageMember,
    clock: Clock,
    waker: Waker,
    queue: VecDeque<Entry<T>>,
    /// The records in the queue.
    held: usize,
    accounts: Accounts,
    /// Time that the last record spent here.
    latency: Duration,
    /// Records that left in this turn.
    in_turn: usize,
    /// The time before which nothing can leave.
    paused_until: Timestamp,
    now: Timestamp,
}

impl<T, W: Clone> Clone for Buffered<T, W> {
    fn clone(&self) -> Self {
        Buffered::new(self.work.clone())
    }
}

impl<T, W> Buffered<T, W> {
    pub(super) fn new(work: W) -> Self {
        Buffered {
            work,
            limits: None,
            member: StageMember::default(),
            clock: Clock::System,
            waker: Waker::none(),
            queue: VecDeque::new(),
            held: 0,
            accounts: Accounts::default(),
            latency: Duration::ZERO,
            in_turn: 0,
            paused_until: Timestamp::MIN,
            now: Timestamp::MIN,
        }
    }

    fn push(&mut self, at: Timestamp, record: T) {
        self.queue.push_back(Entry::Record { at, record, since: self.now });
        self.held += 1;
        self.accounts.taken += 1;
    }
}

impl<T: Record + Clone, W: Work<T>> Buffered<T, W> {
    /// Works on the queued records, as far as possible.
    fn advance<C: Collector<W::Out>>(&mut self, out: &mut C) -> Result {
        self.now = self.clock.monotonic();
        while !self.queue.is_empty() && out.has_room() && self.paused_until <= self.now {
            let turn_budget = self.work.most_in_a_turn().saturating_sub(self.in_turn);
            if turn_budget == 0 {
                self.waker.wake();
                break;
            }

            let (allowed, pause) = self.work.allowance(self.now, self.accounts.left());
            let wanted = allowed.min(turn_budget).min(self.held);
            if wanted == 0 && self.held > 0 {
                self.paused_until = self.now + pause.max(SHORTEST_PAUSE);
                break;
            }

            let granted = self.member.hold_credits(wanted);
            let processed = self.emit(granted, out)?;
            // The work is done, so all credits go back.
            self.member.hold_credits(0);

            let delay = self.member.pause();
            if granted == 0 && self.held > 0 {
                self.paused_until = self.now + delay.max(SHORTEST_PAUSE);
            } else if !delay.is_zero() {
                self.paused_until = self.now + delay;
            }
            self.in_turn += processed;
        }

        self.report();
        Ok(())
    }

    /// Emits at most `most` records, and the watermarks around them. Returns how many records left the queue.
    fn emit<C: Collector<W::Out>>(&mut self, most: usize, out: &mut C) -> Result<usize> {
        let mut processed = 0;
        while let Some(entry) = self.queue.pop_front_if(|entry| match entry {
            Entry::Watermark(_) => true,
            Entry::Record { .. } => processed < most && out.has_room(),
        }) {
            match entry {
                Entry::Watermark(at) => out.signal(Signal::Watermark(at))?,
                Entry::Record { at, record, since } => {
                    processed += 1;
                    self.held -= 1;
                    self.latency = since.until(self.now);
                    match self.work.work(at, record, self.latency)? {
                        Some(result) => {
                            self.accounts.emitted += 1;
                            out.collect(at, result)?;
                        }
                        None => self.accounts.failed += 1,
                    }
                }
            }
        }
        Ok(processed)
    }

    fn report(&mut self) {
        let has_moved = self.accounts.left() != self.member.reported().left();
        if !has_moved && self.held == 0 {
            return;
        }

        let latency = match self.queue.front() {
            Some(Entry::Record { since, .. }) if !has_moved => since.until(self.now),
            _ => self.latency,
        };
        self.member.report(self.accounts, self.held, latency);
    }
}

impl<T: Record + Clone, W: Work<T>> Operator<T> for Buffered<T, W> {
    type Out = W::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let limits = self.work.limits(context.name())?;
        self.work.open(context)?;

        self.member = StageMember::join(context, limits);
        self.limits = Some(limits);
        self.clock = context.clock();
        self.waker = context.waker();
        self.now = self.clock.monotonic();
        Ok(())
    }

    #[inline]
    fn process<C: Collector<W::Out>>(&mut self, at: Timestamp, value: T, _: &mut C) -> Result {
        self.push(at, value);
        Ok(())
    }

    fn watermark<C: Collector<W::Out>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        if self.queue.is_empty() {
            return Ok(Progress::Forward);
        }
        // The end of input follows immediately, so the last watermark can't wait in the queue.
        if at == Timestamp::MAX {
            return Ok(Progress::Suspended);
        }

        match self.queue.back_mut() {
            Some(Entry::Watermark(last)) => *last = at,
            _ => self.queue.push_back(Entry::Watermark(at)),
        }
        Ok(Progress::Swallow)
    }

    fn resume<C: Collector<W::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        self.advance(out)?;
        Ok(Progress::of_output(self.queue.is_empty()))
    }

    fn turn(&mut self, now: Timestamp) -> Option<Signal> {
        self.in_turn = 0;
        self.now = now;
        None
    }

    fn room(&self) -> bool {
        // Input stops early, as a batch may bring more records than there is room for.
        self.limits.is_none_or(|limits| {
            let most = f64::from(limits.buffer) * limits.trigger;
            (self.held as f64) < most.max(1.0)
        })
    }

    fn awaits(&self) -> bool {
        !self.queue.is_empty()
    }

    fn uses_monotonic_time(&self) -> bool {
        true
    }

    fn next_timer(&self) -> Option<Timestamp> {
        let is_over = self.in_turn >= self.work.most_in_a_turn();
        (!self.queue.is_empty() && !is_over).then_some(self.paused_until)
    }

    fn timer<C: Collector<W::Out>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.advance(out)
    }

    fn finish<C: Collector<W::Out>>(&mut self, _: &mut C) -> Result {
        self.accounts.check(self.held)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.accounts.check(self.held)?;

        let mut records: Vec<(Timestamp, T)> = self
            .queue
            .iter()
            .filter_map(|entry| match entry {
                Entry::Record { at, record, .. } => Some((*at, record.clone())),
                // After a restore, the operator sees its last watermark again.
                Entry::Watermark(_) => None,
            })
            .collect();
        state.list("queue", &mut records)?;

        if state.loads() {
            for (at, record) in records {
                self.push(at, record);
            }
        }
        Ok(())
    }
}
