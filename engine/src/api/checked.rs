//! Streams that are checked against the grammar of streams.

use super::sealed::Sealed;
use super::stream::DataStream;
use super::upstream::{StageFactory, Upstream};
use crate::job::GraphRef;
use crate::stage::{Collector, Stage};
use crate::testing::GrammarCheck;

/// A stream that is checked.
struct Checked<U>(U);

impl<U> Sealed for Checked<U> {}

impl<U: Upstream> Upstream for Checked<U> {
    type Out = U::Out;

    fn attach<D>(self, graph: &GraphRef, make: impl StageFactory<D>)
    where
        D: Collector<U::Out> + Stage + 'static,
    {
        self.0.attach(graph, move |cx| Ok(GrammarCheck::new(make(cx)?)));
    }
}

impl<T: 'static, U: Upstream<Out = T>> DataStream<T, U> {
    /// Fails the job if the stream breaks the grammar of streams: if a watermark goes back, a record follows the last
    /// watermark, or anything follows the end. Use it in tests of your own operators and sources. With
    /// `ChannelSettings::check_grammar`, every exchange checks the same.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let output = testing::run(1, |env| env.source("numbers", Values::new([1, 2])).check_grammar())?;
    /// assert_eq!(output.values(), [1, 2], "a sound source passes");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn check_grammar(self) -> DataStream<T, impl Upstream<Out = T>> {
        let DataStream { graph, up, position } = self;
        DataStream { graph, up: Checked(up), position }
    }
}
