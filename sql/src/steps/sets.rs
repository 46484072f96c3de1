//! `INTERSECT` and `EXCEPT`: a union of both sides, and two counts for each different row.

use super::columns::case;
use super::{Planner, Relation, Step};
use crate::functions::aggregates::Aggregate;
use crate::functions::markers::SET_OPERATIONS;
use crate::problem::PlanResult;
use datafusion_common::ScalarValue;
use datafusion_expr::{LogicalPlan, Union, lit};

/// Returns the operation that the parser has written as this union, such as `EXCEPT ALL`.
pub fn operation_of(node: &Union) -> Option<&str> {
    let LogicalPlan::Projection(all) = &**node.inputs.get(1)? else { return None };
    let LogicalPlan::SubqueryAlias(second) = &*all.input else { return None };
    let name = second.alias.table();
    SET_OPERATIONS.contains(&name).then(|| &name[1..])
}

impl Planner<'_> {
    pub(super) fn set_operation(&mut self, node: &Union, operation: &str) -> PlanResult<Relation> {
        let (word, keeps_repeats) =
            operation.strip_suffix(" ALL").map_or((operation, false), |word| (word, true));
        let sides =
            [self.lower(&node.inputs[0], Vec::new())?, self.lower(&node.inputs[1], Vec::new())?];
        let are_final = sides.iter().all(|side| !side.traits.changes);

        let mut rows = self.counted_sides(sides, word)?;
        let second = rows.outputs.pop().expect("it has two counts");
        let first = rows.outputs.pop().expect("it has two counts");

        let is_intersection = word == "INTERSECT";
        if keeps_repeats {
            let count = if is_intersection {
                case(first.clone().lt(second.clone()), first, Some(second))
            } else {
                first - second
            };
            rows = self.repeated(rows, count, &format!("the copies of {operation}"))?;
            rows.outputs.pop();
        } else {
            let none = lit(0_i64);
            rows.filters.push(first.gt(none.clone()));
            rows.filters.push(if is_intersection { second.gt(none) } else { second.eq(none) });
        }

        if is_intersection && are_final && rows.traits.changes {
            return self.only_growing(rows);
        }
        Ok(rows)
    }

    /// Returns each different row, followed by how often each side has it.
    fn counted_sides(&mut self, mut sides: [Relation; 2], word: &str) -> PlanResult<Relation> {
        // With these names, an edit can't swap the sides unnoticed.
        let names = [("first", &sides[0]), ("second", &sides[1])]
            .map(|(place, side)| format!("the {place} query, of {}", self.describe_rows(side)));

        let absent = lit(ScalarValue::Int64(None));
        sides[0].outputs.extend([lit(1_i64), absent.clone()]);
        sides[1].outputs.extend([absent, lit(1_i64)]);
        let both = self.union_of(sides.into()).map_err(|problem| problem.near_instead(word))?;

        let (keys, marks) = both.outputs.split_at(both.outputs.len() - names.len());
        let keys = keys.to_vec();
        let mut calls = Vec::new();
        for (mark, name) in marks.iter().zip(names) {
            self.rename(mark, name);
            calls.push(self.plain_call(Aggregate::Count, mark, &both)?);
        }
        self.aggregate(both, keys, calls, &word.to_lowercase())
    }

    /// Describes the tables and conditions of some rows, as far as no step with state does. Checkpoints contain this text.
    fn describe_rows(&self, rows: &Relation) -> String {
        let tables = match &*rows.step {
            Step::Union(branches, _) => {
                let described: Vec<_> =
                    branches.iter().map(|one| self.describe_rows(one)).collect();
                format!("({})", described.join(" and "))
            }
            _ => rows.traits.tables.clone(),
        };

        if rows.filters.is_empty() {
            return tables;
        }
        format!("{tables} where {}", self.names_of(&rows.filters))
    }
}
