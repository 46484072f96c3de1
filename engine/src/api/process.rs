//! Streams through process functions.

use super::sealed::Sealed;
use super::stream::DataStream;
use super::upstream::{StageFactory, Upstream, node};
use crate::build::Prototype;
use crate::graph::OperatorId;
use crate::job::GraphRef;
use crate::operators::Process;
use crate::process::ProcessFunction;
use crate::stage::{Collector, Stage};

impl<T: 'static, U: Upstream<Out = T>> DataStream<T, U> {
    /// Passes each record through a [`ProcessFunction`], which knows the record's time and may write to side outputs.
    ///
    /// ```
    /// use tidegate::operator::{Collector, OpenContext, SideBuffer};
    /// use tidegate::process::{ProcessFunction, RecordContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Sends negative amounts to a side output.
    /// #[derive(Clone)]
    /// struct Refunds(SideOutput<i64>);
    ///
    /// impl ProcessFunction<i64> for Refunds {
    ///     type Out = i64;
    ///     type State = SideBuffer<i64>;
    ///
    ///     fn open(&mut self, context: &mut OpenContext<'_>) -> Result<Self::State> {
    ///         Ok(context.side_output(&self.0))
    ///     }
    ///
    ///     fn process<C: Collector<i64>>(
    ///         &mut self,
    ///         refunds: &mut Self::State,
    ///         cx: &RecordContext<'_>,
    ///         amount: i64,
    ///         out: &mut C,
    ///     ) -> Result {
    ///         if amount < 0 {
    ///             refunds.collect(cx.timestamp(), amount);
    ///             return Ok(());
    ///         }
    ///         out.collect(cx.timestamp(), amount)
    ///     }
    /// }
    ///
    /// let tag = SideOutput::new("refunds");
    /// let refunds = testing::run(1, |env| {
    ///     let payments = env.source("payments", Values::new([20, -5, 30]));
    ///     let (sales, refunds) = payments.process(Refunds(tag.clone())).side_output(&tag);
    ///     sales.sink("sales", Collect::new());
    ///     refunds
    /// })?;
    /// assert_eq!(refunds.values(), [-5]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn process<F>(mut self, function: F) -> DataStream<F::Out, impl Upstream<Out = F::Out>>
    where
        F: ProcessFunction<T>,
    {
        let operator = self.enter("process", "process");
        let DataStream { graph, up, position } = self;
        let up = Processed { up, function, operator };
        DataStream { graph, up, position }
    }
}

/// A stream with a process function in the same chain.
struct Processed<U, F> {
    up: U,
    function: F,
    operator: OperatorId,
}

impl<U, F> Sealed for Processed<U, F> {}

impl<U, F> Upstream for Processed<U, F>
where
    U: Upstream,
    F: ProcessFunction<U::Out>,
{
    type Out = F::Out;

    fn attach<D>(self, graph: &GraphRef, make: impl StageFactory<D>)
    where
        D: Collector<F::Out> + Stage + 'static,
    {
        let prototype = Prototype::new(self.function);
        let operator = self.operator;
        self.up.attach(graph, move |cx| {
            let down = make(cx)?;
            node::<U::Out, Process<U::Out, F>, D>(cx, operator, Process::new(prototype.get()), down)
        });
    }
}
