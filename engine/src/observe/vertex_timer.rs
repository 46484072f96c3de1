//! Divides the time of an actor among the vertices that share it.
//!
//! A record passes from one vertex to the next in a few nanoseconds, and reading the clock takes longer than that. So only
//! some steps are timed, and each stands for all steps since the previous one.

use super::probes::Probes;
use crate::clock::precise_nanos;
use crate::hash::random;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The nanoseconds of work that pay for one reading of the clock, which takes some 40. So timing costs 0.1 %.
const WORK_PER_READING_NS: i64 = 40_000;

/// The timer of one actor. Clones share it. By default, it never runs.
#[derive(Clone, Debug, Default)]
pub struct VertexTimer(Rc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    runs: Cell<bool>,
    /// `true` if the next step is timed. Exchanges must know that at the end of this one.
    is_planned: Cell<bool>,
    account: RefCell<Account>,
}

#[derive(Debug, Default)]
struct Account {
    /// Each vertex of the actor, with its nanoseconds in this step. The first one begins the chain.
    vertices: Vec<(u32, u64)>,
    /// The index of the vertex that runs.
    current: usize,
    since: u64,
    /// The nanoseconds that a reading takes itself.
    overhead: u64,
    /// The steps since the last timed one.
    steps: u64,
    balance_ns: i64,
}

impl Account {
    /// Charges the time so far to the current vertex, and returns its index.
    fn switch_to(&mut self, index: usize) -> usize {
        let now = precise_nanos();
        self.vertices[self.current].1 += now.saturating_sub(self.since + self.overhead);
        self.since = now;
        self.balance_ns -= WORK_PER_READING_NS;
        std::mem::replace(&mut self.current, index)
    }
}

/// Charges time to a vertex until it is dropped.
pub struct InVertex {
    timer: VertexTimer,
    outer: usize,
}

impl Drop for InVertex {
    #[cold]
    fn drop(&mut self) {
        self.timer.0.account.borrow_mut().switch_to(self.outer);
    }
}

impl VertexTimer {
    /// Creates the timer of an actor with these vertices.
    pub fn new(vertices: impl IntoIterator<Item = u32>) -> Self {
        let timer = VertexTimer::default();
        timer.0.account.borrow_mut().vertices = vertices.into_iter().map(|id| (id, 0)).collect();
        timer
    }

    /// Starts a step, and decides whether the next one is timed.
    pub fn begin_step(&self) {
        let Shared { runs, is_planned, account } = &*self.0;
        let mut account = account.borrow_mut();

        // Chance keeps it from timing only one of several kinds of steps that take turns.
        let is_affordable = account.vertices.len() > 1 && account.balance_ns >= 0;
        runs.set(is_planned.replace(is_affordable && random().is_multiple_of(2)));

        if runs.get() {
            let [first, second, third] = [(); 3].map(|()| precise_nanos());
            account.overhead = (second - first).min(third - second);
            account.since = third;
            account.balance_ns -= 3 * WORK_PER_READING_NS;
        }
    }

    /// Ends a step that `took` this long, and publishes its times. Returns the time that readings of the clock have added.
    pub fn end_step(&self, took: Duration, probes: &Probes) -> Duration {
        let mut account = self.0.account.borrow_mut();
        account.steps += 1;
        // Saving up for long would allow a burst of slow steps.
        account.balance_ns = account.balance_ns.min(0) + took.as_nanos() as i64;
        if !self.0.runs.take() {
            return Duration::ZERO;
        }

        account.switch_to(0);
        let steps = std::mem::take(&mut account.steps);
        let mut work = 0;
        for (vertex, nanos) in &mut account.vertices {
            probes.add_own_time(*vertex, nanos.saturating_mul(steps));
            work += std::mem::take(nanos);
        }
        took.saturating_sub(Duration::from_nanos(work))
    }

    /// Returns `true` during a timed step.
    pub(crate) fn runs(&self) -> bool {
        self.0.runs.get()
    }

    /// Returns `true` if the next step is timed.
    pub(crate) fn is_planned(&self) -> bool {
        self.0.is_planned.get()
    }

    /// Charges time to a vertex until the result is dropped.
    #[inline]
    pub(super) fn enter(&self, vertex: u32) -> Option<InVertex> {
        if self.runs() { self.switch_to(vertex) } else { None }
    }

    #[cold]
    fn switch_to(&self, vertex: u32) -> Option<InVertex> {
        let mut account = self.0.account.borrow_mut();
        let index = account.vertices.iter().position(|(id, _)| *id == vertex)?;
        Some(InVertex { timer: self.clone(), outer: account.switch_to(index) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 10,000 steps of a millisecond are timed, if each passes this many records to a second vertex.
    fn timed_steps(vertices: u32, records: u32) -> usize {
        let timer = VertexTimer::new(0..vertices);
        let is_timed = |_: &u32| {
            timer.begin_step();
            let runs = timer.runs();
            (0..records).for_each(|_| drop(timer.enter(1)));
            timer.end_step(Duration::from_millis(1), &Probes::default());
            runs
        };
        (0..10_000).filter(is_timed).count()
    }

    #[test]
    fn cheap_records_are_timed_rarely() {
        assert!(timed_steps(2, 1) > 3000);
        assert!((50..130).contains(&timed_steps(2, 1000)));
        assert_eq!(timed_steps(1, 1), 0, "a single vertex has all the time");
    }
}
