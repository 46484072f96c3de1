//! Functions over the records of two streams in a window: for each pair, or for the whole group.
//!
//! A group can yield far more results than it has records. So a function emits them step by step
//! while there is room.

use super::TimeWindow;
use crate::error::Result;
use crate::stage::{Collector, EmitBudget};

/// Records of both streams for one key and window.
#[derive(Clone, Debug)]
pub struct Group<K, A, B> {
    /// Key of the records.
    pub key: K,
    /// Window that contains the records.
    pub window: TimeWindow,
    /// Records of the first stream.
    pub first: Vec<A>,
    /// Records of the second stream.
    pub second: Vec<B>,
}

/// Emits the results of groups. A clone starts without a current group.
pub trait GroupFunction<K, A, B>: Clone + Send + 'static {
    /// Type of the results.
    type Out: 'static;

    /// `true` if the function needs records of both streams.
    const INNER: bool;

    /// Emits the results of a group, or continues with them. Returns `false` if the rest must wait
    /// for room; the next call must then pass the same group.
    fn emit<C>(
        &mut self,
        group: &Group<K, A, B>,
        budget: &mut EmitBudget,
        out: &mut C,
    ) -> Result<bool>
    where
        C: Collector<Self::Out>;
}

/// Applies a function to each pair of records, one of each stream.
pub struct Pairs<F> {
    function: F,
    /// Indexes of the next pair.
    next: (usize, usize),
}

impl<F> Pairs<F> {
    /// Creates an inner join with the user's function.
    pub fn new(function: F) -> Self {
        Pairs { function, next: (0, 0) }
    }
}

impl<F: Clone> Clone for Pairs<F> {
    fn clone(&self) -> Self {
        Pairs::new(self.function.clone())
    }
}

impl<K, A, B, V, F> GroupFunction<K, A, B> for Pairs<F>
where
    V: 'static,
    F: FnMut(&A, &B) -> V + Clone + Send + 'static,
{
    type Out = V;
    const INNER: bool = true;

    fn emit<C>(
        &mut self,
        group: &Group<K, A, B>,
        budget: &mut EmitBudget,
        out: &mut C,
    ) -> Result<bool>
    where
        C: Collector<V>,
    {
        let at = group.window.max_timestamp();
        while let Some(first) = group.first.get(self.next.0) {
            while let Some(second) = group.second.get(self.next.1) {
                // `next` has not moved yet, so the next call continues with this pair.
                if !budget.allows(out) {
                    return Ok(false);
                }
                self.next.1 += 1;
                out.collect(at, (self.function)(first, second))?;
            }
            self.next = (self.next.0 + 1, 0);
        }

        self.next = (0, 0);
        Ok(true)
    }
}

/// Applies a function to whole groups. One side of a group may be empty.
pub struct Groups<F, V> {
    function: F,
    /// Results of the current group in reverse order; `None` before the function was called.
    results: Option<Vec<V>>,
    spare: Vec<V>,
}

impl<F, V> Groups<F, V> {
    /// Creates a co-group with the user's function, which adds its results to a vector.
    pub fn new(function: F) -> Self {
        Groups { function, results: None, spare: Vec::new() }
    }
}

impl<F: Clone, V> Clone for Groups<F, V> {
    fn clone(&self) -> Self {
        Groups::new(self.function.clone())
    }
}

impl<K, A, B, V, F> GroupFunction<K, A, B> for Groups<F, V>
where
    V: Send + 'static,
    F: FnMut(&K, TimeWindow, &[A], &[B], &mut Vec<V>) + Clone + Send + 'static,
{
    type Out = V;
    const INNER: bool = false;

    fn emit<C>(
        &mut self,
        group: &Group<K, A, B>,
        budget: &mut EmitBudget,
        out: &mut C,
    ) -> Result<bool>
    where
        C: Collector<V>,
    {
        let mut results = self.results.take().unwrap_or_else(|| {
            let mut results = std::mem::take(&mut self.spare);
            let Group { key, window, first, second } = group;
            (self.function)(key, *window, first, second, &mut results);
            // `pop` takes the last result, so the first one must be there.
            results.reverse();
            results
        });

        let at = group.window.max_timestamp();
        while !results.is_empty() && budget.allows(out) {
            if let Some(value) = results.pop() {
                out.collect(at, value)?;
            }
        }

        let done = results.is_empty();
        if done {
            self.spare = results;
        } else {
            self.results = Some(results);
        }
        Ok(done)
    }
}
