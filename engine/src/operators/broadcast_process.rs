//! Runs a user's function on the records of a stream and of a broadcast stream.

use super::function_runtime::{check_names, not_open};
use crate::build::OpenContext;
use crate::checkpoint::StateVisitor;
use crate::clock::Clock;
use crate::error::Result;
use crate::exchange::Either;
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::process::BroadcastProcessFunction;
use crate::stage::Collector;
use crate::state::{BroadcastContext, BroadcastStates, OperatorStates, RecordContext};
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Creates the [`BroadcastProcess`] of each subtask.
#[derive(Clone, Debug)]
pub struct BroadcastProcessFactory<F>(F);

impl<F> BroadcastProcessFactory<F> {
    /// Creates the factory with the user's function.
    pub fn new(function: F) -> Self {
        BroadcastProcessFactory(function)
    }
}

impl<A, B, F> OperatorFactory<Either<A, B>> for BroadcastProcessFactory<F>
where
    A: 'static,
    B: 'static,
    F: BroadcastProcessFunction<A, B>,
{
    type Op = BroadcastProcess<A, B, F>;

    fn operator(self) -> Self::Op {
        BroadcastProcess::new(self.0)
    }
}

/// Runs a [`BroadcastProcessFunction`].
pub struct BroadcastProcess<A, B, F: BroadcastProcessFunction<A, B>> {
    function: F,
    opened: Option<Opened<F::State>>,
    watermark: Timestamp,
    inputs: PhantomData<fn(A, B)>,
}

struct Opened<S> {
    state: S,
    clock: Clock,
    declared: BroadcastStates,
    elements: OperatorStates,
}

impl<A, B, F: BroadcastProcessFunction<A, B>> BroadcastProcess<A, B, F> {
    /// Creates the operator with the user's function.
    pub fn new(function: F) -> Self {
        BroadcastProcess { function, opened: None, watermark: Timestamp::MIN, inputs: PhantomData }
    }

    /// Returns the broadcast states that the function declared, or `None` before it is open.
    pub fn states(&self) -> Option<&BroadcastStates> {
        self.opened.as_ref().map(|opened| &opened.declared)
    }
}

impl<A, B, F> Operator<Either<A, B>> for BroadcastProcess<A, B, F>
where
    A: 'static,
    B: 'static,
    F: BroadcastProcessFunction<A, B>,
{
    type Out = F::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let clock = context.clock();
        let mut declared = BroadcastStates::new(context.name());
        let state = self.function.open(&mut declared, context)?;
        let elements = context.take_operator_states();
        check_names(&[&declared.names(), &elements.names()])?;

        self.opened = Some(Opened { state, clock, declared, elements });
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<F::Out>>(
        &mut self,
        timestamp: Timestamp,
        value: Either<A, B>,
        out: &mut C,
    ) -> Result {
        let Some(Opened { state, clock, .. }) = &mut self.opened else {
            return Err(not_open());
        };

        let cx = RecordContext { timestamp, watermark: self.watermark, clock };
        match value {
            Either::First(value) => self.function.process(state, &cx, value, out),
            Either::Second(value) => {
                self.function.process_broadcast(state, &BroadcastContext(cx), value, out)
            }
        }
    }

    fn watermark<C: Collector<F::Out>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        self.watermark = at;
        Ok(Progress::Forward)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        let Some(opened) = &mut self.opened else {
            return Err(not_open());
        };
        opened.declared.state(state)?;
        opened.elements.state(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::BroadcastState;
    use crate::testing::{Attempt, OperatorHarness};

    /// Multiplies records by the last broadcast factor.
    #[derive(Clone)]
    struct Multiply;

    impl BroadcastProcessFunction<u64, u64> for Multiply {
        type Out = u64;
        type State = BroadcastState<(), u64>;

        fn open(
            &mut self,
            states: &mut BroadcastStates,
            _: &mut OpenContext<'_>,
        ) -> Result<Self::State> {
            states.map("factor")
        }

        fn process<C: Collector<u64>>(
            &mut self,
            factor: &mut Self::State,
            cx: &RecordContext<'_>,
            value: u64,
            out: &mut C,
        ) -> Result {
            out.collect(cx.timestamp(), value * factor.get(&()).unwrap_or(1))
        }

        fn process_broadcast<C: Collector<u64>>(
            &mut self,
            factor: &mut Self::State,
            cx: &BroadcastContext<'_>,
            value: u64,
            _: &mut C,
        ) -> Result {
            factor.insert(cx, (), value);
            Ok(())
        }
    }

    #[test]
    fn one_stream_reads_the_state_that_the_broadcast_stream_writes() {
        let mut h = OperatorHarness::new(BroadcastProcess::new(Multiply));
        for value in [Either::First(3), Either::Second(7), Either::First(3)] {
            h.push(0, value).expect("processes");
        }
        assert_eq!(h.values(), [3, 21]);
    }

    #[test]
    fn two_states_with_the_same_name_are_an_error() {
        let mut states = BroadcastStates::new("rules");
        states.map::<u8, u8>("rule").expect("a first state");
        let error = states.map::<u8, String>("rule").err().expect("the name is taken");
        assert_eq!(error.operator(), Some("rules"));
        assert!(error.message().contains("'rule'"), "{error}");
    }

    #[test]
    fn every_subtask_restores_the_whole_broadcast_state() {
        let mut before = OperatorHarness::new(BroadcastProcess::new(Multiply));
        before.push(0, Either::Second(7)).expect("processes");
        let image = before.save().expect("saves");
        let saved = vec![(0, image.clone()), (1, image)];
        for me in 0..3 {
            let attempt = Attempt::new().subtask(me, 3).restored(saved.clone());
            let mut h = attempt.plain(BroadcastProcess::new(Multiply)).expect("restores");
            h.push(0, Either::First(3)).expect("processes");
            assert_eq!(h.values(), [21]);
        }
    }
}
