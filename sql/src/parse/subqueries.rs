//! Turns subqueries in expressions, `INTERSECT` and `EXCEPT` into forms with markers, which the steps recognise.

use super::dialect::Flink;
use super::nodes::{alias, arguments_of, call, name_of, not_if, number, text, values_of};
use super::position;
use crate::functions::markers::{SET_OPERATIONS, SUBQUERY};
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::ast::BinaryOperator::{self, Eq, Gt, GtEq, Lt, LtEq, NotEq};
use datafusion_sql::sqlparser::ast::{
    Expr, Ident, Query, SetExpr, SetOperator, SetQuantifier, Spanned, TableFactor,
};
use datafusion_sql::sqlparser::parser::Parser;

/// Returns the marker for a node with a subquery, whose parts have been rewritten.
pub fn marked(node: &Expr) -> PlanResult<Option<Expr>> {
    Ok(Some(match node {
        Expr::Subquery(query) => marker(query, node.clone(), Vec::new()),
        Expr::Exists { subquery, negated } => {
            not_if(*negated, marker(subquery, exists(subquery), Vec::new()))
        }
        Expr::InSubquery { expr, subquery, negated } => not_if(*negated, any(expr, &Eq, subquery)?),
        Expr::AnyOp { left, compare_op, right, .. } => any(left, compare_op, &query_in(right)?)?,
        Expr::AllOp { left, compare_op, right } => {
            not_if(true, any(left, &opposite(compare_op)?, &query_in(right)?)?)
        }
        _ => return Ok(None),
    }))
}

fn marker(query: &Query, carrier: Expr, comparison: Vec<Expr>) -> Expr {
    let start = query.span().start;
    call(SUBQUERY, [vec![number(start.line), number(start.column), carrier], comparison].concat())
}

/// Only in this form does the planner take a subquery with several columns.
fn exists(query: &Query) -> Expr {
    Expr::Exists { subquery: query.clone().into(), negated: false }
}

fn any(left: &Expr, operator: &BinaryOperator, query: &Query) -> PlanResult<Expr> {
    opposite(operator)?;
    let values = match left {
        // The user has written a list in plain brackets.
        Expr::Function(list) if name_of(list) == "row" && position(list.name.span()).is_none() => {
            values_of(arguments_of(list))
        }
        value => vec![value.clone()],
    };
    if values.len() != 1 && *operator != Eq {
        refuse!("a list of values can only be IN or NOT IN a subquery; for others, use EXISTS");
    }

    Ok(marker(query, exists(query), [vec![text(&operator.to_string())], values].concat()))
}

fn opposite(operator: &BinaryOperator) -> PlanResult<BinaryOperator> {
    let pairs = [(Eq, NotEq), (Lt, GtEq), (Gt, LtEq)];
    let mut both_ways = pairs.iter().flat_map(|(one, other)| [(one, other), (other, one)]);
    match both_ways.find(|(one, _)| *one == operator) {
        Some((_, other)) => Ok(other.clone()),
        None => refuse!("ANY and ALL follow one of =, <>, <, <=, > and >="),
    }
}

/// Returns the subquery after `ANY` or `ALL`, which has been taken for a single value.
fn query_in(right: &Expr) -> PlanResult<Query> {
    match right {
        Expr::Nested(inner) => query_in(inner),
        Expr::Function(marker)
            if let [_, _, Expr::Subquery(query)] = &values_of(arguments_of(marker))[..] =>
        {
            Ok((**query).clone())
        }
        _ => refuse!("ANY and ALL take a subquery; for an array, use ARRAY_CONTAINS or UNNEST"),
    }
}

/// Turns each `INTERSECT` and `EXCEPT` into a `UNION ALL` whose second query has the operation as its alias. The planner's own
/// joins for them lose repeated rows.
pub fn mark_set_operations(body: &mut SetExpr) -> PlanResult {
    let (op, set_quantifier, left, right) = match body {
        SetExpr::SetOperation { op, set_quantifier, left, right } => {
            (op, set_quantifier, left, right)
        }
        SetExpr::Select(_) | SetExpr::Query(_) | SetExpr::Values(_) => return Ok(()),
        _ => refuse!("expected SELECT or VALUES"),
    };
    mark_set_operations(left)?;
    mark_set_operations(right)?;
    if *op == SetOperator::Union {
        return Ok(());
    }

    let word = if *op == SetOperator::Intersect { "INTERSECT" } else { "EXCEPT" };
    let name = match set_quantifier {
        SetQuantifier::None | SetQuantifier::Distinct => format!("${word}"),
        SetQuantifier::All => format!("${word} ALL"),
        _ => refuse!(near: word, "{word} compares columns by their order; remove BY NAME"),
    };
    debug_assert!(SET_OPERATIONS.contains(&&*name), "the steps know it");

    let dialect = Flink::new(0, None);
    let mut all = Parser::new(&dialect).try_with_sql("SELECT * FROM (SELECT 1)")?.parse_query()?;
    if let SetExpr::Select(select) = &mut *all.body
        && let TableFactor::Derived { subquery, alias: own, .. } = &mut select.from[0].relation
    {
        std::mem::swap(&mut subquery.body, right);
        *own = Some(alias(Ident::new(name)));
    }

    *right = all.body;
    *op = SetOperator::Union;
    *set_quantifier = SetQuantifier::All;
    Ok(())
}
