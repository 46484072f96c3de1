//! Turns the special forms of expressions into plain calls, and refuses those that are not supported.

mod intervals;

use super::nodes::{
    argument, arguments_of, call, depth_of, name_of, not_if, number, text, values_of,
};
use super::{MAX_DEPTH, MAX_PARTS, position, too_deep, type_named, windows};
use crate::functions::aggregates::Aggregate;
use crate::functions::ambient;
use crate::functions::markers::ONLY_WITH_OVER;
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::types;
use datafusion_sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CeilFloorKind, DateTimeField, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, NullTreatment, Spanned,
    Subscript, TrimWhereField, UnaryOperator, Value, WindowSpec, WindowType,
};

/// Rewrites a node whose parts have been rewritten. `functions` has the names that a user may call, and `draws` counts the
/// calls of random ones.
pub fn rewrite(node: &mut Expr, functions: &[String], draws: &mut u64) -> PlanResult {
    let rewritten = match node {
        Expr::Function(function)
            if ambient::is_public(&name_of(function))
                && !functions.contains(&name_of(function)) =>
        {
            if function.over.is_some() || function.filter.is_some() {
                refuse!("{} is no aggregate; remove its OVER or FILTER", function.name);
            }
            *draws += 1;
            let arguments = [vec![number(*draws)], values_of(arguments_of(function))].concat();
            Ok(Some(call(&format!("${}", name_of(function)), arguments)))
        }
        Expr::Function(function) => rewrite_call(function, functions),
        Expr::Interval(interval) => intervals::simplify(interval).map(|()| None),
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
        Expr::AtTimeZone { .. } => {
            refuse!("AT TIME ZONE is not supported; use CONVERT_TZ, or SET 'table.local-time-zone'")
        }
        Expr::Cast { .. } | Expr::Convert { .. } => {
            refuse!("this conversion is not supported; write CAST(value AS type)")
        }
        Expr::ILike { .. } | Expr::RLike { .. } => {
            refuse!(
                "this kind of pattern is not supported; use LOWER(text) LIKE pattern, or REGEXP(text, pattern)"
            )
        }
        Expr::BinaryOp {
            op:
                Plus | Minus | Multiply | Divide | Modulo | StringConcat | Gt | Lt | GtEq | LtEq | Eq
                | NotEq | And | Or | Overlaps,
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
        | Expr::SimilarTo { .. }
        | Expr::Overlay { .. }
        | Expr::IsUnknown(_)
        | Expr::IsNotUnknown(_)
        | Expr::Tuple(_)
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

fn of(name: &str, arguments: &[&Expr]) -> Expr {
    call(name, arguments.iter().copied().cloned().collect())
}

fn as_call(node: &Expr) -> PlanResult<Option<Expr>> {
    Ok(Some(match node {
        Expr::UnaryOp { op: UnaryOperator::Plus, expr } => (**expr).clone(),
        Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => match [&**left, right] {
            [Expr::Function(one), Expr::Function(other)]
                if name_of(one) == "row" && name_of(other) == "row" =>
            {
                call("$overlaps", values_of(&[arguments_of(one), arguments_of(other)].concat()))
            }
            _ => refuse!("expected (start, end) OVERLAPS (start, end)"),
        },
        Expr::IsUnknown(condition) => Expr::IsNull(condition.clone()),
        Expr::IsNotUnknown(condition) => Expr::IsNotNull(condition.clone()),
        Expr::Tuple(values) => call("row", values.clone()),
        Expr::Extract { field, expr, .. } => of("extract", &[&text(&field.to_string()), expr]),
        Expr::Floor { expr, field } => rounding("floor", expr, field)?,
        Expr::Ceil { expr, field } => rounding("ceil", expr, field)?,
        Expr::TypedString(literal) => {
            let data_type = type_named(&literal.data_type.to_string(), None)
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
        _ => return Ok(as_call_on_text(node)),
    }))
}

fn as_call_on_text(node: &Expr) -> Option<Expr> {
    Some(match node {
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
            of("concat", &[left, right])
        }

        Expr::Like { negated, expr, pattern, escape_char, .. } => not_if(
            *negated,
            of("like", &[expr, pattern, &escape_char.clone().map_or(text(""), Expr::Value)]),
        ),
        Expr::SimilarTo { negated, expr, pattern, escape_char } => not_if(
            *negated,
            of("$similar", &[expr, pattern, &escape_char.clone().map_or(text(""), Expr::Value)]),
        ),
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            let arguments = [expr, overlay_what, overlay_from].into_iter().chain(overlay_for);
            call("$overlay", arguments.map(|argument| (**argument).clone()).collect())
        }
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
        _ => return None,
    })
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

    let treatment = take_null_treatment(function);
    check_call(&name, function, known)?;
    match (name.as_str(), treatment) {
        ("array_agg", Some(NullTreatment::IgnoreNulls)) => filter_nulls(function),
        (_, None)
        | ("array_agg" | "lag" | "lead", Some(NullTreatment::RespectNulls))
        | ("first_value" | "last_value", Some(NullTreatment::IgnoreNulls)) => {}
        (_, Some(other)) => refuse!("{} doesn't take {other}; remove that", name.to_uppercase()),
    }

    if function.args == FunctionArguments::None {
        return Ok(Some(call(&name, Vec::new())));
    }
    function.name = Ident::with_span(span, name).into();
    Ok(None)
}

/// Removes `IGNORE NULLS` or `RESPECT NULLS`, from inside the parentheses or after them.
fn take_null_treatment(function: &mut Function) -> Option<NullTreatment> {
    if let FunctionArguments::List(list) = &mut function.args
        && let [FunctionArgumentClause::IgnoreOrRespectNulls(treatment)] = list.clauses[..]
    {
        function.null_treatment = Some(treatment);
        list.clauses.clear();
    }
    function.null_treatment.take()
}

/// Adds a `FILTER` for arguments that are not `NULL`.
fn filter_nulls(function: &mut Function) {
    let values = values_of(arguments_of(function)).into_iter();
    let present = values.map(|value| Box::new(Expr::IsNotNull(value.into())));
    let conditions = function.filter.take().into_iter().chain(present);
    function.filter = conditions
        .reduce(|left, right| Expr::BinaryOp { left, op: BinaryOperator::And, right }.into());
}

fn check_call(name: &str, function: &Function, known: &[String]) -> PlanResult {
    let shown = name.to_uppercase();
    let is_known = known.iter().any(|known| known == name);
    let needs_over = !is_known && ONLY_WITH_OVER.contains(&name);
    match &function.over {
        Some(
            WindowType::NamedWindow(window)
            | WindowType::WindowSpec(WindowSpec { window_name: Some(window), .. }),
        ) => {
            refuse!(
                "{shown} can't use the window '{window}' here; write its whole definition after OVER"
            )
        }
        None if needs_over => refuse!("{shown} needs an OVER (ORDER BY ..) after it"),
        Some(_) if !needs_over && Aggregate::named(name).is_none() => {
            refuse!(
                "{shown} with OVER is not supported; use an aggregate, LAG, LEAD, ROW_NUMBER, RANK or DENSE_RANK"
            )
        }
        _ => {}
    }
    if windows::KINDS.contains(&name) {
        refuse!(
            "{shown} belongs in FROM or GROUP BY; select window_start or {shown}_START(..) instead"
        );
    }
    if !is_known && name == "values" {
        refuse!("VALUES can't stand for a single value; write the value itself, or use SELECT");
    }
    if !is_known && !needs_over {
        return Err(Problem::unknown(
            "function",
            &function.name.to_string(),
            known.iter().map(|name| name.to_uppercase()),
        ));
    }

    let list = match &function.args {
        FunctionArguments::List(list) => list,
        FunctionArguments::None => return Ok(()),
        FunctionArguments::Subquery(_) => {
            refuse!("a subquery as an argument of {shown} needs its own parentheses")
        }
    };
    if Aggregate::named(name).is_none()
        && (function.filter.is_some() || list.duplicate_treatment.is_some())
    {
        refuse!("{shown} is no aggregate, so it takes neither DISTINCT nor FILTER");
    }

    let are_plain = values_of(arguments_of(function)).len() == list.args.len()
        && list.args.iter().all(|argument| matches!(argument, FunctionArg::Unnamed(_)));
    if !are_plain || !list.clauses.is_empty() || !function.within_group.is_empty() {
        refuse!("{shown} takes only plain values as its arguments; remove the rest");
    }
    Ok(())
}
