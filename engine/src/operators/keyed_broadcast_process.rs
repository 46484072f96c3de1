//! Runs a user's function on the records of a keyed stream and of a broadcast stream, with state
//! and timers.

use super::function_runtime::KeyedRuntime;
use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::{Key, StateVisitor};
use crate::error::Result;
use crate::exchange::{Either, Keyed};
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::process::KeyedBroadcastProcessFunction;
use crate::stage::Collector;
use crate::state::{BroadcastContext, BroadcastStates, KeyedStates};
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Creates the [`KeyedBroadcastProcess`] of each subtask.
#[derive(Clone, Debug)]
pub struct KeyedBroadcastProcessFactory<F>(F);

impl<F> KeyedBroadcastProcessFactory<F> {
    /// Creates the factory with the user's function.
    pub fn new(function: F) -> Self {
        KeyedBroadcastProcessFactory(function)
    }
}

impl<K, A, B, F> OperatorFactory<Either<Keyed<K, A>, B>> for KeyedBroadcastProcessFactory<F>
where
    K: Key,
    A: 'static,
    B: 'static,
    F: KeyedBroadcastProcessFunction<K, A, B>,
{
    type Op = KeyedBroadcastProcess<K, A, B, F>;

    fn operator(self) -> Self::Op {
        KeyedBroadcastProcess::new(self.0)
    }
}

/// Runs a [`KeyedBroadcastProcessFunction`].
pub struct KeyedBroadcastProcess<K, A, B, F: KeyedBroadcastProcessFunction<K, A, B>> {
    function: F,
    runtime: KeyedRuntime<K, F::State>,
    inputs: PhantomData<fn(A, B)>,
}

impl<K, A, B, F: KeyedBroadcastProcessFunction<K, A, B>> KeyedBroadcastProcess<K, A, B, F> {
    /// Creates the operator with the user's function.
    pub fn new(function: F) -> Self {
        KeyedBroadcastProcess { function, runtime: KeyedRuntime::default(), inputs: PhantomData }
    }

    /// Returns the keyed and the broadcast states that the function declared, or `None` before it
    /// is open.
    pub fn states(&self) -> Option<(&KeyedStates<K>, &BroadcastStates)> {
        self.runtime.states()
    }
}

