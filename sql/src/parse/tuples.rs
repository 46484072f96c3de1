//! Comparisons of lists, such as `(a, b) = (1, 2)`. They go value by value, so that a `NULL` makes the answer unknown.

use super::nodes::{depth_of, not_if};
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::ast::BinaryOperator::{
    self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or,
};
use datafusion_sql::sqlparser::ast::Expr;

/// `IN` copies its left side for each candidate.
const MAX_COPIED_DEPTH: usize = 3;

/// Rewrites a node whose parts are still as they were written.
pub fn expand(node: &mut Expr) -> PlanResult {
    *node = match &*node {
        Expr::BinaryOp { left, op, right }
            if let [Expr::Tuple(values), Expr::Tuple(_)] = [&**left, right] =>
        {
            match op {
                Eq | NotEq => not_if(*op == NotEq, equality(values, right)?),
                Lt | LtEq | Gt | GtEq => {
                    refuse!("lists have no order; write a < x OR (a = x AND b < y)")
                }
                _ => return Ok(()),
            }
        }
        Expr::InList { expr, list, negated }
            if let Expr::Tuple(values) = &**expr
                && !list.is_empty() =>
        {
            if depth_of(values) > MAX_COPIED_DEPTH {
                refuse!("the list before IN is too complex; compute its values in a view");
            }
            let choices = list.iter().map(|candidate| equality(values, candidate));
            not_if(*negated, joined(choices.collect::<PlanResult<_>>()?, Or))
        }
        _ => return Ok(()),
    };
    Ok(())
}

fn equality(values: &[Expr], other: &Expr) -> PlanResult<Expr> {
    match other {
        Expr::Tuple(others) if others.len() == values.len() && !values.is_empty() => {
            let pairs = values
                .iter()
                .zip(others)
                .map(|(one, other)| joined(vec![one.clone(), other.clone()], Eq));
            Ok(joined(pairs.collect(), And))
        }
        _ => refuse!(
            "a list of {} values can only be compared with another of that length, in plain brackets",
            values.len()
        ),
    }
}

/// Builds a balanced tree, which stays shallow for a long list.
fn joined(mut parts: Vec<Expr>, op: BinaryOperator) -> Expr {
    if parts.len() == 1 {
        return parts.remove(0);
    }
    let rest = parts.split_off(parts.len() / 2);
    let [left, right] = [parts, rest].map(|half| Box::new(joined(half, op.clone())));
    Expr::BinaryOp { left, op, right }
}
