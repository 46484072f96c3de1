//! Joins that store both sides, and count the partners of each row.

mod kinds;
mod matching;
mod moves;
mod rows;
mod side;

pub(crate) use kinds::{Events, JoinFunction, Tables};
pub use matching::{Matching, Pairs, Versions};
pub(crate) use moves::OrderMoves;
pub(crate) use rows::JoinRules;
pub use side::Side;

use super::scheduled::{Scheduled, require_event_time};
use crate::build::OpenContext;
use crate::checkpoint::{Key, Millis, StateParameters, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::side::SideOutput;
use crate::stage::{Collector, EmitBudget};
use crate::time::Timestamp;
use crate::window::LateRecords;
use kinds::JoinKind;
use rows::{Joiner, STATE, SidesOf};
use std::collections::VecDeque;

/// Creates the [`Join`] of each subtask, with its output for late records.
pub(crate) struct JoinFactory<T, J>(pub JoinRules<J>, pub Option<SideOutput<T>>);

impl<T, J: Clone> Clone for JoinFactory<T, J> {
    fn clone(&self) -> Self {
        JoinFactory(self.0.clone(), self.1.clone())
    }
}

impl<K: Key, T: 'static, J: JoinKind<K, In = T>> OperatorFactory<Keyed<K, T>>
    for JoinFactory<T, J>
{
    type Op = Join<K, J>;

    fn operator(self) -> Self::Op {
        Join {
            keys: Scheduled::new(self.0.interval),
            joiner: Box::new(Joiner::new(self.0)),
            pending: VecDeque::new(),
            budget: EmitBudget::default(),
            late: LateRecords::new(self.1),
        }
    }

    fn operator_parameters(&self) -> StateParameters {
        parameters_of(&self.0)
    }
}

fn parameters_of<J>(rules: &JoinRules<J>) -> StateParameters {
    let outer = match rules.is_outer {
        [false, false] => "inner",
        [true, true] => "full outer",
        _ => "left outer",
    };
    match rules.interval {
        None => StateParameters::of_kind(&format!("{outer} join of tables")),
        Some(interval) => StateParameters::of_kind(&format!("{outer} interval join"))
            .fixed("lower bound", Millis(interval.lower))
            .fixed("upper bound", Millis(interval.upper)),
    }
}

/// A record with its time. Its value is gone once it has begun to meet its partners.
type Pending<K, T> = (Timestamp, Keyed<K, Option<T>>);

pub(crate) struct Join<K, J: JoinKind<K>> {
    keys: Scheduled<K, SidesOf<K, J>>,
    joiner: Box<Joiner<K, J>>,
    /// The records whose results wait for room. One record can have millions.
    pending: VecDeque<Pending<K, J::In>>,
    budget: EmitBudget,
    late: LateRecords<J::In>,
}

impl<K: Key, J: JoinKind<K>> Join<K, J> {
    /// Emits the results of the pending records, as far as there is room.
    fn catch_up(&mut self, out: &mut impl Collector<J::Out>) -> Result {
        while let Some((at, Keyed { hash, key, value })) = self.pending.front_mut()
            && self.budget.renew(out)
        {
            let is_finished = self.keys.change(*hash, key, |sides| {
                if let Some(record) = value.take() {
                    self.joiner.begin(key, sides, *at, record)?;
                }
                self.joiner.advance(key, sides, |time, versions| {
                    self.budget.spend();
                    J::output(versions)
                        .map_or(Ok(()), |result| out.collect(time.unwrap_or(*at), result))
                })
            })??;

            if is_finished {
                self.pending.pop_front();
            }
        }
        Ok(())
    }
}

impl<K: Key, T: 'static, J: JoinKind<K, In = T>> Operator<Keyed<K, T>> for Join<K, J> {
    type Out = J::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.late.open(context);
        Ok(())
    }

    fn process<C: Collector<J::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let Keyed { hash, key, value } = record;
        if self.joiner.rules.interval.is_some() && at <= self.keys.watermark {
            require_event_time(at)?;
            self.late.emit(at, value);
            return Ok(());
        }

        self.pending.push_back((at, Keyed { hash, key, value: Some(value) }));
        self.catch_up(out)
    }

    fn watermark<C: Collector<J::Out>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<J::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        // The watermark must not remove the partners of pending records.
        self.catch_up(out)?;
        if self.emitting() {
            return Ok(Progress::Suspended);
        }

        let Scheduled { watermark, setting: interval, .. } = self.keys;
        self.keys.visit_due(out, |key, sides, budget, out| {
            while let Some((end, side)) =
                sides.first_end(interval).filter(|(end, _)| *end <= watermark)
                && budget.allows(out)
            {
                let alone = self.joiner.end_oldest(key, sides, side)?;
                J::output((None, alone)).map_or(Ok(()), |result| out.collect(end, result))?;
            }
            Ok(())
        })
    }

    fn room(&self) -> bool {
        self.pending.is_empty()
    }

    fn emitting(&self) -> bool {
        !self.pending.is_empty()
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.emitting().then_some(Timestamp::MIN)
    }

    fn timer<C: Collector<J::Out>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.catch_up(out)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state(STATE, state)?;
        self.joiner.state(state)
    }

    fn state_parameters(&self) -> StateParameters {
        parameters_of(&self.joiner.rules)
    }
}

#[cfg(test)]
mod tests;
