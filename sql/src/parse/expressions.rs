//! Turns the special forms of expressions into plain calls, and refuses those that are not supported.

use super::nodes::{argument, arguments_of, call, depth_of, name_of, number, text, values_of};
use super::{MAX_DEPTH, MAX_PARTS, position, too_deep, type_named, windows};
use crate::functions::aggregates::Aggregate;
use crate::functions::markers::ROW_NUMBER;
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::types;
use datafusion_sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CeilFloorKind, DateTimeField, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, Spanned, Subscript, TrimWhereField, UnaryOperator,
    Value,
};

/// Rewrites a node whose parts have been rewritten. `functions` has the names that a user may call.
pub fn rewrite(node: &mut Expr, functions: &[String]) -> PlanResult {
    let rewritten = match node {
        Expr::Function(function) => rewrite_call(function, functions),
        Expr::Interval(interval) => {
            interval.leading_precision = None;
            interval.fractional_seconds_precision = None;
            Ok(None)
        }
        _ => check(node).and_then(|()| as_call(node)),
    };

    if let Some(rewritten) = rewritten.map_err(|problem| problem.at(position(node.span())))? {
        *node = rewritten;
    }
    Ok(())
}

fn check(node: &Expr) -> PlanResult {
    use BinaryOperator::*;

    match node {
        Expr::Subquery(_)
        | Expr::InSubquery { .. }
        | Expr::Exists { .. }
        | Expr::AnyOp { .. }
        | Expr::AllOp { .. } => {
            refuse!("a subquery in an expression is not supported; put it into FROM, and JOIN it")
        }
        Expr::GroupingSets(_) | Expr::Cube(_) | Expr::Rollup(_) => {
            refuse!(
                "GROUPING SETS, CUBE and ROLLUP are not supported; write a GROUP BY for each set, with UNION ALL between them"
            )
        }
        Expr::AtTimeZone { .. } => Err(no_zones()),
        Expr::Cast { .. } | Expr::Convert { .. } => {
            refuse!("this conversion is not supported; write CAST(value AS type)")
        }
        Expr::ILike { .. } | Expr::SimilarTo { .. } | Expr::RLike { .. } => {
            refuse!(
                "this kind of pattern is not supported; use LOWER(text) LIKE pattern, or REGEXP(text, pattern)"
            )
        }
        Expr::BinaryOp {
            op:
                Plus | Minus | Multiply | Divide | Modulo | StringConcat | Gt | Lt | GtEq | LtEq | Eq
                | NotEq | And | Or,
            ..
        }
        | Expr::UnaryOp {
            op: UnaryOperator::Plus | UnaryOperator::Minus | UnaryOperator::Not,
            ..
        }
        | Expr::Identifier(_)
        | Expr::CompoundIdentifier(_)
        | Expr::CompoundFieldAccess { .. }
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsDistinctFrom(..)
        | Expr::IsNotDistinctFrom(..)
        | Expr::InList { .. }
        | Expr::Between { .. }
        | Expr::Like { any: false, .. }
        | Expr::Extract { .. }
        | Expr::Ceil { .. }
        | Expr::Floor { .. }
        | Expr::Position { .. }
        | Expr::Substring { .. }
        | Expr::Trim { trim_characters: None, .. }
        | Expr::Nested(_)
        | Expr::Value(_)
        | Expr::TypedString(_)
        | Expr::Case { .. }
        | Expr::Array(_) => Ok(()),
        other => refuse!(
            "the expression {:.80} is not supported; the manual's page on functions lists the operators",
            other.to_string()
        ),
    }
}

fn no_zones() -> Problem {
    Problem::new("time zones other than UTC are not supported; add an INTERVAL for a fixed offset")
}

fn as_call(node: &Expr) -> PlanResult<Option<Expr>> {
    let of =
        |name: &str, arguments: &[&Expr]| call(name, arguments.iter().copied().cloned().collect());
    let not_if = |negated: bool, condition: Expr| {
        if negated {
            Expr::UnaryOp { op: UnaryOperator::Not, expr: condition.into() }
        } else {
            condition
        }
    };

    Ok(Some(match node {
        Expr::UnaryOp { op: UnaryOperator::Plus, expr } => (**expr).clone(),
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
            of("concat", &[left, right])
        }

        Expr::Like { negated, expr, pattern, escape_char, .. } => not_if(
            *negated,
            of("like", &[expr, pattern, &escape_char.clone().map_or(text(""), Expr::Value)]),
        ),
        Expr::Extract { field, expr, .. } => of("extract", &[&text(&field.to_string()), expr]),
        Expr::Floor { expr, field } => rounding("floor", expr, field)?,
        Expr::Ceil { expr, field } => rounding("ceil", expr, field)?,
        Expr::Position { expr, r#in } => of("position", &[expr, r#in]),
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            let from = substring_from.as_deref().cloned().unwrap_or(number(1));
            call(
                "substring",
                [(**expr).clone(), from]
                    .into_iter()
                    .chain(substring_for.as_deref().cloned())
                    .collect(),
            )
        }
        Expr::Trim { trim_where, trim_what, expr, .. } => {
            let name = match trim_where {
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
                _ => "trim",
            };
            of(name, &[expr, trim_what.as_deref().unwrap_or(&text(" "))])
        }
        Expr::TypedString(literal) => {
            let data_type = type_named(&literal.data_type.to_string())
                .map_err(|_| Problem::new("expected DATE, TIME or TIMESTAMP before the text"))?;
            call("cast", vec![Expr::Value(literal.value.clone()), text(&types::name(&data_type))])
        }
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) if digits.contains(['e', 'E']) => {
                call("cast", vec![text(digits), text("DOUBLE")])
            }
            Value::Number(digits, _) if digits.matches(char::is_numeric).count() > 38 => {
                refuse!(
                    "a number has at most 38 digits; write a DOUBLE with an exponent, such as 1e40"
                )
            }
            _ => return Ok(None),
        },
        Expr::Array(array) => call("array", array.elem.clone()),
        Expr::CompoundFieldAccess { root, access_chain } => {
            // The parser reads a chain in a loop, so its limit on depth doesn't apply.
            if depth_of(root).max(depth_of(access_chain)) + access_chain.len()
                > MAX_PARTS + 2 * MAX_DEPTH
            {
                return Err(too_deep());
            }
            access_chain.iter().try_fold((**root).clone(), access)?
        }
        _ => return Ok(None),
    }))
}

