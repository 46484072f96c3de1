//! Gives *parts* their saved state. A part is an operator to which users give no id, such as the first phase of `window_all`.
//!
//! The id of a part is its name and its position in the program, such as `slices#2`. So a checkpoint also records its *full
//! id*, which begins with that of its owner: `totals/slices`. A restore matches by the full ids, and renames the saved state.
//! The ids themselves stay as they are, because earlier versions need them for a rollback.

use crate::channel::EdgeId;
use crate::checkpoint::{Renames, RestoredJob, SavedParameters};
use crate::graph::{JobGraph, OperatorId};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the name of the parameter with a part's full id for one of its owners, which count from 0.
fn parameter_name(owner: usize) -> String {
    match owner {
        0 => "full id".to_owned(),
        _ => format!("full id {}", owner + 1),
    }
}

/// An operator whose state belongs to another one.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub operator: OperatorId,
    /// The id of its owner, and then those that may become its owner if the job is changed.
    pub owners: Vec<String>,
    /// Its name, with a number if its owner has earlier parts of that name.
    pub role: String,
}

impl Part {
    /// Iterates over the full ids that it has with each of its owners.
    fn full_ids(&self) -> impl Iterator<Item = String> {
        self.owners.iter().map(|owner| format!("{owner}/{}", self.role))
    }
}

/// The operators that get the saved state of parts.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct MatchedParts {
    /// The present id for each saved one that differs.
    pub renames: Renames,
    /// The names of the parts whose state may belong to another owner, because the checkpoint has no full ids.
    pub guessed: BTreeSet<String>,
}

/// Adds the full ids of parts to the parameters of a checkpoint.
pub(super) fn record_full_ids(
    parts: &[Part],
    graph: &JobGraph,
    parameters: &mut BTreeMap<String, SavedParameters>,
) {
    for part in parts {
        let saved = parameters.entry(graph.uid(part.operator)).or_default();
        saved.extend(part.full_ids().enumerate().map(|(owner, id)| (parameter_name(owner), id)));
    }
}

/// Finds the saved state of each part.
pub(super) fn match_parts(
    parts: &[Part],
    graph: &JobGraph,
    restored: &RestoredJob,
) -> MatchedParts {
    let full_id = |id: &str| saved_full_ids(restored, id).first().copied().unwrap_or(id).to_owned();
    let unclaimed = restored.known_uids().map(|id| (full_id(id), id.to_owned())).collect();
    let mut matcher = Matcher { parts, graph, restored, unclaimed, claimed: BTreeMap::new() };

    matcher.claim_by_owner();
    matcher.claim_by_common_owner();
    let guessed = matcher.claim_by_order();
    MatchedParts { renames: matcher.into_renames(), guessed }
}

/// Returns the full ids that a checkpoint has for a part; none if an earlier version has taken it.
fn saved_full_ids<'a>(restored: &'a RestoredJob, id: &str) -> Vec<&'a str> {
    let parameters = restored.parameters_of(id);
    (0..).map_while(|owner| Some(parameters?.get(&parameter_name(owner))?.as_str())).collect()
}

/// Returns the position of an id among the operators with this name, from 1; `None` if it has another name.
fn position_among(name: &str, id: &str) -> Option<u32> {
    match id.strip_prefix(name)? {
        "" => Some(1),
        number => number.strip_prefix('#')?.parse().ok(),
    }
}

struct Matcher<'a> {
    parts: &'a [Part],
    graph: &'a JobGraph,
    restored: &'a RestoredJob,
    /// The saved ids that no operator has claimed, by their full ids.
    unclaimed: BTreeMap<String, String>,
    /// The saved id of each operator that has found one, by its number.
    claimed: BTreeMap<u32, String>,
}

impl<'a> Matcher<'a> {
    fn claim(&mut self, operator: OperatorId, full_id: &str) -> bool {
        let Some(saved) = self.unclaimed.remove(full_id) else {
            return false;
        };
        self.claimed.insert(operator.0, saved);
        true
    }

