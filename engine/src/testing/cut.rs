//! Tests operators with restarts. A script runs once without a restart, and again with checkpoints in between. After
//! each checkpoint, a new attempt continues with another parallelism. It is one of the same program, or of a program in
//! which keys have other hashes. The outcome must be the same.

use super::other_hashes::OtherHashes;
use super::{Attempt, MemorySpill, OperatorHarness};
use crate::exchange::Keyed;
use crate::graph::JobSettings;
use crate::hash::{key_group, key_hash, owner_of_group};
use crate::operator::Operator;
use crate::side::{SideBuffer, SideOutput};
use crate::time::Timestamp;
use proptest::prelude::*;
use std::fmt::Debug;
use std::hash::Hash;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// An input of the operator.
#[derive(Clone, Debug)]
pub(crate) enum Step<T> {
    /// A record with its time.
    Record(i64, T),
    /// A watermark.
    Watermark(i64),
    /// The clock moves by this number of milliseconds.
    Advance(u64),
}

impl<T> Step<T> {
    /// Converts the record.
    pub fn map<U>(self, change: impl Fn(T) -> U) -> Step<U> {
        match self {
            Step::Record(at, value) => Step::Record(at, change(value)),
            Step::Watermark(at) => Step::Watermark(at),
            Step::Advance(by) => Step::Advance(by),
        }
    }
}

/// The storage of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    InMemory,
    /// In almost no memory; checkpoints copy the spilled entries.
    Copied,
    /// In almost no memory; checkpoints take the spilled entries as files.
    Files,
    /// In memory for the first half of the script, then the same as `Files`.
    Moves,
}

/// Positions in a script at which it is restarted, each with the next parallelism.
pub(crate) type Cuts = [(prop::sample::Index, u32)];

/// A record of the tests: a key, and its position in the script. So a result shows the records that made it.
pub(crate) type Numbered = (u8, u32);

/// The outcome of a script. The order of records does not count.
#[derive(Debug, PartialEq)]
pub(crate) struct Outcome<V, S> {
    pub emitted: Vec<(Timestamp, V)>,
    pub late_records: Vec<(Timestamp, S)>,
    pub late: u64,
}

/// Generates records around a time that watermarks advance, and a clock that moves at times.
pub(crate) fn script() -> impl Strategy<Value = Vec<Step<Numbered>>> {
    let step = (0u8..20, 0i64..30, -25i64..25, 0u8..9);
    prop::collection::vec(step, 0..150).prop_map(|raw| {
        let mut time = 0;
        raw.into_iter()
            .zip(0u32..)
            .map(|((kind, forward, off, key), position)| match kind {
                0..3 => {
                    time += forward;
                    Step::Watermark(time)
                }
                3..6 => Step::Advance(forward as u64),
                _ => Step::Record(time + off, (key, position)),
            })
            .collect()
    })
}

/// Generates the positions of restarts, each with the next parallelism.
pub(crate) fn cuts() -> impl Strategy<Value = Vec<(prop::sample::Index, u32)>> {
    prop::collection::vec((any::<prop::sample::Index>(), 1u32..4), 1..3)
}

/// The operator under test, with the functions that drive it.
pub(crate) struct Case<'a, T, K, Op, S> {
    /// Creates the operator, which emits late records to `tag`.
    pub make: &'a dyn Fn() -> Op,
    /// Reads the key.
    pub key: fn(&T) -> K,
    /// The side output of late records.
    pub tag: &'a SideOutput<S>,
}

type Driven<T, K, Op, S> = (OperatorHarness<T, Keyed<K, T>, Op>, SideBuffer<S>);

