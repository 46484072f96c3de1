//! Edges in checkpoints: whether barriers may overtake on them, and the names of their channel state.

use super::{JobGraph, VertexId};
use crate::channel::EdgeId;
use crate::checkpoint::snapshot::IN_FLIGHT;
use crate::error::Error;
use crate::exchange::Repartition;

impl JobGraph {
    /// The kind of an operator whose uid lists the columns of its records, because their Rust type doesn't. Records in flight
    /// are restored only under the same uid.
    #[doc(hidden)]
    pub const ROWS_KIND: &str = "sql rows";

    /// Returns the name of an edge in checkpoints: the stable ids of the operators at its ends. A number is added if
    /// earlier edges have the same name.
    pub fn edge_uid(&self, edge: EdgeId) -> String {
        let index = edge.0 as usize;
        let name = self.edge_name(index);
        match (0..index).filter(|before| self.edge_name(*before) == name).count() {
            0 => name,
            before => format!("{name}#{}", before + 1),
        }
    }

    fn edge_name(&self, edge: usize) -> String {
        let (from, to) = self.ends(EdgeId(edge as u32));
        let operators = |vertex: VertexId| &self.vertices[vertex.0 as usize].operators;
        let uid = |operator: Option<_>| operator.map_or_else(String::new, |id| self.uid(id));

        // Only the operators next to the edge count, so that a chain may change in its middle.
        let from = self.row_layouts(from).unwrap_or_else(|| uid(operators(from).last().copied()));
        let to = uid(operators(to).first().copied());
        format!("{IN_FLIGHT}: {from} -> {to}")
    }

    /// Returns the uids of all operators of a vertex that choose the columns of rows. Any of them may feed an edge.
    fn row_layouts(&self, vertex: VertexId) -> Option<String> {
        let operators = self.vertices[vertex.0 as usize].operators.iter();
        let uids: Vec<_> = operators
            .filter(|id| self.operators[id.0 as usize].kind == JobGraph::ROWS_KIND)
            .map(|id| self.uid(*id))
            .collect();
        (!uids.is_empty()).then(|| uids.join(", "))
    }

    /// Returns the rule by which restored in-flight records of an edge find their subtask.
    pub fn dealing(&self, edge: EdgeId) -> Option<Repartition> {
        self.dealings.get(&edge).copied()
    }

    /// Returns `true` if unaligned barriers overtake records on an edge. A vertex aligns the barriers of all its input
    /// edges, so either all of them allow it or none.
    pub fn overtakes(&self, edge: EdgeId) -> bool {
        let checkpoints = self.settings.checkpoints.as_ref();
        let (_, to) = self.ends(edge);
        checkpoints.is_some_and(|settings| settings.unaligned)
            && self.edges_into(to).all(|edge| self.dealing(edge).is_some())
    }

    /// Returns the error for restored in-flight records that the current edge can't distribute.
    pub fn not_dealt_out(&self, edge: EdgeId) -> Error {
        let (from, to) = self.ends(edge);
        let (from, to) = (self.vertex_name(from), self.vertex_name(to));
        let kind = self.edges[edge.0 as usize].kind;
        Error::user(format_args!(
            "could not restore the in-flight records from '{from}' to '{to}': a {kind} edge can't distribute \
             them; use the former partitioner"
        ))
    }
}
