//! Gives each subquery in an expression a column of its own, in a projection below the node that uses it.

use crate::functions::markers::{SUBQUERY, UNNEST};
use crate::problem::{PlanResult, refuse};
use datafusion_common::tree_node::{Transformed, TreeNode};
use datafusion_common::{Column, JoinType, Result};
use datafusion_expr::utils::{conjunction, split_conjunction_owned};
use datafusion_expr::{
    BinaryExpr, Case, Expr, Filter, Join, LogicalPlan, Operator, Projection, lit,
};
use std::sync::Arc;

/// Returns `true` for a projection that appends the result of a subquery to the columns of its input.
pub fn is_subquery(node: &Projection) -> bool {
    matches!(node.expr.last(), Some(Expr::Alias(alias)) if alias.name.starts_with(SUBQUERY) && is_marker(&alias.expr))
}

pub fn with_own_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(plan.transform_up_with_subqueries(|node| Ok(Transformed::yes(hoisted(node)?)))?.data)
}

fn calls(expr: &Expr, name: &str) -> bool {
    let is_call = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if call.name() == name);
    expr.exists(|part| Ok(is_call(part))).unwrap_or(false)
}

fn is_marker(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == SUBQUERY)
}

fn hoisted(node: LogicalPlan) -> PlanResult<LogicalPlan> {
    let exprs = node.expressions();
    if !exprs.iter().any(|expr| calls(expr, SUBQUERY)) {
        return Ok(node);
    }

    if let LogicalPlan::Filter(filter) = &node {
        check_using(filter)?;
    }

    match node {
        // The plan of a view has been here before.
        LogicalPlan::Projection(ref projection) if is_subquery(projection) => Ok(node),
        _ if exprs.iter().any(|expr| calls(expr, UNNEST)) => {
            refuse!(near: "UNNEST", "UNNEST can't take a subquery; select that as a column first")
        }
        LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => with_columns_below(node),
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => {
            // These pass on all columns of their input.
            let schema = node.schema().clone();
            let wider = with_columns_below(node)?.recompute_schema()?;

            let mut columns = wider.schema().columns();
            columns.retain(|column| !column.name.starts_with(SUBQUERY));
            let columns = columns.into_iter().map(Expr::from).collect();
            Ok(LogicalPlan::Projection(Projection::try_new_with_schema(
                columns,
                wider.into(),
                schema,
            )?))
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => hoisted(filtered(join)?),
        LogicalPlan::Join(_) => {
            refuse!(near: "ON", "the condition of an outer join can't have a subquery; apply it to one side before the join")
        }
        _ => refuse!(near: "SELECT", "VALUES and LIMIT can't have a subquery; use SELECT"),
    }
}

/// Moves the conditions with subqueries from an inner join into a filter after it.
fn filtered(mut join: Join) -> PlanResult<LogicalPlan> {
    let conditions = join.filter.take().into_iter().flat_map(split_conjunction_owned);
    let (above, within): (Vec<_>, Vec<_>) = conditions.partition(|part| calls(part, SUBQUERY));

    join.filter = conjunction(within);
    let above = conjunction(above).expect("it has a subquery");
    Ok(LogicalPlan::Filter(Filter::try_new(above, LogicalPlan::Join(join).into())?))
}

/// Refuses a `USING` that the planner would also apply to the `*` of the outer query, and so drop one of its columns.
fn check_using(filter: &Filter) -> PlanResult {
    let own = filter.input.using_columns()?;
    let all = LogicalPlan::Filter(filter.clone()).using_columns()?;
    let mut dropped =
        all.iter().filter(|set| !own.contains(set)).filter_map(|set| set.iter().max());

    if dropped.any(|column| filter.input.schema().has_column(column)) {
        refuse!(near: "USING", "a subquery joins a table with USING that its outer query reads too; give it another alias, or write ON");
    }
    Ok(())
}

fn with_columns_below(node: LogicalPlan) -> PlanResult<LogicalPlan> {
    let mut below = Below { input: Arc::new(node.inputs()[0].clone()), added: Vec::new() };

    // The parts of a filter apply one after the other anyway.
    let is_filter = matches!(node, LogicalPlan::Filter(_));
    let node = node.map_expressions(|expr| {
        let parts = if is_filter { split_conjunction_owned(expr) } else { vec![expr] };
        let parts = parts.into_iter().map(|part| below.replace(part, &[]));
        let all = conjunction(parts.collect::<Result<Vec<_>>>()?).expect("there is a part");
        Ok(Transformed::yes(all))
    })?;

    Ok(node.data.map_children(|_| Ok(Transformed::yes((*below.input).clone())))?.data)
}

/// The input of a node, with the columns for its subqueries so far.
struct Below {
    input: Arc<LogicalPlan>,
    added: Vec<(Expr, Column)>,
}

impl Below {
    /// Replaces the subqueries in an expression that is computed only if all `guards` hold.
    fn replace(&mut self, expr: Expr, guards: &[Expr]) -> Result<Expr> {
        if !calls(&expr, SUBQUERY) {
            return Ok(expr);
        }

        // Parts are visited in their order, so the guards of each can use those before it.
        let shape = expr.clone();
        let mut earlier = Vec::new();
        let replaced = expr.map_children(|part| {
            let guards = [guards, &guards_of_next(&shape, &earlier)].concat();
            let part = self.replace(part, &guards)?;
            earlier.push(part.clone());
            Ok(Transformed::yes(part))
        })?;

        match replaced.data {
            Expr::ScalarFunction(mut marker) if marker.name() == SUBQUERY => {
                marker.args.push(conjunction(guards.to_vec()).unwrap_or(lit(true)));
                self.column_for(Expr::ScalarFunction(marker))
            }
            other => Ok(other),
        }
    }

    fn column_for(&mut self, marker: Expr) -> Result<Expr> {
        if let Some((_, column)) = self.added.iter().find(|(known, _)| *known == marker) {
            return Ok(column.clone().into());
        }

        let column = Column::from_name(format!("{SUBQUERY} {}", self.added.len()));
        let columns = self.input.schema().columns().into_iter().map(Expr::from);
        let exprs = columns.chain([marker.clone().alias(&column.name)]).collect();
        self.input =
            LogicalPlan::Projection(Projection::try_new(exprs, self.input.clone())?).into();

        self.added.push((marker, column.clone()));
        Ok(column.into())
    }
}

/// Returns the conditions under which an expression computes the part that follows the `earlier` ones.
fn guards_of_next(whole: &Expr, earlier: &[Expr]) -> Vec<Expr> {
    // The parts of a choice are conditions and results in turn.
    let of_choice = |subject: Option<&Expr>, parts: &[Expr]| {
        let guard = |branch: &[Expr]| {
            let condition =
                subject.map_or(branch[0].clone(), |value| value.clone().eq(branch[0].clone()));
            if branch.len() == 1 { condition.is_true() } else { condition.is_not_true() }
        };
        parts.chunks(2).map(guard).collect()
    };

    match (whole, earlier) {
        (Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }), [left]) => {
            vec![left.clone().is_not_false()]
        }
        (Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }), [left]) => {
            vec![left.clone().is_not_true()]
        }
        (Expr::Case(Case { expr: Some(_), .. }), [subject, parts @ ..]) => {
            of_choice(Some(subject), parts)
        }
        (Expr::Case(_), parts) => of_choice(None, parts),
        (Expr::ScalarFunction(call), parts) if call.name() == "if" => of_choice(None, parts),
        _ => Vec::new(),
    }
}