impl<T, K, Op, S> Case<'_, T, K, Op, S>
where
    T: Clone + Debug + 'static,
    K: Hash + 'static,
    Op: Operator<Keyed<K, T>>,
    Op::Out: Ord,
    S: Ord + Clone + 'static,
{
    fn begin(
        &self,
        attempt: Attempt,
        index: u32,
        parallelism: u32,
        now: i64,
        kept: Kept,
    ) -> Driven<T, K, Op, S> {
        let mut attempt = attempt.subtask(index, parallelism).at(now);
        if kept != Kept::InMemory {
            let spill = MemorySpill::new(100).sharing_files(kept != Kept::Copied);
            attempt = attempt.spilling(Rc::new(spill));
        }
        if kept == Kept::Moves {
            attempt = attempt.spill_on_request();
        }

        let side = attempt.side(self.tag);
        let harness = attempt.keyed((self.make)(), self.key).expect("begins");
        (harness, side)
    }

    /// Runs a script with restarts at these positions (in order), and returns the outcome.
    pub fn run(
        &self,
        script: &[Step<T>],
        cuts: &[(usize, u32)],
        kept: Kept,
    ) -> Outcome<Op::Out, S> {
        let mut outcome = Outcome { emitted: Vec::new(), late_records: Vec::new(), late: 0 };
        let mut now = 0;
        let mut cuts = cuts.iter().peekable();
        let hashes = OtherHashes;
        let mut all = vec![self.begin(Attempt::new(), 0, 1, now, kept)];

        for (position, step) in script.iter().enumerate() {
            while let Some((at, parallelism)) = cuts.next_if(|(at, _)| *at <= position) {
                // At even positions, another program continues.
                let other = (at % 2 == 0).then_some(&hashes);
                all = self.cut(all, *parallelism, other, now, kept, &mut outcome);
            }

            if let Step::Advance(by) = step {
                now += *by as i64;
            }
            self.step(&mut all, step);

            if position >= script.len() / 2 {
                all.iter().for_each(|(harness, _)| harness.request_spill());
            }
            if kept != Kept::InMemory {
                for (harness, _) in &mut all {
                    harness.turn().expect("has its turn");
                }
            }
        }

        for (harness, _) in &mut all {
            harness.end().expect("ends");
        }

        self.gather(&mut all, &mut outcome);
        outcome.emitted.sort_unstable();
        outcome.late_records.sort_unstable();
        outcome
    }

    fn step(&self, all: &mut [Driven<T, K, Op, S>], step: &Step<T>) {
        let groups = JobSettings::default().max_parallelism;
        let parallelism = all.len() as u32;
        if let Step::Record(at, value) = step {
            let group = key_group(key_hash(&(self.key)(value)), groups);
            let owner = owner_of_group(group, groups, parallelism) as usize;
            all[owner].0.push(*at, value.clone()).expect("takes it");
            return;
        }

        for (harness, _) in all {
            match step {
                Step::Watermark(at) => harness.watermark(*at).expect("passes"),
                Step::Advance(by) => harness.advance(Duration::from_millis(*by)).expect("fires"),
                Step::Record(..) => unreachable!("it has one owner"),
            }
        }
    }

    /// Takes snapshots of all subtasks and restores them with another parallelism, and with other hashes if `other` is
    /// set.
    fn cut(
        &self,
        mut all: Vec<Driven<T, K, Op, S>>,
        parallelism: u32,
        other: Option<&OtherHashes>,
        now: i64,
        kept: Kept,
        outcome: &mut Outcome<Op::Out, S>,
    ) -> Vec<Driven<T, K, Op, S>> {
        let mut snapshots = Vec::new();
        for ((harness, _), index) in all.iter_mut().zip(0..) {
            snapshots.push((index, harness.save().expect("saves")));
        }
        self.gather(&mut all, outcome);
        drop(all);

        if let Some(hashes) = other {
            hashes.change();
        }
        (0..parallelism)
            .map(|index| {
                let attempt =
                    Attempt::new().restored(snapshots.clone()).of_same_program(other.is_none());
                let mut begun = self.begin(attempt, index, parallelism, now, kept);
                assert!(begun.0.records().is_empty(), "emitted while loading");
                begun
            })
            .collect()
    }

    fn gather(&self, all: &mut [Driven<T, K, Op, S>], outcome: &mut Outcome<Op::Out, S>) {
        for (harness, side) in all {
            outcome.emitted.extend(harness.records());
            outcome.late_records.extend(side.drain());
            outcome.late += harness.stats().late.load(Relaxed);
        }
    }

    /// Checks that a script has the same outcome with and without restarts, for every storage of state.
    pub fn holds(&self, script: &[Step<T>], cuts: &Cuts) -> Result<(), TestCaseError>
    where
        Outcome<Op::Out, S>: Debug + PartialEq,
    {
        let mut cuts: Vec<_> = cuts
            .iter()
            .map(|(at, parallelism)| (at.index(script.len() + 1), *parallelism))
            .collect();
        cuts.sort_unstable();

        let whole = self.run(script, &[], Kept::InMemory);
        for kept in [Kept::InMemory, Kept::Copied, Kept::Files, Kept::Moves] {
            let cut = self.run(script, &cuts, kept);
            prop_assert_eq!(&cut, &whole, "{:?}", kept);
        }
        Ok(())
    }
}
