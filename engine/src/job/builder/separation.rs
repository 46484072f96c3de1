//! Gives vertices actors of their own: those of a graph of actors, or all if chaining is disabled.
//!
//! A new task has the factory of the one that it leaves. Each of the two builds the whole chain, in which the vertices of the
//! other are absent. So no code is compiled twice.

use crate::channel::{EdgeId, EdgeKind, Wire};
use crate::graph::{
    ALIGNED_KIND, Edge, FOLLOWER_KIND, JobGraph, OperatorId, TaskId, Vertex, VertexId,
    WATERMARKS_KIND,
};
use crate::job::Factory;
use std::collections::{HashMap, HashSet};

type Wires = HashMap<EdgeId, &'static dyn Wire>;

/// The places at which a job's chains can be divided, and those at which they must.
#[derive(Default)]
pub(crate) struct Separation {
    /// `true` if chaining is disabled.
    pub is_everywhere: bool,
    /// The vertices of a graph of actors. Each exchange before one of them is an edge between actors.
    pub named: HashSet<VertexId>,
    /// The operators without an exchange before them whose input can be sent, with its encoding.
    pub cuts: Vec<(OperatorId, &'static dyn Wire)>,
    /// The operator before each one in its vertex, and before each edge. With forks, their order doesn't tell that.
    pub parents: HashMap<OperatorId, OperatorId>,
    pub origins: HashMap<EdgeId, OperatorId>,
}

impl Separation {
    /// Divides the tasks of a valid graph.
    pub(super) fn apply(
        &self,
        graph: &mut JobGraph,
        wires: &mut Wires,
        factories: &mut Vec<Factory>,
    ) {
        if self.is_everywhere {
            for (operator, wire) in &self.cuts {
                wires.extend(self.cut_before(*operator, graph).map(|edge| (edge, *wire)));
            }
        }

        let separate = self.separate_vertices(graph);
        let mut edges: Vec<(VertexId, VertexId)> = (0..graph.edges.len() as u32)
            .map(|edge| graph.ends(EdgeId(edge)))
            .filter(|(from, to)| task_of(graph, *from) == task_of(graph, *to))
            .collect();
        // Operators are numbered in the order of their streams, so a producer has its task before its consumers.
        edges.sort_by_key(|(_, to)| graph.vertices[to.0 as usize].operators.first().map(|id| id.0));

        for (from, to) in edges {
            let mut task = task_of(graph, from);
            if self.is_everywhere || separate.contains(&to) {
                factories.push(factories[task.0 as usize].clone());
                task = TaskId(factories.len() as u32 - 1);
            }
            graph.vertices[to.0 as usize].task = task;
        }
    }

    /// Returns the named vertices, and all whose records reach one.
    fn separate_vertices(&self, graph: &JobGraph) -> HashSet<VertexId> {
        let mut found = HashSet::new();
        let mut next = Vec::from_iter(self.named.iter().copied());
        while let Some(vertex) = next.pop() {
            if found.insert(vertex) {
                next.extend(graph.edges_into(vertex).map(|edge| graph.ends(edge).0));
            }
        }
        found
    }

    /// Returns `true` if an operator is `first`, or gets its records inside the vertex.
    fn follows(&self, operator: OperatorId, first: OperatorId) -> bool {
        std::iter::successors(Some(operator), |id| self.parents.get(id).copied())
            .any(|id| id == first)
    }

    /// Moves an operator and those after it into a new vertex, and returns the edge to it.
    fn cut_before(&self, first: OperatorId, graph: &mut JobGraph) -> Option<EdgeId> {
        let info = |id: &OperatorId| &graph.operators[id.0 as usize];
        // Only in the vertex of its source does a watermark strategy know the partitions, and can an operator pause the source.
        let needs_source = (0..graph.operators.len() as u32).map(OperatorId).any(|id| {
            matches!(info(&id).kind.as_str(), WATERMARKS_KIND | ALIGNED_KIND | FOLLOWER_KIND)
                && self.follows(id, first)
        });
        if needs_source || info(self.parents.get(&first)?).only_receives() {
            return None;
        }

        let (old, new) = (graph.vertex_of(first), VertexId(graph.vertices.len() as u32));
        let vertex = &mut graph.vertices[old.0 as usize];
        let moved: Vec<_> =
            vertex.operators.extract_if(.., |id| self.follows(*id, first)).collect();
        moved.iter().for_each(|id| graph.operators[id.0 as usize].vertex = new);

        let parallelism = graph.settings.rescaled.get(&new.0).copied().or(vertex.parallelism);
        let vertex = Vertex { operators: moved, parallelism, ..*vertex };
        graph.vertices.push(vertex);
        if graph.fixed.contains(&old) {
            graph.fixed.push(new);
        }

        for (edge, origin) in &self.origins {
            graph.edges[edge.0 as usize].from = graph.vertex_of(*origin);
        }
        graph.edges.push(Edge { from: old, to: Some(new), kind: EdgeKind::Forward });
        Some(EdgeId(graph.edges.len() as u32 - 1))
    }
}

fn task_of(graph: &JobGraph, vertex: VertexId) -> TaskId {
    graph.vertices[vertex.0 as usize].task
}
