//! Flink's tokens, its forms that `sqlparser` lacks, and the limits that keep parsing short.

use super::nodes::{call, not_if, number, text};
use super::{MAX_PARTS, expect, is_word, json, position, take, too_deep, types};
use crate::problem::{PlanResult, Problem};
use crate::row::types::name;
use crate::row::zones::LocalZone;
use datafusion_sql::sqlparser::ast::{CaseWhen, Expr, TrimWhereField, Value, visit_expressions};
use datafusion_sql::sqlparser::dialect::Dialect;
use datafusion_sql::sqlparser::keywords::Keyword;
use datafusion_sql::sqlparser::parser::{IsOptional, Parser, ParserError};
use datafusion_sql::sqlparser::tokenizer::{Token, TokenWithSpan};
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

    /// Reads what follows `CASE subject WHEN`. Each value of a list such as `WHEN 1, 2` gets its own branch.
    fn case(&self, parser: &mut Parser<'_>, start: TokenWithSpan, subject: Expr) -> Parsed {
        let mut conditions = Vec::new();
        while conditions.is_empty() || take(parser, "WHEN") {
            let values = parser.parse_comma_separated(Parser::parse_expr)?;
            expect(parser, "THEN")?;
            let result = parser.parse_expr()?;

            // Lists inside of results would multiply their copies.
            let mut copies = 0;
            let _ = visit_expressions(&result, |_| {
                copies += values.len() - 1;
                ControlFlow::<()>::Continue(())
            });
            let Some(attempts_left) = self.attempts_left.get().checked_sub(copies) else {
                let problem = Problem::new(
                    "the lists after WHEN repeat too many results; write CASE WHEN value IN (..) THEN",
                );
                return Err(self.stop(problem.at(position(start.span))));
            };
            self.attempts_left.set(attempts_left);

            let branch = |condition| CaseWhen { condition, result: result.clone() };
            conditions.extend(values.into_iter().map(branch));
        }

        let else_result = take(parser, "ELSE").then(|| parser.parse_expr()).transpose()?;
        Ok(Expr::Case {
            case_token: start.into(),
            end_token: parser.expect_keyword(Keyword::END)?.into(),
            operand: Some(subject.into()),
            conditions,
            else_result: else_result.map(Box::new),
        })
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
        if is_word(&first.token, "TRIM")
            && let Some(side) = take_trim_without_characters(parser)
        {
            return Some(trim(parser, side));
        }
        if is_word(&first.token, "CASE")
            && !is_word(&second.token, "WHEN")
            && let Some(subject) = parser.maybe_parse(case_subject).transpose()
        {
            return Some(subject.and_then(|subject| self.case(parser, first, subject)));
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

fn case_subject(parser: &mut Parser<'_>) -> Parsed {
    expect(parser, "CASE")?;
    let subject = parser.parse_expr()?;
    expect(parser, "WHEN").map(|()| subject)
}

/// Consumes `TRIM(LEADING FROM` or the like, and returns the side.
fn take_trim_without_characters(parser: &mut Parser<'_>) -> Option<TrimWhereField> {
    let [_, open, side, from] = parser.peek_tokens();
    let sides = [
        ("BOTH", TrimWhereField::Both),
        ("LEADING", TrimWhereField::Leading),
        ("TRAILING", TrimWhereField::Trailing),
    ];
    let (tokens, side) = match sides.into_iter().find(|(word, _)| is_word(&side, word)) {
        _ if open != Token::LParen => return None,
        Some((_, side)) if is_word(&from, "FROM") => (4, side),
        None if is_word(&side, "FROM") => (3, TrimWhereField::Both),
        _ => return None,
    };
    (0..tokens).for_each(|_| parser.advance_token());
    Some(side)
}

fn trim(parser: &mut Parser<'_>, side: TrimWhereField) -> Parsed {
    let expr = parser.parse_expr()?.into();
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::Trim { expr, trim_where: Some(side), trim_what: None, trim_characters: None })
}

/// Makes plain names of the words that only other dialects of SQL reserve.
pub fn free_names(tokens: &mut [TokenWithSpan]) {
    use Keyword::*;

    for index in 0..tokens.len() {
        // Such a clause keeps its message, which says what to write instead.
        let begins_clause = tokens.get(index + 1).is_some_and(|next| {
            matches!(next.token, Token::Number(..) | Token::LParen) || is_word(&next.token, "BY")
        });
        if let Token::Word(word) = &mut tokens[index].token
            && matches!(word.keyword, TOP | SORT | CLUSTER | FORMAT | OUTPUT | SAMPLE | SETTINGS)
            && !begins_clause
        {
            word.keyword = NoKeyword;
        }
    }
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
