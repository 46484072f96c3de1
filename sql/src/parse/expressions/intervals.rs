//! Turns an interval with several units, such as `INTERVAL '1:30' HOUR TO MINUTE`, into one with a single unit.

use crate::parse::nodes::text;
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::ast::{DateTimeField, Expr, Interval, UnaryOperator};

/// A unit, the character before its number, and how many of it the next larger unit has.
type Unit = (DateTimeField, char, i64);

const OF_MONTHS: &[Unit] = &[(DateTimeField::Year, ' ', 1), (DateTimeField::Month, '-', 12)];
const OF_SECONDS: &[Unit] = &[
    (DateTimeField::Day, ' ', 1),
    (DateTimeField::Hour, ' ', 24),
    (DateTimeField::Minute, ':', 60),
    (DateTimeField::Second, ':', 60),
];

pub fn simplify(interval: &mut Interval) -> PlanResult {
    interval.leading_precision = None;
    interval.fractional_seconds_precision = None;
    let (Some(first), Some(last)) = (&interval.leading_field, interval.last_field.take()) else {
        return Ok(());
    };

    let range = [OF_MONTHS, OF_SECONDS].into_iter().find_map(|units| {
        let place = |wanted| units.iter().position(|(unit, ..)| unit == wanted);
        units.get(place(first)?..=place(&last)?).filter(|range| range.len() > 1)
    });
    let Some(range) = range else {
        refuse!(near: "TO", "invalid INTERVAL from {first} TO {last}: expected YEAR TO MONTH, or two of DAY, HOUR, MINUTE and SECOND in that order");
    };

    let value = match &mut *interval.value {
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => &mut **expr,
        unsigned => unsigned,
    };
    let written = match &*value {
        Expr::Value(literal) => literal.value.clone().into_string(),
        _ => None,
    };
    let Some(total) = written.and_then(|written| in_last_unit(written.trim(), range)) else {
        let rest: String = range[1..].iter().map(|(_, before, _)| format!("{before}02")).collect();
        refuse!(near: "INTERVAL", "invalid INTERVAL {:.40} {first} TO {last}: expected a text such as '1{rest}'", value.to_string());
    };

    *value = text(&total);
    interval.leading_field = Some(last);
    Ok(())
}

fn in_last_unit(written: &str, units: &[Unit]) -> Option<String> {
    let sign = if written.starts_with('-') { "-" } else { "" };
    let mut rest = written.strip_prefix(['+', '-']).unwrap_or(written);
    let mut total = take_number(&mut rest)?;

    for (_, before, count) in &units[1..] {
        rest = rest.strip_prefix(*before)?;
        let number = take_number(&mut rest).filter(|number| number < count)?;
        total = total.checked_mul(*count)?.checked_add(number)?;
    }

    let is_fraction = units.last()?.0 == DateTimeField::Second
        && rest
            .strip_prefix('.')
            .is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
    (rest.is_empty() || is_fraction).then(|| format!("{sign}{total}{rest}"))
}

fn take_number(rest: &mut &str) -> Option<i64> {
    let (digits, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    *rest = after;
    digits.parse().ok()
}
