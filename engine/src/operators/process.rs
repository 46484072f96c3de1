//! Runs a user's function on each record, with access to time and state.

use super::function_runtime::not_open;
use crate::build::OpenContext;
use crate::checkpoint::StateVisitor;
use crate::clock::Clock;
use crate::error::Result;
use crate::exchange::Either;
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::process::ProcessFunction;
use crate::stage::Collector;
use crate::state::{OperatorStates, RecordContext};
use crate::time::Timestamp;

/// Creates the [`Process`] of each subtask of connected streams.
#[derive(Clone, Debug)]
pub struct ProcessFactory<F>(F);

impl<F> ProcessFactory<F> {
    /// Creates the factory with the user's function.
    pub fn new(function: F) -> Self {
        ProcessFactory(function)
    }
}

impl<A, B, F> OperatorFactory<Either<A, B>> for ProcessFactory<F>
where
    A: 'static,
    B: 'static,
    F: ProcessFunction<Either<A, B>>,
{
    type Op = Process<Either<A, B>, F>;

    fn operator(self) -> Self::Op {
        Process::new(self.0)
    }
}

/// Runs a [`ProcessFunction`].
pub struct Process<T, F: ProcessFunction<T>> {
    function: F,
    opened: Option<(F::State, Clock)>,
    states: OperatorStates,
    watermark: Timestamp,
}

impl<T, F: ProcessFunction<T>> Process<T, F> {
    /// Creates the operator with the user's function.
    pub fn new(function: F) -> Self {
        Process {
            function,
            opened: None,
            states: OperatorStates::default(),
            watermark: Timestamp::MIN,
        }
    }
}

impl<T: 'static, F: ProcessFunction<T>> Operator<T> for Process<T, F> {
    type Out = F::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let clock = context.clock();
        self.opened = Some((self.function.open(context)?, clock));
        self.states = context.take_operator_states();
        Ok(())
    }

    #[inline(always)]
    fn process<C: Collector<F::Out>>(
        &mut self,
        timestamp: Timestamp,
        value: T,
        out: &mut C,
    ) -> Result {
        let Some((state, clock)) = &mut self.opened else {
            return Err(not_open());
        };
        let cx = RecordContext { timestamp, watermark: self.watermark, clock };
        self.function.process(state, &cx, value, out)
    }

    fn watermark<C: Collector<F::Out>>(&mut self, at: Timestamp, _: &mut C) -> Result<Progress> {
        self.watermark = at;
        Ok(Progress::Forward)
    }

    fn state(&mut self, state: &mut StateVisitor<'_>) -> Result {
        self.states.state(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::side::{SideBuffer, SideOutput};
    use crate::state::ElementsState;
    use crate::testing::{Attempt, OperatorHarness};

    /// Emits records, and sends late ones to the side output.
    #[derive(Clone)]
    struct Punctual(SideOutput<u64>);

    impl ProcessFunction<u64> for Punctual {
        type Out = u64;
        type State = SideBuffer<u64>;

        fn open(&mut self, context: &mut OpenContext<'_>) -> Result<SideBuffer<u64>> {
            Ok(context.side_output(&self.0))
        }

        fn process<C: Collector<u64>>(
            &mut self,
            late: &mut SideBuffer<u64>,
            cx: &RecordContext<'_>,
            value: u64,
            out: &mut C,
        ) -> Result {
            if cx.timestamp() > cx.watermark() {
                return out.collect(cx.timestamp(), value);
            }
            late.collect(cx.timestamp(), value);
            Ok(())
        }
    }

    #[test]
    fn a_process_function_knows_the_time_and_has_side_outputs() {
        let tag = SideOutput::new("late");
        let (mut h, late) = OperatorHarness::with_side(Process::new(Punctual(tag.clone())), &tag);
        h.push(5, 1).expect("processes");
        h.watermark(7).expect("passes on");
        h.push(7, 2).expect("processes");
        h.push(8, 3).expect("processes");
        assert_eq!(h.records(), [(Timestamp(5), 1), (Timestamp(8), 3)]);
        assert_eq!(late.drain(), [(Timestamp(7), 2)]);
    }

    /// Collects records and emits all of them when it receives a zero.
    #[derive(Clone)]
    struct Gather {
        union: bool,
    }

    impl ProcessFunction<u64> for Gather {
        type Out = Vec<u64>;
        type State = ElementsState<u64>;

        fn open(&mut self, context: &mut OpenContext<'_>) -> Result<Self::State> {
            let subtask = u64::from(context.subtask());
            let states = context.operator_states();
            let gathered =
                if self.union { states.union("gathered")? } else { states.list("gathered")? };
            gathered.add(1_000 + subtask);
            Ok(gathered)
        }

        fn process<C: Collector<Vec<u64>>>(
            &mut self,
            gathered: &mut Self::State,
            cx: &RecordContext<'_>,
            value: u64,
            out: &mut C,
        ) -> Result {
            if value == 0 {
                return out.collect(cx.timestamp(), gathered.get());
            }
            gathered.add(value);
            Ok(())
        }
    }

    /// Returns the elements of each of `parallelism` subtasks, restored from two with the records
    /// 1, 2 and 3.
    fn gathered(union: bool, parallelism: u32) -> Vec<Vec<u64>> {
        let saved = [vec![1, 2], vec![3]].map(|values| {
            let mut h = OperatorHarness::new(Process::new(Gather { union }));
            for value in values {
                h.push(0, value).expect("gathers");
            }
            h.save().expect("saves")
        });
        let saved: Vec<_> = (0..).zip(saved).collect();
        let emitted = (0..parallelism).map(|me| {
            let attempt = Attempt::new().subtask(me, parallelism);
            let restored = attempt.restored(saved.clone());
            let mut h = restored.plain(Process::new(Gather { union })).expect("restores");
            h.push(0, 0).expect("emits");
            h.values().concat()
        });
        emitted.collect()
    }

    #[test]
    fn elements_are_restored_round_robin_or_as_a_union() {
        assert_eq!(gathered(false, 1), [[1000, 1, 2, 1000, 3]]);
        assert_eq!(gathered(false, 2), [vec![1000, 2, 3], vec![1, 1000]]);
        let six = gathered(false, 6);
        assert_eq!(six.concat(), [1000, 1, 2, 1000, 3]);
        assert!(
            six[5].is_empty(),
            "elements that `open` adds are only for a start without a checkpoint"
        );
        assert_eq!(gathered(true, 2), [[1000, 1, 2, 1000, 3]; 2]);
    }
}
