//! Contents of windows, and the functions that compute results from them.
//!
//! An aggregate stores one accumulator per window. A window function that reads the records needs
//! all of them.

use super::{Elements, Evictor, GlobalWindows, TimeWindow, Windowed};
use crate::aggregator::Aggregator;
use crate::checkpoint::{StateParameters, StateValue};
use crate::error::Result;
use crate::stage::Collector;
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Describes the window that is being emitted.
#[derive(Clone, Copy, Debug)]
pub struct PaneContext<'a, K> {
    /// Key of the window's records.
    pub key: &'a K,
    /// Start and end of the window.
    pub window: TimeWindow,
    /// Timestamp of the results.
    pub at: Timestamp,
    /// Current watermark.
    pub watermark: Timestamp,
    /// Current processing time.
    pub processing_time: Timestamp,
}

/// Describes the window to the user's window function.
pub type WindowContext<'a, K> = PaneContext<'a, K>;

/// Stores the contents of windows and emits their results.
pub trait PaneFunction<K, T>: Clone + 'static {
    /// Contents of a window.
    type Pane: StateValue;
    /// Type of the results.
    type Out: 'static;

    /// Creates the contents of an empty window.
    fn create(&self) -> Self::Pane;

    /// Adds a record to a window.
    fn add(&self, pane: &mut Self::Pane, at: Timestamp, value: T);

    /// Adds the records of another window to `into`.
    fn merge(&self, into: &mut Self::Pane, other: Self::Pane);

    /// Emits the results of a window.
    fn fire<C: Collector<Self::Out>>(
        &mut self,
        context: &PaneContext<'_, K>,
        pane: &mut Self::Pane,
        out: &mut C,
    ) -> Result;

    /// Returns the parameters on which the contents depend.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }
}

/// Stores an accumulator per window and emits its result.
#[derive(Clone, Debug)]
pub struct Aggregated<A>(pub A);

impl<K, T, A> PaneFunction<K, T> for Aggregated<A>
where
    K: Clone + 'static,
    A: Aggregator<T>,
{
    type Pane = A::Acc;
    type Out = Windowed<K, A::Out>;

    fn create(&self) -> A::Acc {
        self.0.create()
    }

    fn add(&self, pane: &mut A::Acc, _at: Timestamp, value: T) {
        self.0.add(pane, value);
    }

    fn merge(&self, into: &mut A::Acc, other: A::Acc) {
        self.0.absorb(into, other);
    }

    fn fire<C: Collector<Self::Out>>(
        &mut self,
        context: &PaneContext<'_, K>,
        pane: &mut A::Acc,
        out: &mut C,
    ) -> Result {
        let key = context.key.clone();
        let window = context.window;
        out.collect(context.at, Windowed { key, window, value: self.0.result(pane) })
    }

    fn state_parameters(&self) -> StateParameters {
        self.0.state_parameters()
    }
}

/// Computes any number of results from all records of a window.
pub trait ProcessWindowFunction<K, T>: Clone + Send + 'static {
    /// Type of the results.
    type Out: 'static;

    /// Computes the results of a window. `elements` holds its records in the order of [`Elements`].
    fn process(
        &mut self,
        context: &WindowContext<'_, K>,
        elements: &Elements<T>,
        out: &mut WindowOutput<Self::Out>,
    ) -> Result;
}

/// Collects the results of a window function.
#[derive(Debug)]
pub struct WindowOutput<V> {
    at: Timestamp,
    results: Vec<(Timestamp, V)>,
}

impl<V> WindowOutput<V> {
    /// Emits a result with the window's timestamp.
    pub fn emit(&mut self, value: V) {
        self.results.push((self.at, value));
    }

    /// Emits a result with the timestamp `at`.
    pub fn emit_at(&mut self, at: impl Into<Timestamp>, value: V) {
        self.results.push((at.into(), value));
    }
}

/// Window function from a closure `(context, elements, out)`.
pub struct ProcessFn<F, V> {
    function: F,
    result: PhantomData<fn() -> V>,
}

impl<F: Clone, V> Clone for ProcessFn<F, V> {
    fn clone(&self) -> Self {
        ProcessFn::new(self.function.clone())
    }
}

