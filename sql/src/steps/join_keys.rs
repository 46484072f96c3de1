//! Finds the keys of joins that are not written as an equality between their two sides.
//!
//! Version 0.1.1 didn't, and its state fits only the plan [as written](JoinPlan::AsWritten).

use super::columns::conjuncts;
use super::join::JoinStep;
use super::{Planner, Relation};
use crate::problem::PlanResult;
use crate::settings::{JOIN_PLAN, JoinPlan};
use arrow::datatypes::DataType;
use datafusion_common::JoinType;
use datafusion_expr::utils::split_binary;
use datafusion_expr::{
    BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr, logical_plan,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The tables that each part of an equality reads, by their positions after `FROM`.
type Link = [BTreeSet<usize>; 2];

fn as_equality(condition: &Expr) -> Option<[&Expr; 2]> {
    match condition {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Eq | Operator::IsNotDistinctFrom,
            right,
        }) => Some([left, right]),
        _ => None,
    }
}

/// Returns the equalities that hold whenever a condition does.
fn implied_by(condition: &Expr) -> Vec<Expr> {
    if matches!(condition, Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, .. })) {
        return vec![condition.clone()];
    }

    let branches: Vec<_> =
        split_binary(condition, Operator::Or).into_iter().map(conjuncts).collect();
    let mut implied = Vec::new();
    // Another condition may guard a computation, which would fail as a key.
    let candidates = branches.iter().flatten().filter_map(as_equality);
    for mut pair in candidates.filter(|pair| matches!(pair, [Expr::Column(_), Expr::Column(_)])) {
        pair.sort_by_key(ToString::to_string);
        let [one, other] = pair;
        let compared = |operator| {
            [
                binary_expr(one.clone(), operator, other.clone()),
                binary_expr(other.clone(), operator, one.clone()),
            ]
        };
        let has =
            |branch: &[Expr], operator| compared(operator).iter().any(|form| branch.contains(form));
        let are_null =
            |branch: &[Expr]| pair.iter().all(|part| branch.contains(&(*part).clone().is_null()));

        let mut others = branches.iter().filter(|branch| !has(branch, Operator::Eq)).peekable();
        let operator =
            if others.peek().is_none() { Operator::Eq } else { Operator::IsNotDistinctFrom };
        let [equality, _] = compared(operator);
        if others.all(|branch| are_null(branch) || has(branch, operator))
            && !implied.contains(&equality)
        {
            implied.push(equality);
        }
    }
    implied
}

/// Returns the inputs that have commas between them; none if the join has a condition of its own.
fn tables_of(node: &logical_plan::Join) -> Vec<&Arc<LogicalPlan>> {
    if node.join_type != JoinType::Inner || node.filter.is_some() || !node.on.is_empty() {
        return Vec::new();
    }

    let mut tables =
        if let LogicalPlan::Join(left) = &*node.left { tables_of(left) } else { Vec::new() };
    if tables.is_empty() {
        tables.push(&node.left);
    }
    tables.push(&node.right);
    tables
}

fn links_between(tables: &[&Arc<LogicalPlan>], conditions: &[Expr]) -> Vec<Link> {
    let read_by = |part: &Expr| -> BTreeSet<usize> {
        let owner = |column| tables.iter().position(|table| table.schema().has_column(column));
        part.column_refs().into_iter().filter_map(owner).collect()
    };

    let mut links = Vec::new();
    for condition in conditions {
        // A condition that reads a further table applies only in a later join.
        let equalities = implied_by(condition)
            .into_iter()
            .filter(|equality| read_by(equality) == read_by(condition));
        links.extend(equalities.filter_map(|equality| Some(as_equality(&equality)?.map(read_by))));
    }
    links
}

/// Returns `true` for a bound on the distance of two times. In another order of the tables, it might not limit their state.
fn compares_times(condition: &Expr, node: &logical_plan::Join) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return false };
    let has_time = |part: &Expr| {
        let mut indexes = part
            .column_refs()
            .into_iter()
            .filter_map(|column| node.schema.maybe_index_of_column(column));
        indexes.any(|index| matches!(node.schema.field(index).data_type(), DataType::Timestamp(..)))
    };
    matches!(op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
        && has_time(left)
        && has_time(right)
}

