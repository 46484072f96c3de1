//! Ends of chains: the operators that follow run in another actor.

use super::sealed::Sealed;
use super::stream::DataStream;
use super::union::{begin_at, end_in};
use super::upstream::{StageFactory, Upstream};
use crate::channel::{EdgeId, EdgeKind, Record};
use crate::exchange::Forward;
use crate::graph::TaskId;
use crate::job::GraphRef;
use crate::stage::{Collector, Stage};
use std::marker::PhantomData;

/// A stream that continues in a new actor.
struct Cut<T> {
    edge: EdgeId,
    task: TaskId,
    record: PhantomData<fn() -> T>,
}

impl<T> Sealed for Cut<T> {}

impl<T: Record> Upstream for Cut<T> {
    type Out = T;

    fn attach<D>(self, graph: &GraphRef, make: impl StageFactory<D>)
    where
        D: Collector<T> + Stage + 'static,
    {
        begin_at::<T, _, D>(graph, self.edge, self.task, Forward, make);
    }
}

impl<T: 'static, U: Upstream<Out = T>> DataStream<T, U> {
    /// Ends the chain: the operators that follow run in another actor and receive their records through a mailbox.
    ///
    /// Operators share an actor wherever they can. Call this before a slow operator that needs a core for itself, and
    /// after it too if the operators that follow must not wait for it. The parallelism stays the same.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let output = testing::run(1, |env| {
    ///     env.source("numbers", Values::new([1u64, 2, 3, 4]))
    ///         .filter(|n| n % 2 == 0)
    ///         .start_new_chain()
    ///         .map(|n| n.pow(3))
    ///         .name("cube")
    /// })?;
    /// assert_eq!(output.result.records_in("cube"), 2, "through the mailbox");
    /// assert_eq!(output.values(), [8, 64]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn start_new_chain(mut self) -> DataStream<T, impl Upstream<Out = T>>
    where
        T: Record,
    {
        let edge = self.leave(EdgeKind::Forward);
        let task = self.graph.edit(|g| g.add_task());
        let DataStream { graph, up, mut position } = self;
        end_in(up, &graph, edge, Forward);

        // Not earlier: `leave` may have added a vertex, which still belongs to the old task.
        position.task = task;
        let up = Cut { edge, task, record: PhantomData };
        DataStream { graph, up, position }
    }
}
