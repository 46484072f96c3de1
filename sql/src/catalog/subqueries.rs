//! Gives each subquery in an expression a column of its own, in a projection below the node that uses it.

use crate::functions::markers::{SUBQUERY, UNNEST};
use crate::problem::{PlanResult, refuse};
use datafusion_common::tree_node::{Transformed, TreeNode};
use datafusion_common::{Column, JoinType, Result};
use datafusion_expr::utils::{conjunction, split_conjunction_owned};
use datafusion_expr::{Expr, Filter, Join, LogicalPlan, Projection};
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

fn with_columns_below(node: LogicalPlan) -> PlanResult<LogicalPlan> {
    let mut input = Arc::new(node.inputs()[0].clone());

    let mut replace = |part: Expr| {
        let Expr::ScalarFunction(call) = &part else { return Ok(Transformed::no(part)) };
        if !is_marker(&part) {
            return Ok(Transformed::no(part));
        }

        let column = Column::from_name(format!("{SUBQUERY} {} {}", call.args[0], call.args[1]));
        if !input.schema().has_column(&column) {
            let columns = input.schema().columns().into_iter().map(Expr::from);
            let exprs = columns.chain([part.alias(&column.name)]).collect();
            input = LogicalPlan::Projection(Projection::try_new(exprs, input.clone())?).into();
        }
        Ok(Transformed::yes(column.into()))
    };
    let node = node.map_expressions(|expr| expr.transform_up(&mut replace))?.data;

    Ok(node.map_children(|_| Ok(Transformed::yes((*input).clone())))?.data)
}
