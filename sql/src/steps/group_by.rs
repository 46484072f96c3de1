//! Reads the keys and the aggregates of a `GROUP BY`.

use super::columns::{arguments_of, reference};
use super::grouping_sets::{Sets, grouping};
use super::{Planner, Relation, Step};
use crate::functions::markers::{END_OF_KEYS, GROUPING, WINDOW_BOUNDS};
use crate::problem::{PlanResult, refuse};
use datafusion_expr::utils::grouping_set_to_exprlist;
use datafusion_expr::{Expr, LogicalPlan, logical_plan};

/// Returns the arguments of `GROUPING`, which the planner lists among the aggregates.
fn arguments_of_grouping(aggregate: &Expr) -> Option<&[Expr]> {
    let Expr::AggregateFunction(call) = aggregate else { return None };
    arguments_of(call.params.args.first()?, GROUPING)
}

impl Planner<'_> {
    pub(super) fn group_by(&mut self, node: &logical_plan::Aggregate) -> PlanResult<Relation> {
        let input = self.lower(&node.input, Vec::new())?;
        self.group(input, node)
    }

    /// Groups the input of a node. Its outputs after the node's columns are further keys, and come last in the result too.
    pub(super) fn group(
        &mut self,
        input: Relation,
        node: &logical_plan::Aggregate,
    ) -> PlanResult<Relation> {
        // A key that is written twice has only one column.
        let columns: Vec<_> =
            grouping_set_to_exprlist(&node.group_expr)?.into_iter().cloned().collect();
        let end = columns.iter().position(|key| arguments_of(key, END_OF_KEYS).is_some());
        let (written, implied) = columns.split_at(end.unwrap_or(columns.len()));

        let further = node.input.schema().fields().len()..input.outputs.len();
        let (mut input, mut keys) = self.bind_keys(input, written, &node.input)?;
        keys.extend_from_slice(&input.outputs[further]);

        let mut calls = Vec::new();
        for value in node.aggr_expr.iter().filter(|value| arguments_of_grouping(value).is_none()) {
            let Expr::AggregateFunction(call) = input.bind(value, &node.input)? else {
                unreachable!("the planner lists only calls")
            };
            calls.push(self.call(&call, &input.traits)?);
        }

        let sets = Sets::of(node, written);
        if let Some(sets) = &sets {
            input = self.copied_for(sets, input, &mut keys, &mut calls)?;
        }
        let key_count = keys.len();
        let mut relation = self.aggregate(input, keys, calls, "")?;

        let mut results = relation.outputs.split_off(key_count).into_iter();
        let number = relation.outputs.pop_if(|_| sets.is_some());
        let further = relation.outputs.split_off(written.len());

        // The planner lets a query select columns that follow from its keys. Flink doesn't, and neither do we.
        relation.outputs.extend(implied.iter().map(|_| implied[0].clone()));
        for value in &node.aggr_expr {
            relation.outputs.push(match arguments_of_grouping(value) {
                Some(keys) => grouping(keys, written, sets.as_ref().zip(number.as_ref()))?,
                None => results.next().expect("each call has a result"),
            });
        }
        relation.outputs.extend(further);
        Ok(relation)
    }

    /// Returns the keys, and the input with the windows that they name.
    fn bind_keys(
        &mut self,
        mut input: Relation,
        written: &[Expr],
        plan: &LogicalPlan,
    ) -> PlanResult<(Relation, Vec<Expr>)> {
        let is_window = |key: &&Expr| arguments_of(key, WINDOW_BOUNDS[0]).is_some();
        match written.iter().filter(is_window).collect::<Vec<_>>()[..] {
            [] => {}
            [marker] => {
                let marker = input.bind(marker, plan)?;
                input = self.windows(input, &marker, false)?;
            }
            _ => {
                refuse!(near: "GROUP", "a GROUP BY has only one window; put the other into a subquery")
            }
        }

        let bind_key = |key: &Expr| match WINDOW_BOUNDS
            .iter()
            .position(|bound| arguments_of(key, bound).is_some())
        {
            Some(index) if let Step::Windows(step) = &*input.step => {
                Ok(reference(step.bounds[index]))
            }
            _ => input.bind(key, plan),
        };
        let keys = written.iter().map(bind_key).collect::<PlanResult<_>>()?;
        Ok((input, keys))
    }
}
