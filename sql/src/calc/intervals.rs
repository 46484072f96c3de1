//! Finds the literal intervals in expressions, for watermarks, windows and the bounds of joins.

use crate::row::time::DAY_MILLIS;
use datafusion_common::ScalarValue;
use datafusion_expr::{BinaryExpr, Expr, Operator};

/// Returns the length of a literal interval. One with months has none.
pub fn millis_of(expr: &Expr) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(span)) = expr.as_literal()? else { return None };
    (span.months == 0).then(|| i64::from(span.days) * DAY_MILLIS + span.nanoseconds / 1_000_000)
}

/// Splits `time - INTERVAL '5' SECOND` into the time and the milliseconds that are added to it.
pub fn with_offset(expr: &Expr) -> (&Expr, i64) {
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::Plus | Operator::Minus),
            right,
        }) if let Some(span) = millis_of(right) => {
            let (time, offset) = with_offset(left);
            (time, offset.saturating_add(if *op == Operator::Plus { span } else { -span }))
        }
        _ => (expr, 0),
    }
}
