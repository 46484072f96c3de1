//! Plans the sums of times that Arrow lacks: `time + n * INTERVAL ..`, and a time of day plus an interval.

use crate::problem::{PlanResult, refuse};
use crate::row::types::TIME;
use arrow::datatypes::IntervalMonthDayNano;
use datafusion_common::{DFSchema, ScalarValue};
use datafusion_expr::planner::RawBinaryExpr;
use datafusion_expr::{BinaryExpr, Expr, ExprSchemable, Operator, ScalarUDF, lit};
use datafusion_sql::sqlparser::ast::BinaryOperator;

/// A literal interval, and the number by which it is multiplied.
struct Multiple {
    count: Option<Expr>,
    span: IntervalMonthDayNano,
}

/// Returns `None` for any other operation. A product stays one until the sum around it is planned.
pub fn plan(
    RawBinaryExpr { op, left, right }: &RawBinaryExpr,
    schema: &DFSchema,
    shift: &ScalarUDF,
) -> PlanResult<Option<Expr>> {
    let (other, Multiple { count, span }) = match (op, Multiple::of(left), Multiple::of(right)) {
        (BinaryOperator::Multiply | BinaryOperator::Plus, Some(multiple), None) => {
            (right, multiple)
        }
        (
            BinaryOperator::Multiply | BinaryOperator::Plus | BinaryOperator::Minus,
            None,
            Some(multiple),
        ) => (left, multiple),
        (BinaryOperator::Plus | BinaryOperator::Minus, Some(one), Some(other)) => {
            return Ok(one.combined(&other, *op == BinaryOperator::Minus));
        }
        _ => return Ok(None),
    };

    if *op == BinaryOperator::Multiply {
        return Ok(Some(match (other.as_literal(), count) {
            // Windows, watermarks and the bounds of joins need a literal.
            (Some(ScalarValue::Int64(Some(factor))), None) => scaled(span, *factor)?,
            _ => left.clone() * right.clone(),
        }));
    }

    if count.is_none() && other.get_type(schema).ok() != Some(TIME) {
        return Ok(None);
    }
    let interval = scaled(span, if *op == BinaryOperator::Minus { -1 } else { 1 })?;
    Ok(Some(shift.call(vec![other.clone(), count.unwrap_or(lit(1_i64)), interval])))
}

impl Multiple {
    fn of(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(span)), _) => {
                Some(Multiple { count: None, span: *span })
            }
            Expr::Negative(inner) => Multiple::of(inner).map(|inner| inner.times(lit(-1_i64))),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right }) => {
                let (multiple, factor) = match Multiple::of(right) {
                    Some(multiple) => (multiple, left),
                    None => (Multiple::of(left)?, right),
                };
                Some(multiple.times(Expr::clone(factor)))
            }
            _ => None,
        }
    }

    /// Returns the sum or the difference of two literals, unless it would have both months and a fixed length.
    fn combined(&self, other: &Self, subtracts: bool) -> Option<Expr> {
        let combine = if subtracts {
            IntervalMonthDayNano::checked_sub
        } else {
            IntervalMonthDayNano::checked_add
        };
        let span = combine(self.span, other.span)?;
        let has_one_kind = span.months == 0 || span.days == 0 && span.nanoseconds == 0;
        (has_one_kind && self.count.is_none() && other.count.is_none())
            .then(|| lit(ScalarValue::IntervalMonthDayNano(Some(span))))
    }

    fn times(self, factor: Expr) -> Self {
        let count = match self.count {
            Some(count) => count * factor,
            None => factor,
        };
        Multiple { count: Some(count), ..self }
    }
}

fn scaled(span: IntervalMonthDayNano, factor: i64) -> PlanResult<Expr> {
    let narrow = |part: i32| i32::try_from(factor.checked_mul(part.into())?).ok();
    match (narrow(span.months), narrow(span.days), span.nanoseconds.checked_mul(factor)) {
        (Some(months), Some(days), Some(nanos)) => {
            Ok(lit(ScalarValue::new_interval_mdn(months, days, nanos)))
        }
        _ => {
            refuse!(near: "INTERVAL", "the INTERVAL is too long; use a larger unit, or TIMESTAMPADD")
        }
    }
}
