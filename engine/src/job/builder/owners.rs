//! Finds the owner of each [part](crate::job::parts) in the complete graph.

use super::GraphBuilder;
use crate::graph::{JobGraph, OperatorId, SOURCE_KIND};
use crate::job::parts::Part;

/// That to which the state of a part belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// An operator.
    Is(OperatorId),
    /// An operator whose uid also becomes the beginning of the part's.
    SharesUid(OperatorId),
    /// The nearest operator before the part whose id doesn't depend on its position in the program.
    Upstream,
    /// Something outside of the job, such as a folder, by its name.
    Outside(String),
}

impl GraphBuilder {
    /// Declares that the state of an operator belongs to another one.
    pub(crate) fn add_part(&mut self, part: OperatorId, owner: Owner) {
        self.parts.push((part, owner));
    }

    /// Returns all parts with their owners.
    pub(super) fn complete_parts(&self, graph: &JobGraph) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        for &(operator, ref owner) in &self.parts {
            let owners = match owner {
                Owner::Is(owner) | Owner::SharesUid(owner) => vec![graph.uid(*owner)],
                // With a uid of its own, an operator is no part.
                Owner::Upstream | Owner::Outside(_) if self.has_stable_id(operator) => continue,
                Owner::Upstream => self.stable_ids_before(operator, graph),
                Owner::Outside(name) => vec![name.clone()],
            };

            let name = self.name(operator);
            let is_twin = |part: &&Part| {
                part.owners.first() == owners.first() && self.name(part.operator) == name
            };
            let role = match parts.iter().filter(is_twin).count() {
                0 => name.to_owned(),
                earlier => format!("{name}#{}", earlier + 1),
            };
            parts.push(Part { operator, owners, role });
        }
        parts
    }

    /// Returns the ids that users have chosen for the operators before `start`, nearest first.
    fn stable_ids_before(&self, start: OperatorId, graph: &JobGraph) -> Vec<String> {
        let mut upstream = vec![start];
        let mut visited = 0;
        while let Some(&operator) = upstream.get(visited) {
            let mut inputs = self.inputs_of(operator);
            // All processes of a job must agree.
            inputs.sort_by_key(|input| input.0);
            inputs.dedup();
            inputs.retain(|input| !upstream.contains(input));
            upstream.extend(inputs);
            visited += 1;
        }

        upstream.retain(|operator| self.has_stable_id(*operator));
        upstream.into_iter().map(|operator| graph.uid(operator)).collect()
    }

    fn has_stable_id(&self, operator: OperatorId) -> bool {
        let info = &self.operators[operator.0 as usize];
        let names_vertex = self.separation.named.contains(&info.vertex)
            && self.main_operator(info.vertex) == Some(operator);
        info.uid.is_some() || info.kind == SOURCE_KIND || names_vertex
    }
}
