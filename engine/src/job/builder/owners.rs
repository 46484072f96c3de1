//! Finds the owner of each [part](crate::job::parts) in the complete graph.

use super::GraphBuilder;
use crate::graph::{OperatorId, SOURCE_KIND};
use crate::job::parts::Part;

/// The operator to which the state of a part belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// This one.
    Is(OperatorId),
    /// This one, whose uid also becomes the beginning of the part's.
    SharesUid(OperatorId),
    /// The nearest one, from this one upstream, whose id doesn't depend on its position in the program.
    NearestTo(OperatorId),
}

impl GraphBuilder {
    /// Declares that the state of an operator belongs to another one.
    pub(crate) fn add_part(&mut self, part: OperatorId, owner: Owner) {
        self.parts.push((part, owner));
    }

    /// Returns all parts with their owners.
    pub(super) fn complete_parts(&self) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        for &(operator, owner) in &self.parts {
            let owners = match owner {
                Owner::Is(owner) | Owner::SharesUid(owner) => vec![owner],
                Owner::NearestTo(start) => self.with_stable_ids_from(start),
            };
            // With a uid of its own, an operator is no part.
            if owners.first().is_none_or(|owner| *owner == operator) {
                continue;
            }

            let name = self.name(operator);
            let is_twin = |p: &&Part| p.owners[0] == owners[0] && self.name(p.operator) == name;
            let role = match parts.iter().filter(is_twin).count() {
                0 => name.to_owned(),
                earlier => format!("{name}#{}", earlier + 1),
            };
            parts.push(Part { operator, owners, role });
        }
        parts
    }

    /// Returns the operators from `start` upstream whose ids users have chosen, nearest first.
    fn with_stable_ids_from(&self, start: OperatorId) -> Vec<OperatorId> {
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
        upstream
    }

    fn has_stable_id(&self, operator: OperatorId) -> bool {
        let info = &self.operators[operator.0 as usize];
        let names_vertex = self.separation.named.contains(&info.vertex)
            && self.main_operator(info.vertex) == Some(operator);
        info.uid.is_some() || info.kind == SOURCE_KIND || names_vertex
    }
}
