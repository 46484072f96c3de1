//! Reads the functions of JSON that have clauses among their arguments, as calls with plain ones.

use super::nodes::{call, name_of, text};
use super::{expect, take, types};
use crate::problem::PlanResult;
use crate::row::types::name;
use datafusion_sql::sqlparser::ast::{Expr, Ident, Value};
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

/// Reads a call of one of those.
pub fn parse(parser: &mut Parser<'_>) -> PlanResult<Expr> {
    let function = parser.parse_identifier()?;
    parser.expect_token(&Token::LParen)?;

    let gathered = |items| call("$array_agg", vec![call("row", items)]);
    let parsed = match &*function.value.to_lowercase() {
        "json_object" => build(parser, "$json_object", |parser| items(parser, member))?,
        "json_array" => build(parser, "$json_array", |parser| items(parser, element))?,
        "json_objectagg" => build(parser, "$json_object", |parser| member(parser).map(gathered))?,
        "json_arrayagg" => build(parser, "$json_array", |parser| element(parser).map(gathered))?,
        _ => search(parser, function)?,
    };
    parser.expect_token(&Token::RParen)?;
    Ok(parsed)
}

/// Reads the content of a new object or array, which is an array of rows, and its treatment of `NULL`.
fn build(
    parser: &mut Parser<'_>,
    function: &str,
    content: impl FnOnce(&mut Parser<'_>) -> PlanResult<Expr>,
) -> PlanResult<Expr> {
    let content = content(parser)?;
    let keeps_nulls = take(parser, "NULL ON NULL")
        || !take(parser, "ABSENT ON NULL") && function == "$json_object";
    Ok(call(function, vec![content, Expr::value(Value::Boolean(keeps_nulls))]))
}

fn items(
    parser: &mut Parser<'_>,
    item: fn(&mut Parser<'_>) -> PlanResult<Vec<Expr>>,
) -> PlanResult<Expr> {
    if parser.peek_token().token == Token::RParen {
        return Ok(Expr::value(Value::Null));
    }

    let mut rows = vec![call("row", item(parser)?)];
    while parser.consume_token(&Token::Comma) {
        rows.push(call("row", item(parser)?));
    }
    Ok(call("array", rows))
}

/// Reads a key and its value.
fn member(parser: &mut Parser<'_>) -> PlanResult<Vec<Expr>> {
    take(parser, "KEY");
    let has_colon = parser.peek_nth_token(1).token == Token::Colon;
    let key = if has_colon { parser.parse_prefix()? } else { parser.parse_expr()? };
    if !parser.consume_token(&Token::Colon) {
        expect(parser, "VALUE")?;
    }
    Ok([vec![call("concat", vec![key])], element(parser)?].concat())
}

/// Reads a value, and turns it into JSON unless it is that already.
fn element(parser: &mut Parser<'_>) -> PlanResult<Vec<Expr>> {
    let value = parser.parse_expr()?;
    let is_json = matches!(&value, Expr::Function(function) if ["$json_object", "$json_array", "json"].contains(&&*name_of(function)));
    Ok(vec![if is_json { value } else { call("$json_string", vec![value]) }])
}

/// Reads the arguments of a function that follows a path. Without clauses, the call stays as it was written.
fn search(parser: &mut Parser<'_>, function: Ident) -> PlanResult<Expr> {
    let mut arguments = parser.parse_comma_separated(Parser::parse_expr)?;
    if parser.peek_token().token == Token::RParen {
        let Expr::Function(mut plain) = call("", arguments) else { unreachable!("it is a call") };
        plain.name = function.into();
        return Ok(Expr::Function(plain));
    }

    let result = take(parser, "RETURNING").then(|| types::parse(parser, None)).transpose()?;
    let wrappers = ["WITHOUT", "WITH CONDITIONAL", "WITH UNCONDITIONAL", "WITH"];
    let wrapper = wrappers.into_iter().find(|words| take(parser, words));
    if wrapper.is_some() {
        take(parser, "ARRAY");
        expect(parser, "WRAPPER")?;
    }
    arguments.push(text(&result.map_or("STRING".to_owned(), |result| name(&result.data_type))));
    arguments.push(text(wrapper.unwrap_or(wrappers[0])));

    let mut fallbacks = [(); 2].map(|()| fallback_of(Some(Expr::value(Value::Null))));
    while parser.peek_token().token != Token::RParen {
        let fallback = fallback_of(fallback(parser)?);
        let is_for_errors = !take(parser, "ON EMPTY");
        if is_for_errors {
            expect(parser, "ON ERROR")?;
        }
        fallbacks[usize::from(is_for_errors)] = fallback;
    }
    arguments.extend(fallbacks.concat());
    Ok(call(&format!("${}", function.value.to_lowercase()), arguments))
}

/// Reads the result for a path that leads nowhere; `None` for an error.
fn fallback(parser: &mut Parser<'_>) -> PlanResult<Option<Expr>> {
    let choices = ["ERROR", "UNKNOWN", "EMPTY ARRAY", "EMPTY OBJECT", "DEFAULT"];
    Ok(match choices.into_iter().find(|words| take(parser, words)) {
        Some("ERROR") => None,
        Some("UNKNOWN") => Some(Expr::value(Value::Null)),
        Some("EMPTY ARRAY") => Some(text("[]")),
        Some("EMPTY OBJECT") => Some(text("{}")),
        _ => Some(parser.parse_expr()?),
    })
}

/// Returns two arguments: whether the function fails, and its result otherwise.
fn fallback_of(result: Option<Expr>) -> [Expr; 2] {
    [Expr::value(Value::Boolean(result.is_none())), result.unwrap_or(Expr::value(Value::Null))]
}
