//! Plans a join with `UNNEST` as the columns of its left side, followed by markers, which the steps recognise.

use crate::functions::markers::{UNNEST, unnested_columns};
use crate::parse::{is_unnest, values_of};
use crate::problem::{PlanResult, refuse};
use crate::row::types;
use arrow::datatypes::DataType;
use datafusion_common::{Result, TableReference};
use datafusion_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, lit};
use datafusion_sql::sqlparser::ast::{Join, JoinConstraint, JoinOperator, TableAlias, TableFactor};

#[derive(Debug)]
pub struct UnnestPlanner;

impl RelationPlanner for UnnestPlanner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let (plan, alias) = match relation {
            TableFactor::NestedJoin { table_with_joins: mut tables, alias } if matches!(&tables.joins[..], [join] if is_unnest(&join.relation)) =>
            {
                let join = tables.joins.remove(0);
                (joined(context.plan(tables.relation)?, join, context)?, alias)
            }
            alone if is_unnest(&alone) => {
                (unnested(LogicalPlanBuilder::empty(true).build()?, alone, false, context)?, None)
            }
            other => return Ok(RelationPlanning::Original(Box::new(other))),
        };
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias))))
    }
}

fn joined(
    left: LogicalPlan,
    join: Join,
    context: &mut dyn RelationPlannerContext,
) -> PlanResult<LogicalPlan> {
    use JoinConstraint::On;
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};

    match join.join_operator {
        CrossJoin(_) => unnested(left, join.relation, false, context),
        Left(On(always)) | LeftOuter(On(always))
            if matches!(&*always.to_string(), "true" | "1 = 1") =>
        {
            unnested(left, join.relation, true, context)
        }
        Join(On(condition)) | Inner(On(condition)) => {
            let rows = unnested(left, join.relation, false, context)?;
            let condition = context.sql_to_expr(condition, rows.schema())?;
            Ok(LogicalPlanBuilder::from(rows).filter(condition)?.build()?)
        }
        _ => {
            refuse!(near: "UNNEST", "this join with UNNEST is not supported; write CROSS JOIN, or LEFT JOIN with ON TRUE, and filter in WHERE")
        }
    }
}

fn unnested(
    left: LogicalPlan,
    call: TableFactor,
    is_outer: bool,
    context: &mut dyn RelationPlannerContext,
) -> PlanResult<LogicalPlan> {
    let TableFactor::Table { args: Some(list), alias, with_ordinality, .. } = call else {
        unreachable!("it is an UNNEST")
    };
    let Ok([collection]) = <[_; 1]>::try_from(values_of(&list.args)) else {
        refuse!(near: "UNNEST", "UNNEST takes one ARRAY or MAP; for several, add WITH ORDINALITY and index the others");
    };
    let collection = context.sql_to_expr(collection, left.schema())?;
    let names =
        column_names(&collection.get_type(left.schema())?, with_ordinality, alias.as_ref())?;

    let marker = context.context_provider().get_function_meta(UNNEST).expect("it is built in");
    let table = TableReference::bare(alias.map_or(UNNEST.to_owned(), |alias| alias.name.value));
    let markers = (0_i64..).zip(names).map(|(index, name)| {
        let value = marker.call(vec![collection.clone(), lit(index), lit(is_outer)]);
        value.alias_qualified(Some(table.clone()), name)
    });

    let columns: Vec<_> =
        left.schema().columns().into_iter().map(Expr::from).chain(markers).collect();
    Ok(LogicalPlanBuilder::from(left).project(columns)?.build()?)
}

fn column_names(
    collection: &DataType,
    has_ordinality: bool,
    alias: Option<&TableAlias>,
) -> PlanResult<Vec<String>> {
    let mut names: Vec<_> =
        unnested_columns(collection)?.iter().map(|column| column.name().clone()).collect();
    if !has_ordinality {
        names.pop();
    }

    match alias {
        Some(alias) if alias.columns.len() == names.len() => {
            Ok(alias.columns.iter().map(|column| column.name.value.clone()).collect())
        }
        Some(alias) if !alias.columns.is_empty() => {
            refuse!(near: "UNNEST", "this UNNEST has the columns ({}); give its alias a name for each", names.join(", "))
        }
        Some(alias) if names == [types::ITEM] => Ok(vec![alias.name.value.clone()]),
        _ => Ok(names),
    }
}