impl<F, V> ProcessFn<F, V> {
    /// Creates a window function from the user's closure.
    pub fn new(function: F) -> Self {
        ProcessFn { function, result: PhantomData }
    }
}

impl<K, T, V, F> ProcessWindowFunction<K, T> for ProcessFn<F, V>
where
    V: 'static,
    F: FnMut(&WindowContext<'_, K>, &Elements<T>, &mut WindowOutput<V>) + Clone + Send + 'static,
{
    type Out = V;

    fn process(
        &mut self,
        context: &WindowContext<'_, K>,
        elements: &Elements<T>,
        out: &mut WindowOutput<V>,
    ) -> Result {
        (self.function)(context, elements, out);
        Ok(())
    }
}

/// Stores all records of a window and passes them through an evictor to a window function.
pub struct Buffered<E, P, V> {
    evictor: E,
    function: P,
    output: WindowOutput<V>,
}

impl<E, P, V> Buffered<E, P, V> {
    /// Creates the pane function. `function` sees the records that `evictor` keeps.
    pub fn new(evictor: E, function: P) -> Self {
        let output = WindowOutput { at: Timestamp::MIN, results: Vec::new() };
        Buffered { evictor, function, output }
    }
}

impl<E: Clone, P: Clone, V> Clone for Buffered<E, P, V> {
    fn clone(&self) -> Self {
        Buffered::new(self.evictor.clone(), self.function.clone())
    }
}

impl<K, T, E, P> PaneFunction<K, T> for Buffered<E, P, P::Out>
where
    T: StateValue,
    E: Evictor<T>,
    P: ProcessWindowFunction<K, T>,
{
    type Pane = Elements<T>;
    type Out = P::Out;

    fn create(&self) -> Elements<T> {
        Elements::new()
    }

    fn add(&self, pane: &mut Elements<T>, at: Timestamp, value: T) {
        pane.push_back((at, value));
    }

    fn merge(&self, into: &mut Elements<T>, mut other: Elements<T>) {
        if other.len() <= into.len() {
            return into.append(&mut other);
        }

        // A long session must not be copied for each earlier record that joins it.
        let earlier = std::mem::replace(into, other);
        earlier.into_iter().rev().for_each(|element| into.push_front(element));
    }

    fn fire<C: Collector<P::Out>>(
        &mut self,
        context: &PaneContext<'_, K>,
        pane: &mut Elements<T>,
        out: &mut C,
    ) -> Result {
        self.evictor.evict_before(pane, context.window);

        let mut at = context.at;
        if context.window == GlobalWindows::WINDOW {
            // The evictor may have removed the record from which `context` has its time.
            at = pane.iter().map(|(at, _)| *at).max().unwrap_or(at);
        }
        let context = PaneContext { at, ..*context };

        self.output.at = at;
        self.function.process(&context, pane, &mut self.output)?;
        self.evictor.evict_after(pane, context.window);

        for (at, result) in self.output.results.drain(..) {
            out.collect(at, result)?;
        }
        Ok(())
    }

    fn state_parameters(&self) -> StateParameters {
        self.evictor.state_parameters()
    }
}

/// Aggregates the records that an evictor keeps.
#[derive(Clone, Debug)]
pub struct AggregateElements<A>(pub A);

impl<K, T, A> ProcessWindowFunction<K, T> for AggregateElements<A>
where
    K: Clone + 'static,
    T: Clone + 'static,
    A: Aggregator<T>,
{
    type Out = Windowed<K, A::Out>;

    fn process(
        &mut self,
        context: &WindowContext<'_, K>,
        elements: &Elements<T>,
        out: &mut WindowOutput<Self::Out>,
    ) -> Result {
        // The evictor may have removed all records, and an empty window has no result.
        if elements.is_empty() {
            return Ok(());
        }

        let mut acc = self.0.create();
        for (_, value) in elements {
            self.0.add(&mut acc, value.clone());
        }

        out.emit(Windowed {
            key: context.key.clone(),
            window: context.window,
            value: self.0.result(&acc),
        });
        Ok(())
    }
}