/// Divides tables into groups in which each has a key to those before it. Otherwise they keep their order.
fn linked_groups(tables: usize, links: &[Link]) -> Vec<Vec<usize>> {
    let mut groups = Vec::new();
    let mut left = BTreeSet::from_iter(0..tables);
    while let Some(first) = left.pop_first() {
        let mut group = vec![first];
        loop {
            let both_ways = links.iter().flat_map(|[one, other]| [(one, other), (other, one)]);
            let usable = both_ways.filter(|(known, new)| {
                new.len() == 1
                    && !known.is_empty()
                    && known.iter().all(|table| group.contains(table))
            });
            let Some(next) =
                usable.flat_map(|(_, new)| new).filter(|table| left.contains(table)).min()
            else {
                break;
            };
            left.remove(next);
            group.push(*next);
        }
        groups.push(group);
    }
    groups
}

fn cross_join(mut inputs: Vec<Arc<LogicalPlan>>) -> PlanResult<Arc<LogicalPlan>> {
    let mut joined = LogicalPlanBuilder::from(inputs.remove(0));
    for input in inputs {
        joined = joined.cross_join(Arc::unwrap_or_clone(input))?;
    }
    Ok(Arc::new(joined.build()?))
}

impl Planner<'_> {
    /// Joins tables with commas between them in an order that has keys. Returns `None` if that is their order already.
    pub(super) fn reordered(
        &mut self,
        node: &logical_plan::Join,
        conditions: &[Expr],
    ) -> PlanResult<Option<Relation>> {
        let tables = tables_of(node);
        let may_be_interval = conditions.iter().any(|condition| compares_times(condition, node));
        if tables.len() < 3 || may_be_interval || self.join_plan == JoinPlan::AsWritten {
            return Ok(None);
        }

        let groups = linked_groups(tables.len(), &links_between(&tables, conditions));
        let order = groups.concat();
        if order.is_sorted() && groups[1..].iter().all(|group| group.len() == 1) {
            return Ok(None);
        }
        self.has_found_keys = true;

        let join_group = |group: &Vec<usize>| {
            cross_join(group.iter().map(|table| tables[*table].clone()).collect())
        };
        let plan = cross_join(groups.iter().map(join_group).collect::<PlanResult<_>>()?)?;
        let mut relation = self.lower(&plan, conditions.to_vec())?;

        // Later steps expect the columns in the order of the text.
        let mut outputs = vec![Vec::new(); tables.len()];
        for table in order {
            outputs[table].extend(relation.outputs.drain(..tables[table].schema().fields().len()));
        }
        Ok(Some(Relation { outputs: outputs.concat(), ..relation }))
    }

    pub(super) fn warn_if_keyless(&mut self, JoinStep { sides: [left, right], .. }: &JoinStep) {
        if !left.keys.is_empty() {
            return;
        }

        let mut warning = format!(
            "the join of {} with {} has no key, so one subtask builds all pairs of their rows; unless one side is small, add an \
             equality between them",
            left.input.traits.tables, right.input.traits.tables
        );
        if self.join_plan == JoinPlan::AsWritten {
            warning +=
                &format!(", or let a new job look for one with SET '{JOIN_PLAN}' = 'by-keys'");
        }
        self.warnings.push(warning);
    }

    /// Adds the keys that the remaining conditions imply. Those conditions stay.
    pub(super) fn add_implied_keys(&mut self, step: &mut JoinStep) -> PlanResult {
        if self.join_plan == JoinPlan::AsWritten {
            return Ok(());
        }

        // Without a key, the first condition is computed for all rows anyway.
        let unguarded = step
            .conditions
            .first()
            .filter(|first| step.sides[0].keys.is_empty() && as_equality(first).is_some());
        let others = step.conditions.iter().skip(unguarded.iter().len());

        let mut found = Vec::new();
        for equality in unguarded.cloned().into_iter().chain(others.flat_map(implied_by)) {
            if let Some((left, operator, right)) = step.comparison(&equality) {
                found.push((
                    operator == Operator::IsNotDistinctFrom,
                    self.below_step(&[left.clone(), right.clone()])?,
                ));
            }
        }
        found.sort_by_cached_key(|(is_nullable, pair)| (*is_nullable, self.names_of(pair)));

        for (is_nullable, pair) in found {
            self.add_key(step, pair)?;
            step.nullable_keys += usize::from(is_nullable);
            self.has_found_keys = true;
        }
        Ok(())
    }
}
