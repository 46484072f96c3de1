//! Runs a user's function on each record of a keyed stream, with state and timers.

use super::function_runtime::KeyedRuntime;
use crate::build::OpenContext;
use crate::channel::Signal;
use crate::checkpoint::{Key, StateVisitor};
use crate::error::Result;
use crate::exchange::Keyed;
use crate::operator::{Operator, OperatorFactory, Progress};
use crate::process::KeyedProcessFunction;
use crate::stage::Collector;
use crate::state::KeyedStates;
use crate::time::Timestamp;

/// Creates the [`KeyedProcess`] of each subtask.
#[derive(Clone, Debug)]
pub struct KeyedProcessFactory<F>(F);

impl<F> KeyedProcessFactory<F> {
    /// Creates the factory with the user's function.
    pub fn new(function: F) -> Self {
        KeyedProcessFactory(function)
    }
}

impl<K, T, F> OperatorFactory<Keyed<K, T>> for KeyedProcessFactory<F>
where
    K: Key,
    T: 'static,
    F: KeyedProcessFunction<K, T>,
{
    type Op = KeyedProcess<K, T, F>;

    fn operator(self) -> Self::Op {
        KeyedProcess::new(self.0)
    }
}

/// Runs a [`KeyedProcessFunction`].
pub struct KeyedProcess<K, T, F: KeyedProcessFunction<K, T>> {
    function: F,
    runtime: KeyedRuntime<K, F::State>,
}

impl<K, T, F: KeyedProcessFunction<K, T>> KeyedProcess<K, T, F> {
    /// Creates the operator with the user's function.
    pub fn new(function: F) -> Self {
        KeyedProcess { function, runtime: KeyedRuntime::default() }
    }

    /// Returns the states that the function declared, or `None` before it is open.
    pub fn states(&self) -> Option<&KeyedStates<K>> {
        self.runtime.states().map(|(keyed, _)| keyed)
    }
}

impl<K, T, F> Operator<Keyed<K, T>> for KeyedProcess<K, T, F>
where
    K: Key,
    T: 'static,
    F: KeyedProcessFunction<K, T>,
{
    type Out = F::Out;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let function = &mut self.function;
        self.runtime.open(context, |keyed, _, context| function.open(keyed, context))
    }

    #[inline(always)]
    fn process<C: Collector<F::Out>>(
        &mut self,
        at: Timestamp,
        record: Keyed<K, T>,
        out: &mut C,
    ) -> Result {
        let (state, timers) = self.runtime.handles()?;
        let cx = timers.context(record.hash, &record.key, at);
        self.function.process(state, &cx, record.value, out)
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
mod tests;
