//! Vertices with keys.

use super::{Outlet, SideHandle, VertexHandle};
use crate::api::sealed::Sealed;
use crate::api::split::Branches;
use crate::api::stream::GraphPosition;
use crate::graph::VertexId;
use crate::side::SideOutput;

/// A vertex that receives records of type `In`, grouped by keys; made by
/// [`ActorGraph::keyed_vertex`](super::ActorGraph::keyed_vertex).
pub struct KeyedVertexHandle<F, In, Out> {
    pub(super) vertex: VertexHandle<In, Out>,
    pub(super) key_selector: F,
}

impl<F, In, Out> Sealed for KeyedVertexHandle<F, In, Out> {}

impl<F, In, Out: 'static> Outlet for KeyedVertexHandle<F, In, Out> {
    type Record = Out;

    fn outlet(&self) -> (VertexId, &Branches<Out>) {
        self.vertex.outlet()
    }

    fn position(&self) -> GraphPosition {
        self.vertex.position
    }
}

impl<F, In, Out> KeyedVertexHandle<F, In, Out> {
    fn with(self, set: impl FnOnce(VertexHandle<In, Out>) -> VertexHandle<In, Out>) -> Self {
        KeyedVertexHandle { vertex: set(self.vertex), key_selector: self.key_selector }
    }

    /// Sets the number of subtasks.
    ///
    /// ```
    /// use tidegate::graph::Reduce;
    /// use tidegate::{graph::Global, prelude::*};
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let graph = env.actors();
    /// let numbers = graph.source("numbers", Values::new(0..9));
    /// let sum = Reduce::new(|sum: &i32, n| sum + n);
    /// let sums = graph.keyed_vertex("sums", |n: &i32| n % 10, sum).parallelism(3);
    /// graph.hash_edge(&numbers, &sums).edge(&sums, &graph.sink("kept", Collect::new()), Global);
    /// assert_eq!(env.graph("numbers")?.plan().vertices[1].parallelism, 3);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn parallelism(self, parallelism: u32) -> Self {
        self.with(|vertex| vertex.parallelism(parallelism))
    }

    /// Sets the number of key groups. The vertex can't have more subtasks than that.
    ///
    /// ```
    /// use tidegate::graph::Reduce;
    /// use tidegate::{graph::Global, prelude::*};
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let graph = env.actors();
    /// let numbers = graph.source("numbers", Values::new(0..9));
    /// let sum = Reduce::new(|sum: &i32, n| sum + n);
    /// let sums = graph.keyed_vertex("sums", |n: &i32| n % 10, sum).max_parallelism(512);
    /// graph.hash_edge(&numbers, &sums).edge(&sums, &graph.sink("kept", Collect::new()), Global);
    /// assert_eq!(env.graph("numbers")?.plan().vertices[1].max_parallelism, 512);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn max_parallelism(self, max: u32) -> Self {
        self.with(|vertex| vertex.max_parallelism(max))
    }

    /// Gives the vertex a stable id. By it, the operator finds its state in a checkpoint even after the job was
    /// changed.
    ///
    /// ```
    /// use tidegate::graph::Reduce;
    /// use tidegate::{graph::Global, prelude::*};
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let graph = env.actors();
    /// let numbers = graph.source("numbers", Values::new(0..9));
    /// let sum = Reduce::new(|sum: &i32, n| sum + n);
    /// let sums = graph.keyed_vertex("sums", |n: &i32| n % 10, sum).uid("sum per digit");
    /// graph.hash_edge(&numbers, &sums).edge(&sums, &graph.sink("kept", Collect::new()), Global);
    /// assert_eq!(env.graph("numbers")?.operators[1].uid.as_deref(), Some("sum per digit"));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn uid(self, uid: &str) -> Self {
        self.with(|vertex| vertex.uid(uid))
    }

    /// Returns the side output `tag` of the operator, from which edges can lead on; see [`VertexHandle::side_output`].
    ///
    /// ```
    /// use tidegate::graph::Reduce;
    /// use tidegate::{graph::Global, prelude::*};
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let (graph, tag) = (env.actors(), SideOutput::<i32>::new("errors"));
    /// let numbers = graph.source("numbers", Values::new(0..9));
    /// let sum = Reduce::new(|sum: &i32, n| sum + n);
    /// let sums = graph.keyed_vertex("sums", |n: &i32| n % 10, sum);
    /// graph.hash_edge(&numbers, &sums).edge(&sums, &graph.sink("kept", Collect::new()), Global);
    /// graph.edge(&sums.side_output(&tag), &graph.sink("errors", Collect::new()), Global);
    /// assert_eq!(env.execute("numbers")?.records_in("errors"), 0);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn side_output<S: Clone + 'static>(&self, tag: &SideOutput<S>) -> SideHandle<S> {
        self.vertex.side_output(tag)
    }

    /// Returns the vertex as the beginning of edges that lead on.
    ///
    /// ```
    /// use tidegate::graph::Reduce;
    /// use tidegate::{graph::Global, prelude::*};
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let graph = env.actors();
    /// let sum = Reduce::new(|sum: &i32, n| sum + n);
    /// let sums = graph.keyed_vertex("sums", |n: &i32| n % 10, sum);
    /// graph.hash_edge(&graph.source("numbers", Values::new(0..9)), &sums);
    /// graph.edge(sums.output(), &graph.sink("kept", Collect::new()), Global);
    /// assert_eq!(env.execute("numbers")?.records_in("kept"), 9);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn output(&self) -> &VertexHandle<In, Out> {
        &self.vertex
    }
}
