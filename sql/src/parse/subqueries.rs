//! Turns subqueries in expressions, `INTERSECT` and `EXCEPT` into forms with markers, which the steps recognise.

use super::dialect::Flink;
use super::nodes::{alias, arguments_of, call, name_of, not_if, number, text, values_of};
use super::position;
use crate::functions::markers::{ONE_COLUMN, SET_OPERATIONS, SUBQUERY};
use crate::problem::{PlanResult, Position, refuse};
use datafusion_sql::sqlparser::ast::BinaryOperator::{self, Eq, Gt, GtEq, Lt, LtEq, NotEq};
use datafusion_sql::sqlparser::ast::{
    Expr, Ident, Query, SetExpr, SetOperator, SetQuantifier, Spanned, TableFactor,
};
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Location;
use std::collections::HashMap;

/// The places of the subqueries in one query.
#[derive(Default)]
pub struct Places {
    /// The subqueries that are being visited, the innermost last.
    entered: Vec<Location>,
    /// With the same place, the planner recognises a subquery that is both selected and a key.
    by_text: HashMap<String, Location>,
}

impl Places {
    /// Notes the place of a node, before its parts are rewritten and lose theirs.
    pub fn enter(&mut self, node: &Expr) {
        let start = match node {
            Expr::Subquery(subquery)
            | Expr::Exists { subquery, .. }
            | Expr::InSubquery { subquery, .. } => subquery.span().start,
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => right.span().start,
            _ => return,
        };
        self.entered.push(*self.by_text.entry(node.to_string()).or_insert(start));
    }

    /// Returns the marker for a node with a subquery, whose parts have been rewritten.
    pub fn leave(&mut self, node: &Expr) -> PlanResult<Option<Expr>> {
        let (is_negated, arguments) = match node {
            Expr::Subquery(_) => (false, Ok(vec![node.clone()])),
            Expr::Exists { subquery, negated } => (*negated, Ok(vec![exists(subquery)])),
            Expr::InSubquery { expr, subquery, negated } => (*negated, any(expr, &Eq, subquery)),
            Expr::AnyOp { left, compare_op, right, .. } => {
                (false, any(left, compare_op, &query_in(right)?))
            }
            Expr::AllOp { left, compare_op, right } => {
                (true, any(left, &opposite(compare_op)?, &query_in(right)?))
            }
            _ => return Ok(None),
        };

        let Location { line, column } = self.entered.pop().expect("it has been entered");
        let place = Position { line, column };
        let arguments = arguments.map_err(|problem| problem.at(place))?;
        if let Expr::Subquery(query) = node
            && query.body.as_select().is_some_and(|select| select.projection.len() > 1)
        {
            refuse!(at: place, "{ONE_COLUMN}");
        }

        let marker = call(SUBQUERY, [vec![number(line), number(column)], arguments].concat());
        Ok(Some(not_if(is_negated, marker)))
    }
}

/// Only in this form does the planner take a subquery with several columns.
fn exists(query: &Query) -> Expr {
    Expr::Exists { subquery: query.clone().into(), negated: false }
}

fn any(left: &Expr, operator: &BinaryOperator, query: &Query) -> PlanResult<Vec<Expr>> {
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

    Ok([vec![exists(query), text(&operator.to_string())], values].concat())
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
