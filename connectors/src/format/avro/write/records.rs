//! Chooses among the records of a union by the fields of a value. An untagged enum or a map has no name that could.

use super::super::schema::{Kind, Node, NodeId};
use super::Output;
use crate::mapping::misfit::{Cause, Misfit, Result};
use serde::Serialize;
use std::any::type_name;

/// The most branches that may fail for one record. Each level of a recursive schema could double their number.
const MAX_FAILED_TRIALS: u32 = 100_000;

#[derive(Default)]
pub(super) struct Trials {
    /// While only names are compared and no values are written, the number of fields that were found.
    pub names_found: Option<usize>,
    failed: u32,
}

/// The ways in which the names of a value fit a branch, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// Both are maps, so the names are data.
    SameKind,
    Exact,
    AsMap,
    WithDefaults,
}

struct Candidate<'a> {
    fit: Fit,
    index: usize,
    node: &'a Node,
}

impl<'a> Output<'a> {
    /// Writes the branch that has exactly the value's fields, or else the only one that fits.
    #[inline(never)]
    pub(super) fn write_by_fields<T: Serialize + ?Sized>(
        &mut self,
        branches: &[NodeId],
        value: &T,
    ) -> Result<()> {
        let mut candidates = Vec::new();
        for (index, id) in branches.iter().enumerate() {
            let node = &self.nodes[*id];
            if let Some(fit) = self.compare_names(node, value) {
                candidates.push(Candidate { fit, index, node });
            }
        }
        if !self.is_default {
            candidates.sort_by_key(|candidate| candidate.fit);
        }

        let mut first_misfit = None;
        for equals in candidates.chunk_by(|candidate, next| candidate.fit == next.fit) {
            let mut written = Vec::new();
            for candidate in equals {
                match self.try_branch(candidate.index, candidate.node, value) {
                    // The default of a union is for the first branch that fits.
                    Ok(()) if self.is_default => return Ok(()),
                    Ok(()) => written.push(&*candidate.node.name),
                    Err(misfit) if misfit.cause() == Cause::Ambiguous => return Err(misfit),
                    Err(misfit) => {
                        self.trials.failed += 1;
                        first_misfit.get_or_insert(misfit);
                    }
                }
            }

            if self.trials.failed > MAX_FAILED_TRIALS {
                return Err(ambiguous("too many records of unions have the same fields"));
            }
            match written.len() {
                0 => {}
                1 => return Ok(()),
                _ => {
                    return Err(ambiguous(&format!(
                        "the value fits {} equally",
                        written.join(" and ")
                    )));
                }
            }
        }

        Err(first_misfit.unwrap_or_else(|| {
            Misfit::mismatch("no record of the union has all fields of the value")
        }))
    }

    fn compare_names<T: Serialize + ?Sized>(&mut self, node: &'a Node, value: &T) -> Option<Fit> {
        let fields = match &node.kind {
            Kind::Record(fields) => fields,
            Kind::Map(_) if is_map::<T>() => return Some(Fit::SameKind),
            Kind::Map(_) => return Some(Fit::AsMap),
            _ => return None,
        };

        let start = self.bytes.len();
        self.trials.names_found = Some(0);
        let has_all = self.try_branch(0, node, value).is_ok();
        let is_exact = self.trials.names_found.take() == Some(fields.len());
        self.bytes.truncate(start);

        has_all.then_some(if is_exact { Fit::Exact } else { Fit::WithDefaults })
    }

    /// Writes a branch. An error leaves no trace.
    fn try_branch<T: Serialize + ?Sized>(
        &mut self,
        index: usize,
        node: &'a Node,
        value: &T,
    ) -> Result<()> {
        let Output { depth, is_default, .. } = *self;
        let start = self.bytes.len();
        let first_span = self.spans.len();

        self.long(index as i64);
        value.serialize(self.slot(node)).inspect_err(|_| {
            self.bytes.truncate(start);
            self.spans.truncate(first_span);
            self.depth = depth;
            self.is_default = is_default;
        })
    }
}

/// Returns `true` for types such as `HashMap`. For serde, a JSON object and a flattened struct are maps, too.
fn is_map<T: ?Sized>() -> bool {
    type_name::<T>()
        .split_once('<')
        .is_some_and(|(path, _)| path.ends_with("Map") && !path.contains("serde_json"))
}

#[cold]
fn ambiguous(reason: &str) -> Misfit {
    Misfit::new(
        Cause::Ambiguous,
        format_args!("{reason}; use an enum whose variants have the names of the records"),
    )
}
