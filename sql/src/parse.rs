//! Reads a script in Flink's syntax, with an unchanged `sqlparser`.

mod dialect;
mod expressions;
mod nodes;
pub mod rewrite;
mod table;
mod types;
mod windows;

pub use table::{ColumnSource, TableDefinition};
pub use types::type_named;

use crate::options::Setting;
use crate::problem::{PlanResult, Position, Problem, refuse};
use datafusion_sql::sqlparser::ast::{Ident, Query};
use datafusion_sql::sqlparser::parser::{IsOptional, Parser, ParserError};
use datafusion_sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer};
use dialect::Flink;

pub const MAX_SCRIPT_BYTES: usize = 1_000_000;
const MAX_DEPTH: usize = 50;
/// The most operators in one expression, and the most tables and subqueries in one query.
const MAX_PARTS: usize = 200;

/// The request of one statement.
pub enum Command {
    Table {
        definition: Box<TableDefinition>,
        may_exist: bool,
    },
    View {
        name: String,
        columns: Vec<String>,
        query: Box<Query>,
        may_exist: bool,
    },
    /// Flink's declaration of a function in Java, for which a program may have one in Rust.
    Function(String),
    Insert {
        table: String,
        columns: Vec<String>,
        query: Box<Query>,
    },
    Select(Box<Query>),
    Set(Setting),
    /// The frame of a statement set. All statements of a script run as one job anyway.
    Nothing,
}

/// The text between two semicolons.
pub struct Statement(Vec<TokenWithSpan>);

pub fn split(script: &str) -> PlanResult<Vec<Statement>> {
    if script.len() > MAX_SCRIPT_BYTES {
        refuse!(
            "the script is longer than 1 MB; put long lists of values into a file, and join it"
        );
    }

    let mut tokens = Tokenizer::new(&Flink::new(0), script.trim_start_matches('\u{feff}'))
        .tokenize_with_location()
        .map_err(ParserError::from)?;
    if let Some(hint) = tokens.iter().find(|token| is_options_hint(&token.token)) {
        refuse!(at: position(hint.span), "hints with OPTIONS are not supported; put the options into CREATE TABLE");
    }

    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let statements =
        tokens.split(|token| token.token == Token::SemiColon).filter(|tokens| !tokens.is_empty());
    Ok(statements.map(|tokens| Statement(tokens.to_vec())).collect())
}

/// Other hints only tune Flink, but this one would change what is read.
fn is_options_hint(token: &Token) -> bool {
    let Token::Whitespace(comment) = token else { return false };
    let comment = comment.to_string().to_uppercase();
    comment.starts_with("/*+") && comment.contains("OPTIONS")
}

impl Statement {
    pub fn parse(&self) -> PlanResult<Command> {
        self.check_size()?;

        let dialect = Flink::new(self.0.len());
        // A level of parentheses takes up to three of the parser's.
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(4 * MAX_DEPTH)
            .with_tokens_with_locations(self.0.clone());
        let command = command(&mut parser).and_then(|command| match parser.peek_token() {
            end if end.token == Token::EOF => Ok(command),
            other => Ok(parser.expected("a semicolon or the end", other)?),
        });

        let end = self.0.last().map(|last| Span::new(last.span.end, last.span.end));
        dialect
            .into_problem()
            .map_or(command, Err)
            .map_err(|problem| problem.at(end.and_then(position)))
    }

    /// Gives a position to a problem of this statement that has none.
    pub fn locate(&self, problem: Problem) -> Problem {
        let word = problem.word.as_deref().unwrap_or_default();
        let find = |is_same: fn(&str, &str) -> bool| {
            self.0.iter().find(|token| match &token.token {
                Token::Word(found) => is_same(&found.value, word),
                Token::SingleQuotedString(text) => !word.is_empty() && text == word,
                other => other.to_string() == word,
            })
        };

        let token = find(str::eq).or(find(str::eq_ignore_ascii_case)).unwrap_or(&self.0[0]);
        problem.at(position(token.span))
    }

    /// Refuses what the parser would turn into a tree that is too deep for the stack.
    fn check_size(&self) -> PlanResult {
        let mut depth = 0_usize;
        let mut links = 0;

        for TokenWithSpan { token, span } in &self.0 {
            match token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                Token::DoubleQuotedString(text) => {
                    refuse!(at: position(*span), "double quotes have no meaning here; write a text as '{text:.40}', or a name as `{text:.40}`")
                }
                _ => {
                    links += ["UNION", "EXCEPT", "INTERSECT", "MINUS", "JOIN", "PIVOT", "UNPIVOT"]
                        .iter()
                        .filter(|word| is_word(token, word))
                        .count()
                }
            }

            if is_word(token, "MATCH_RECOGNIZE") {
                refuse!(at: position(*span), "MATCH_RECOGNIZE is not supported; use an interval join, or a process function in Rust");
            }
            if depth > MAX_DEPTH {
                return Err(too_deep().at(position(*span)));
            }
            if links > MAX_PARTS {
                return Err(too_many_tables().at(position(*span)));
            }
        }
        Ok(())
    }
}

