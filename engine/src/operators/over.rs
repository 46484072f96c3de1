//! Gives each record the aggregate of a frame of the records around it, like SQL's `OVER`.

mod frame;
mod function;
mod partition;

pub use frame::{Bound, Frame, FrameClock};
pub(crate) use function::with_aggregate;
pub use function::{ACCUMULATOR, FrameFunction, Stamped, Target};
pub use partition::Remaining;

use super::scheduled::{Entry, Scheduled, require_event_time};
use crate::aggregator::GROUPS;
use crate::build::OpenContext;
use crate::checkpoint::{Key, StateParameters, StateVisitor};
use crate::clock::Clock;
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::side::SideOutput;
use crate::stage::Collector;
use crate::time::Timestamp;
use crate::window::LateRecords;
use partition::{Partition, PartitionOf, Slider};
use std::time::Duration;

/// The name of the state with the entry of each key.
pub const STATE: &str = GROUPS;

/// The interval at which keys are removed that have expired in processing time.
const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
const TICK: Duration = Duration::from_millis(1);

/// Creates the [`Over`] of each subtask.
pub(crate) struct OverFactory<T, F> {
    pub frame: Frame,
    pub function: F,
    pub late_output: Option<SideOutput<T>>,
}

impl<T, F: Clone> Clone for OverFactory<T, F> {
    fn clone(&self) -> Self {
        OverFactory {
            function: self.function.clone(),
            late_output: self.late_output.clone(),
            ..*self
        }
    }
}

impl<K: Key, T: 'static, F: FrameFunction<K, In = T>> OperatorFactory<Keyed<K, T>>
    for OverFactory<T, F>
{
    type Op = Over<K, F>;

    fn operator(self) -> Self::Op {
        Over {
            keys: Scheduled::new(()),
            slider: Box::new(Slider::new(self.frame, self.function)),
            late: LateRecords::new(self.late_output),
            clock: Clock::System,
            next_sweep: Timestamp::MIN,
        }
    }

    fn operator_parameters(&self) -> StateParameters {
        self.frame.state_parameters().and(self.function.state_parameters())
    }
}

pub(crate) struct Over<K, F: FrameFunction<K>> {
    keys: Scheduled<K, PartitionOf<K, F>>,
    slider: Box<Slider<K, F>>,
    late: LateRecords<F::In>,
    clock: Clock,
    next_sweep: Timestamp,
}

impl<K: Key, F: FrameFunction<K>> Over<K, F> {
    fn is_by_clock(&self) -> bool {
        self.slider.frame.clock == FrameClock::Processing
    }

    fn result_now(&mut self, Keyed { hash, key, value }: Keyed<K, F::In>) -> Result<F::Out> {
        self.keys.change(hash, &key, |entry| {
            self.slider.add(&key, entry, self.clock.now(), value)?;
            loop {
                if let Some((_, result)) = self.slider.step(&key, entry)? {
                    return Ok(result);
                }
            }
        })?
    }
}

impl<K: Key, T: 'static, F: FrameFunction<K, In = T>> Operator<Keyed<K, T>> for Over<K, F> {
    type Out = F::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.clock = context.clock();
        self.late.open(context);
        Ok(())
    }

    #[inline]
    fn process<C: Collector<F::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let time = match self.slider.frame.clock {
            FrameClock::Processing => return out.collect(at, self.result_now(record)?),
            FrameClock::Event => at,
            FrameClock::End => Timestamp::MAX,
        };
        require_event_time(time)?;

        let Keyed { hash, key, value } = record;
        if time <= self.keys.watermark {
            self.late.emit(at, value);
            return Ok(());
        }
        self.keys.change(hash, &key, |entry| self.slider.add(&key, entry, time, value))?
    }

    fn watermark<C: Collector<F::Out>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        if self.is_by_clock() {
            return Ok(Progress::Forward);
        }
        self.keys.watermark = at;
        self.resume(out)
    }

    fn resume<C: Collector<F::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        let reached = self.keys.watermark;
        let has_times = self.slider.frame.clock != FrameClock::End;

        self.keys.visit_due(out, |key, entry, budget, out| {
            // Steps without a result count too, so that a large frame doesn't prolong the turn.
            while !budget.is_spent() && entry.due(()).is_some_and(|due| due <= reached) {
                budget.spend();
                if let Some((time, result)) = self.slider.step(key, entry)? {
                    out.collect(if has_times { time } else { Timestamp::MIN }, result)?;
                }
            }
            Ok(())
        })
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.is_by_clock().then_some(self.next_sweep)
    }

    fn timer<C: Collector<F::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        // Another record may come in this very millisecond.
        self.keys.watermark = now - TICK;
        let is_done = self.resume(out)? == Progress::Forward;
        self.next_sweep = now + if is_done { SWEEP_INTERVAL } else { TICK };
        Ok(())
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.keys.state_or_earlier(STATE, |old: Partition<_, _>| old.upgrade(F::upgrade), state)?;
        self.slider.state(state)
    }

    fn state_parameters(&self) -> StateParameters {
        self.slider.frame.state_parameters().and(self.slider.function.state_parameters())
    }
}

#[cfg(test)]
mod tests;