fn rounding(name: &str, value: &Expr, unit: &CeilFloorKind) -> PlanResult<Expr> {
    match unit {
        CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) => {
            Ok(call(name, vec![value.clone()]))
        }
        CeilFloorKind::DateTimeField(unit) => {
            Ok(call(name, vec![value.clone(), text(&unit.to_string())]))
        }
        CeilFloorKind::Scale(_) => {
            refuse!("FLOOR and CEIL take no number of places; use ROUND or TRUNCATE")
        }
    }
}

fn access(whole: Expr, part: &AccessExpr) -> PlanResult<Expr> {
    Ok(match (whole, part) {
        (Expr::Identifier(first), AccessExpr::Dot(Expr::Identifier(name))) => {
            Expr::CompoundIdentifier(vec![first, name.clone()])
        }
        (whole, AccessExpr::Dot(Expr::Identifier(name))) => {
            call("field", vec![whole, text(&name.value)])
        }
        (whole, AccessExpr::Subscript(Subscript::Index { index })) => {
            call("item", vec![whole, index.clone()])
        }
        _ => refuse!("expected the name of a field, or one index in brackets"),
    })
}

fn rewrite_call(function: &mut Function, known: &[String]) -> PlanResult<Option<Expr>> {
    let name = name_of(function);
    let span = function.name.span();
    if position(span).is_none() {
        return Ok(None);
    }
    if let Some(bound) = windows::bound(function) {
        return Ok(Some(bound));
    }

    if let FunctionArguments::List(list) = &mut function.args {
        match (&*name, &mut list.args[..]) {
            ("count", [star @ FunctionArg::Unnamed(FunctionArgExpr::Wildcard)]) => {
                *star = argument(number(1))
            }
            ("timestampadd" | "timestampdiff", [unit, ..]) => {
                *unit = argument(text(unit.to_string().trim_matches('\'')))
            }
            _ => {}
        }
    }

    check_call(&name, function, known)?;
    if function.args == FunctionArguments::None {
        return Ok(Some(call(&name, Vec::new())));
    }
    function.name = Ident::with_span(span, name).into();
    Ok(None)
}

fn check_call(name: &str, function: &Function, known: &[String]) -> PlanResult {
    let shown = name.to_uppercase();
    if function.over.is_some() != (name == ROW_NUMBER) {
        refuse!(
            "OVER is supported only as ROW_NUMBER() OVER (..), for a top N; for other totals, use GROUP BY or a window such as HOP"
        );
    }
    if windows::KINDS.contains(&name) {
        refuse!(
            "{shown} belongs into FROM or GROUP BY; select window_start or {shown}_START(..) instead"
        );
    }
    if name == "convert_tz" {
        return Err(no_zones());
    }
    if !known.iter().any(|known| known == name) {
        return Err(Problem::unknown(
            "function",
            &function.name.to_string(),
            known.iter().map(|name| name.to_uppercase()),
        ));
    }

    let list = match &function.args {
        FunctionArguments::List(list) => list,
        FunctionArguments::None => return Ok(()),
        FunctionArguments::Subquery(query) => return check(&Expr::Subquery(query.clone())),
    };
    if Aggregate::named(name).is_none()
        && (function.filter.is_some() || list.duplicate_treatment.is_some())
    {
        refuse!("{shown} is no aggregate, so it takes neither DISTINCT nor FILTER");
    }

    let are_plain = values_of(arguments_of(function)).len() == list.args.len()
        && list.args.iter().all(|argument| matches!(argument, FunctionArg::Unnamed(_)));
    if !are_plain
        || !list.clauses.is_empty()
        || !function.within_group.is_empty()
        || function.null_treatment.is_some()
    {
        refuse!("{shown} takes only plain values as its arguments; remove the rest");
    }
    Ok(())
}