impl<K, A, B, F> Operator<Either<Keyed<K, A>, B>> for KeyedBroadcastProcess<K, A, B, F>
where
    K: Key,
    A: 'static,
    B: 'static,
    F: KeyedBroadcastProcessFunction<K, A, B>,
{
    type Out = F::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let function = &mut self.function;
        self.runtime
            .open(context, |keyed, broadcast, context| function.open(keyed, broadcast, context))
    }

    #[inline(always)]
    fn process<C: Collector<F::Out>>(
        &mut self,
        at: Timestamp,
        value: Either<Keyed<K, A>, B>,
        out: &mut C,
    ) -> Result {
        let (state, timers) = self.runtime.handles()?;
        match value {
            Either::First(record) => {
                let cx = timers.context(record.hash, &record.key, at);
                self.function.process(state, &cx, record.value, out)
            }
            Either::Second(value) => {
                let cx = BroadcastContext(timers.record(at));
                self.function.process_broadcast(state, &cx, value, out)
            }
        }
    }

    fn watermark<C: Collector<F::Out>>(&mut self, at: Timestamp, out: &mut C) -> Result<Progress> {
        if self.runtime.timers.advance(at) { self.resume(out) } else { Ok(Progress::Forward) }
    }

    fn resume<C: Collector<F::Out>>(&mut self, out: &mut C) -> Result<Progress> {
        let function = &mut self.function;
        self.runtime.fire_event(out, |state, cx, at, out| function.on_timer(state, cx, at, out))
    }

    fn turn(&mut self, _now: Timestamp) -> Option<Signal> {
        self.runtime.timers.publish();
        None
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.runtime.next_timer()
    }

    fn timer<C: Collector<F::Out>>(&mut self, now: Timestamp, out: &mut C) -> Result {
        let function = &mut self.function;
        self.runtime
            .fire_processing(now, out, |state, cx, at, out| function.on_timer(state, cx, at, out))
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.runtime.state(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::key_hash;
    use crate::process::{ProcessContext, TimerContext};
    use crate::state::{BroadcastState, ElementsState, ValueState};
    use crate::testing::{Attempt, OperatorHarness};
    use std::time::Duration;

    /// Sums the records of a key, each multiplied by the last broadcast factor. Its timers emit
    /// `(key, sum, records of the subtask)`, one per time domain.
    #[derive(Clone)]
    struct Sum {
        elements: &'static str,
    }

    struct Sums {
        sum: ValueState<u64, u64>,
        factor: BroadcastState<(), u64>,
        seen: ElementsState<u64>,
    }

    impl KeyedBroadcastProcessFunction<u64, u64, u64> for Sum {
        type Out = (u64, u64, usize);
        type State = Sums;

        fn open(
            &mut self,
            keyed: &mut KeyedStates<u64>,
            broadcast: &mut BroadcastStates,
            context: &mut OpenContext<'_>,
        ) -> Result<Sums> {
            Ok(Sums {
                sum: keyed.value("sum")?,
                factor: broadcast.map("factor")?,
                seen: context.operator_states().list(self.elements)?,
            })
        }

        fn process<C: Collector<Self::Out>>(
            &mut self,
            sums: &mut Sums,
            cx: &ProcessContext<'_, u64>,
            value: u64,
            _: &mut C,
        ) -> Result {
            let factor = sums.factor.get(&()).unwrap_or(1);
            sums.sum.update(cx, |sum| *sum += value * factor);
            sums.seen.add(value);
            cx.register_event_timer(Timestamp(50));
            cx.register_processing_timer(Timestamp(50));
            Ok(())
        }

        fn process_broadcast<C: Collector<Self::Out>>(
            &mut self,
            sums: &mut Sums,
            cx: &BroadcastContext<'_>,
            factor: u64,
            _: &mut C,
        ) -> Result {
            sums.factor.insert(cx, (), factor);
            Ok(())
        }

        fn on_timer<C: Collector<Self::Out>>(
            &mut self,
            sums: &mut Sums,
            cx: &TimerContext<'_, u64>,
            at: Timestamp,
            out: &mut C,
        ) -> Result {
            let sum = sums.sum.get(cx).unwrap_or_default();
            out.collect(at, (*cx.key(), sum, sums.seen.len()))
        }
    }

    type Input = Either<u64, u64>;
    type Lifted = Either<Keyed<u64, u64>, u64>;
    type Op = KeyedBroadcastProcess<u64, u64, u64, Sum>;

    fn begin(
        attempt: Attempt,
        elements: &'static str,
    ) -> Result<OperatorHarness<Input, Lifted, Op>> {
        let op = KeyedBroadcastProcess::new(Sum { elements });
        attempt.lifted(op, |input| match input {
            Either::First(value) => {
                Either::First(Keyed { hash: key_hash(&(value % 2)), key: value % 2, value })
            }
            Either::Second(factor) => Either::Second(factor),
        })
    }

    #[test]
    fn all_kinds_of_state_are_restored_together() {
        let mut before = begin(Attempt::new(), "seen").expect("opens");
        for input in [Either::First(1), Either::Second(10), Either::First(2)] {
            before.push(0, input).expect("processes");
        }
        let saved = vec![(0, before.save().expect("saves"))];
        let mut after = begin(Attempt::new().restored(saved), "seen").expect("restores");
        after.push(0, Either::First(3)).expect("processes");
        after.watermark(50).expect("fires");
        assert_eq!(after.values(), [(1, 31, 3), (0, 20, 3)]);
        after.advance(Duration::from_millis(50)).expect("fires");
        assert_eq!(after.values(), [(1, 31, 3), (0, 20, 3)]);
    }

    #[test]
    fn a_name_belongs_to_one_state_of_any_kind() {
        for name in ["sum", "factor"] {
            let error = begin(Attempt::new(), name).err().expect("the name is taken");
            assert!(error.message().contains(&format!("'{name}'")), "{error}");
        }
    }
}