fn too_deep() -> Problem {
    Problem::new(format_args!("the statement is more than {MAX_DEPTH} levels deep; simplify it"))
}

fn too_many_tables() -> Problem {
    Problem::new(format_args!(
        "the query has more than {MAX_PARTS} tables and subqueries, with those of its views; split it into several jobs"
    ))
}

fn command(parser: &mut Parser<'_>) -> PlanResult<Command> {
    let is_frame = ["EXECUTE STATEMENT SET BEGIN", "BEGIN STATEMENT SET", "END"]
        .iter()
        .any(|frame| take(parser, frame));
    let first = parser.peek_token();

    if is_frame && first.token == Token::EOF {
        Ok(Command::Nothing)
    } else if take(parser, "CREATE") {
        create(parser)
    } else if take(parser, "SET") {
        table::setting(parser).map(Command::Set)
    } else if take(parser, "INSERT INTO") {
        let table = name(parser)?.value;
        let columns = parser.maybe_parse(column_list)?.unwrap_or_default();
        Ok(Command::Insert { table, columns, query: parser.parse_query()? })
    } else if first.token == Token::LParen
        || ["SELECT", "WITH", "VALUES"].iter().any(|word| is_word(&first.token, word))
    {
        Ok(Command::Select(parser.parse_query()?))
    } else if take(parser, "EXPLAIN") {
        refuse!(at: position(first.span), "EXPLAIN is not supported; run the script with --plan")
    } else {
        Ok(parser.expected("SELECT, INSERT INTO, CREATE TABLE, CREATE VIEW or SET", first)?)
    }
}

fn create(parser: &mut Parser<'_>) -> PlanResult<Command> {
    take(parser, "TEMPORARY");
    take(parser, "SYSTEM");
    let kind = parser.next_token();
    let may_exist = take(parser, "IF NOT EXISTS");

    match &*kind.to_string().to_uppercase() {
        "TABLE" => {
            Ok(Command::Table { definition: Box::new(table::definition(parser)?), may_exist })
        }
        "VIEW" => {
            let name = name(parser)?.value;
            let columns = column_list(parser)?;
            skip_comment(parser)?;
            expect(parser, "AS")?;
            Ok(Command::View { name, columns, query: parser.parse_query()?, may_exist })
        }
        "FUNCTION" => {
            let name = name(parser)?.value;
            while parser.next_token().token != Token::EOF {}
            Ok(Command::Function(name))
        }
        "CATALOG" | "DATABASE" => Err(no_catalogs().at(position(kind.span))),
        _ => Ok(parser.expected("TABLE or VIEW", kind)?),
    }
}

fn no_catalogs() -> Problem {
    Problem::new(
        "catalogs and databases are not supported; declare each table in the script, with a name of one part",
    )
}

fn name(parser: &mut Parser<'_>) -> PlanResult<Ident> {
    let name = parser.parse_identifier()?;
    if parser.peek_token().token == Token::Period {
        return Err(no_catalogs().at(position(name.span)));
    }
    Ok(name)
}

fn column_list(parser: &mut Parser<'_>) -> Result<Vec<String>, ParserError> {
    let names = parser.parse_parenthesized_column_list(IsOptional::Optional, false)?;
    Ok(names.into_iter().map(|name| name.value).collect())
}

fn skip_comment(parser: &mut Parser<'_>) -> PlanResult {
    if take(parser, "COMMENT") {
        parser.parse_literal_string()?;
    }
    Ok(())
}

fn is_word(token: &Token, expected: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected))
}

/// Consumes some words if they come next. Not all of Flink's are keywords of the parser.
fn take(parser: &mut Parser<'_>, words: &str) -> bool {
    let is_next = words
        .split(' ')
        .enumerate()
        .all(|(ahead, word)| is_word(&parser.peek_nth_token_ref(ahead).token, word));
    if is_next {
        words.split(' ').for_each(|_| parser.advance_token());
    }
    is_next
}

fn expect(parser: &mut Parser<'_>, words: &str) -> Result<(), ParserError> {
    if take(parser, words) { Ok(()) } else { parser.expected(words, parser.peek_token()) }
}

/// Returns the start of a span; `None` for a node that a rewrite has made.
pub fn position(span: Span) -> Option<Position> {
    (span.start.line > 0).then_some(Position { line: span.start.line, column: span.start.column })
}

impl From<ParserError> for Problem {
    fn from(error: ParserError) -> Self {
        let (ParserError::TokenizerError(text) | ParserError::ParserError(text)) = error else {
            return too_deep();
        };
        let (message, place) = text.rsplit_once(" at Line: ").unwrap_or((&text, ""));
        let position = place.split_once(", Column: ").and_then(|(line, column)| {
            Some(Position { line: line.parse().ok()?, column: column.parse().ok()? })
        });

        let message = message
            .replace("Expected:", "expected")
            .replace("found: EOF", "found the end")
            .replace("found:", "found");
        // The text may be a password that lacks its comma or equals sign.
        let message = message
            .split_once("found '")
            .map_or(message.clone(), |(start, _)| format!("{start}found a text in quotes"));
        Problem::new(format_args!("invalid syntax: {message}")).at(position)
    }
}
