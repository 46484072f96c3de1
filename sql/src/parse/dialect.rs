//! Flink's tokens, its forms that `sqlparser` lacks, and the limits that keep parsing short.

use super::nodes::{call, not_if, number, text};
use super::{MAX_PARTS, expect, is_word, json, position, take, too_deep, types};
use crate::problem::{PlanResult, Problem};
use crate::row::types::name;
use crate::row::zones::LocalZone;
use datafusion_sql::sqlparser::ast::{Expr, Value, visit_expressions};
use datafusion_sql::sqlparser::dialect::Dialect;
use datafusion_sql::sqlparser::parser::{IsOptional, Parser, ParserError};
use datafusion_sql::sqlparser::tokenizer::Token;
use std::cell::{Cell, OnceCell};
use std::ops::ControlFlow;

type Parsed = Result<Expr, ParserError>;

/// The dialect for one statement.
#[derive(Debug)]
pub struct Flink {
    /// The parser tries alternatives at each level, which can take exponential time.
    attempts_left: Cell<usize>,
    problem: OnceCell<Problem>,
    zone: LocalZone,
}

impl Flink {
    pub fn new(tokens: usize, zone: LocalZone) -> Self {
        Flink { attempts_left: Cell::new(10_000 + 4 * tokens), problem: OnceCell::new(), zone }
    }

    pub fn into_problem(self) -> Option<Problem> {
        self.problem.into_inner()
    }

    /// Notes the problem, and returns the one error after which the parser tries nothing else.
    fn stop(&self, problem: Problem) -> ParserError {
        self.problem.get_or_init(|| problem);
        self.attempts_left.set(0);
        ParserError::RecursionLimitExceeded
    }
}

impl Dialect for Flink {
    fn is_delimited_identifier_start(&self, character: char) -> bool {
        character == '`'
    }

    fn is_identifier_start(&self, character: char) -> bool {
        character.is_alphabetic() || character == '_'
    }

    fn is_identifier_part(&self, character: char) -> bool {
        character.is_alphanumeric() || matches!(character, '_' | '$')
    }

    fn supports_filter_during_aggregation(&self) -> bool {
        true
    }

    fn supports_table_versioning(&self) -> bool {
        true
    }

    fn supports_group_by_expr(&self) -> bool {
        true
    }

    fn supports_window_function_null_treatment_arg(&self) -> bool {
        true
    }

    fn require_interval_qualifier(&self) -> bool {
        true
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Parsed> {
        let [first, second] = parser.peek_tokens_with_location();
        let Some(attempts_left) = self.attempts_left.get().checked_sub(1) else {
            return Some(Err(self.stop(too_deep().at(position(first.span)))));
        };
        self.attempts_left.set(attempts_left);

        if second.token == Token::LParen
            && let Some(function) = ["cast", "try_cast"].into_iter().find(|word| take(parser, word))
        {
            return Some(cast(parser, function, self.zone).map_err(|problem| self.stop(problem)));
        }
        if second.token == Token::LParen
            && crate::functions::JSON_FORMS.iter().any(|name| is_word(&first.token, name))
        {
            return Some(json::parse(parser).map_err(|problem| self.stop(problem)));
        }
        if second.token == Token::LBracket && take(parser, "MAP") {
            return Some(map(parser));
        }
        if is_word(&first.token, "FROM") {
            // The parser would take it for the name of a column.
            return Some(parser.expected("an expression", first));
        }
        take(parser, "TABLE").then(|| table_argument(parser))
    }

    /// Counts the operators so far. The parser builds `a + a + ..` in a loop, so its limit on depth doesn't apply.
    fn parse_infix(&self, parser: &mut Parser<'_>, left: &Expr, precedence: u8) -> Option<Parsed> {
        let mut operators = 1;
        let _ = visit_expressions(left, |part| {
            let is_operand = match part {
                Expr::UnaryOp { expr, .. } => matches!(**expr, Expr::Value(_)),
                _ => matches!(
                    part,
                    Expr::Identifier(_)
                        | Expr::CompoundIdentifier(_)
                        | Expr::Value(_)
                        | Expr::Nested(_)
                ),
            };
            operators += usize::from(!is_operand);
            ControlFlow::<()>::Continue(())
        });

        if operators >= MAX_PARTS {
            let problem = Problem::new(format_args!(
                "the expression has {MAX_PARTS} operators or more; shorten it, for example with IN (..)"
            ));
            return Some(Err(self.stop(problem.at(position(parser.peek_token().span)))));
        }

        if let Some(words) =
            ["IS JSON", "IS NOT JSON"].into_iter().find(|words| take(parser, words))
        {
            let kind =
                ["VALUE", "SCALAR", "ARRAY", "OBJECT"].into_iter().find(|word| take(parser, word));
            let is_json = call("$is_json", vec![left.clone(), text(kind.unwrap_or("VALUE"))]);
            return Some(Ok(not_if(words.contains("NOT"), is_json)));
        }

        // The parser would take a following AND as a part of the right side.
        let compare = if take(parser, "IS DISTINCT FROM") {
            Expr::IsDistinctFrom
        } else if take(parser, "IS NOT DISTINCT FROM") {
            Expr::IsNotDistinctFrom
        } else {
            return None;
        };
        Some(
            parser
                .parse_subexpr(precedence)
                .map(|right| compare(left.clone().into(), right.into())),
        )
    }
}

/// Reads `(value AS type)` as a call with the type's name and its length, so that types have one parser and one meaning.
fn cast(parser: &mut Parser<'_>, function: &str, zone: LocalZone) -> PlanResult<Expr> {
    parser.expect_token(&Token::LParen)?;
    let value = parser.parse_expr()?;
    expect(parser, "AS")?;
    let declared = types::parse(parser, zone)?;
    parser.expect_token(&Token::RParen)?;

    let mut arguments = vec![value, text(&name(&declared.data_type))];
    arguments.extend(declared.length.map(number));
    arguments.extend(declared.is_padded.then(|| Expr::value(Value::Boolean(true))));
    Ok(call(function, arguments))
}

/// Reads `[key, value, ..]`.
fn map(parser: &mut Parser<'_>) -> Parsed {
    parser.expect_token(&Token::LBracket)?;
    let parts = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RBracket)?;
    Ok(call("$map", parts))
}

/// Reads `bid PARTITION BY (a, b)`, the first argument of a window, as a tuple of all these names.
fn table_argument(parser: &mut Parser<'_>) -> Parsed {
    let mut table = vec![parser.parse_identifier()?];
    while parser.consume_token(&Token::Period) {
        table.push(parser.parse_identifier()?);
    }

    let mut names = Vec::new();
    if take(parser, "PARTITION BY") {
        match parser.peek_token().token {
            Token::LParen => {
                names.extend(parser.parse_parenthesized_column_list(IsOptional::Mandatory, false)?)
            }
            _ => names.push(parser.parse_identifier()?),
        }
    }
    let partition = names.into_iter().map(Expr::Identifier);
    Ok(Expr::Tuple([Expr::CompoundIdentifier(table)].into_iter().chain(partition).collect()))
}
