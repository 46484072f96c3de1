//! Tells whether two columns have the same value. Their ids don't, because a value can be selected twice. Nor do their names:
//! the `count(*)` of one step has the name of that of the next. But stored state is found by names, so an edit must not mix
//! such values up.

use super::Planner;
use super::columns::{Id, id_of, reference};
use arrow::datatypes::TimeUnit;
use datafusion_common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion_expr::Expr;
use std::collections::BTreeMap;
use tidegate::operator::StateParameters;

/// Returns the origin of an aggregate, rank or window from the step of a [level](super::Traits::level).
pub fn level(number: usize) -> String {
    format!("level {number}")
}

impl Planner<'_> {
    /// Returns an expression with the original of each column, so that equal values have equal expressions.
    pub(super) fn in_originals(&self, value: &Expr) -> Expr {
        let replaced = value.clone().transform_up(|part| {
            Ok(match &part {
                Expr::Column(column) => Transformed::yes(reference(self.original(id_of(column)))),
                _ => Transformed::no(part),
            })
        });
        replaced.expect("the visitor doesn't fail").data
    }

    /// Returns the first column of the same step that has the same value.
    pub(super) fn original(&self, id: Id) -> Id {
        self.columns[id].copy_of.unwrap_or(id)
    }

    /// Notes which of the columns of a step are copies: those whose definition an earlier one has.
    pub(super) fn find_copies<T: PartialEq>(&mut self, ids: &[Id], definitions: &[T]) {
        for (index, id) in ids.iter().enumerate() {
            let first = definitions[..index].iter().position(|other| *other == definitions[index]);
            self.columns[*id].copy_of = first.map(|first| ids[first]);
        }
    }

    /// Returns the origins of the columns in a value, from left to right.
    pub(super) fn origin_of(&self, value: &Expr) -> Vec<String> {
        let mut origin = Vec::new();
        let visited = value.apply(|part| {
            if let Expr::Column(column) = part {
                origin.extend_from_slice(&self.columns[id_of(column)].origin);
            }
            Ok(TreeNodeRecursion::Continue)
        });
        visited.expect("the visitor doesn't fail");
        origin
    }

    /// Returns the parameters that refuse an edit after which a name among `values` means another value. `kind` tells the lists
    /// of one step apart.
    pub(super) fn origins(&self, kind: &str, values: &[Expr]) -> StateParameters {
        let mut by_name: BTreeMap<String, Vec<Expr>> = BTreeMap::new();
        for value in values {
            by_name.entry(self.name_of(value)).or_default().push(self.in_originals(value));
        }

        let mut parameters = StateParameters::default();
        for (name, namesakes) in by_name {
            let origin = self.describe_namesakes(&namesakes);
            parameters = parameters.fixed(&format!("source of {kind}{name}"), origin);
        }
        parameters
    }

    /// Describes the values that have one name, in the order in which they get their slots. Checkpoints contain this text.
    fn describe_namesakes(&self, namesakes: &[Expr]) -> String {
        // A copy shares the slot of its original.
        if namesakes.iter().all(|other| *other == namesakes[0]) {
            return self.describe_value(&namesakes[0]);
        }

        // A name also leaves out that a time is cut for its target.
        let describe = |value: &Expr| {
            let unit = match self.unit_of(value) {
                Some(TimeUnit::Second) => " in seconds",
                Some(TimeUnit::Millisecond) => " in milliseconds",
                _ => "",
            };
            self.describe_value(value) + unit
        };
        namesakes.iter().map(describe).collect::<Vec<_>>().join("; ")
    }

    fn describe_value(&self, value: &Expr) -> String {
        let origin = self.origin_of(value);
        if origin.is_empty() { "the input".to_owned() } else { origin.join(", ") }
    }
}