    fn unmatched_parts(&self) -> Vec<&'a Part> {
        self.parts.iter().filter(|part| !self.claimed.contains_key(&part.operator.0)).collect()
    }

    /// Returns `true` if a part belongs to a pipeline that the checkpoint knows.
    fn has_saved_owner(&self, part: &Part) -> bool {
        part.owners.iter().any(|owner| self.restored.has_state_of(owner))
    }

    /// Matches equal full ids. That of any other operator than a part is its id.
    fn claim_by_owner(&mut self) {
        let graph = self.graph;
        for operator in (0..graph.operators.len() as u32).map(OperatorId) {
            let part = self.parts.iter().find(|part| part.operator == operator);
            let full_id = part.and_then(|part| part.full_ids().next());
            self.claim(operator, &full_id.unwrap_or_else(|| graph.uid(operator)));
        }
    }

    /// Matches the parts in front of which a source, or an operator with a uid, was added or removed.
    fn claim_by_common_owner(&mut self) {
        for part in self.unmatched_parts() {
            let saved_with = |wanted: String| {
                let has_it = |id: &str| saved_full_ids(self.restored, id).contains(&&*wanted);
                self.unclaimed.iter().find(|(_, id)| has_it(id)).map(|(full_id, _)| full_id.clone())
            };
            if let Some(full_id) = part.full_ids().find_map(saved_with) {
                self.claim(part.operator, &full_id);
            }
        }
    }

    /// Matches the state that an earlier version has saved, in its order, with the parts of pipelines that aren't new. Returns
    /// the names for which that is a guess.
    fn claim_by_order(&mut self) -> BTreeSet<String> {
        let graph = self.graph;
        let mut by_name: BTreeMap<&str, Vec<&Part>> = BTreeMap::new();
        for part in self.unmatched_parts() {
            by_name.entry(&graph.operators[part.operator.0 as usize].name).or_default().push(part);
        }

        let mut guessed = BTreeSet::new();
        for (name, mut parts) in by_name {
            let saved = self.saved_without_owner(name);
            let has_several = saved.len() > 1 || parts.len() > 1;
            parts.retain(|part| self.has_saved_owner(part));

            // Otherwise each saved id stays, and finds the part at its position.
            let is_matched = parts.len() == saved.len();
            if is_matched {
                for (part, id) in parts.iter().zip(&saved) {
                    self.claim(part.operator, id);
                }
            }
            if has_several && saved.len() > usize::from(is_matched) {
                guessed.insert(name.to_owned());
            }
        }
        guessed
    }

    /// Returns the unclaimed ids with this name that have no full id, in the order of their program.
    fn saved_without_owner(&self, name: &str) -> Vec<String> {
        let without_owner = self.unclaimed.iter().filter(|(full_id, id)| full_id == id);
        let by_position: BTreeMap<u32, String> = without_owner
            .filter_map(|(_, id)| Some((position_among(name, id)?, id.clone())))
            .collect();
        by_position.into_values().collect()
    }

    fn into_renames(self) -> Renames {
        let present = |operator: &u32| self.graph.uid(OperatorId(*operator));
        let mut renames: Renames =
            self.claimed.iter().map(|(operator, id)| (id.clone(), present(operator))).collect();
        renames.extend(self.edge_renames());
        renames.retain(|saved, present| saved != present);

        // State that nobody has claimed keeps its id, unless it would reach a stranger with that.
        let taken: BTreeSet<String> = renames.values().cloned().collect();
        let is_part = |id: &str| self.parts.iter().any(|part| self.graph.uid(part.operator) == id);
        for (full_id, id) in &self.unclaimed {
            if taken.contains(id) || is_part(id) && self.had_known_owner(id) {
                let unused =
                    if full_id == id { format!("{id} (earlier)") } else { full_id.clone() };
                renames.entry(id.clone()).or_insert(unused);
            }
        }
        renames
    }

    /// Returns `true` if a saved part had an owner with state. Any other owner may just have been renamed.
    fn had_known_owner(&self, id: &str) -> bool {
        let full_ids = saved_full_ids(self.restored, id);
        let mut owners = full_ids.iter().filter_map(|full_id| full_id.rsplit_once('/'));
        owners.any(|(owner, _)| self.restored.has_state_of(owner))
    }

    /// Returns the present names of the edges with records in flight, which contain the ids of the operators at their ends.
    fn edge_renames(&self) -> Renames {
        let mut earlier = self.graph.clone();
        for (number, operator) in (0..).zip(&mut earlier.operators) {
            let saved = self.claimed.get(&number).cloned();
            operator.uid = saved.or_else(|| Some(self.graph.uid(OperatorId(number))));
        }

        let edges = (0..self.graph.edges.len() as u32).map(EdgeId);
        let renames = edges.map(|edge| (earlier.edge_uid(edge), self.graph.edge_uid(edge)));
        renames.filter(|(saved, _)| self.restored.has_state_of(saved)).collect()
    }
}

#[cfg(test)]
mod tests;
