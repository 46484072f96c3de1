//! Reads a script in Flink's syntax, with an unchanged `sqlparser`.

mod command;
mod dialect;
mod expressions;
mod grouping;
mod hints;
pub mod json;
mod like;
mod name_filter;
mod named_windows;
mod nodes;
pub mod rewrite;
mod subqueries;
mod table;
mod tuples;
mod types;
mod unnest;
mod windows;

pub use command::{Command, Content, Insert, Object, Shown};
pub use datafusion_sql::sqlparser::ast::Query;
pub use hints::Hint;
pub use like::Like;
use name_filter::NameFilter;
pub use nodes::{text, values_of};
pub use table::{ColumnSource, TableDefinition};
pub use types::type_named;
pub use unnest::is_unnest;

use crate::problem::{PlanResult, Position, Problem, refuse};
use crate::row::zones::LocalZone;
use command::CommandParser;
use datafusion_sql::sqlparser::parser::{IsOptional, Parser, ParserError};
use datafusion_sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan, Tokenizer, Whitespace};
use dialect::Flink;
use hints::WrittenHint;
use serde::{Deserialize, Serialize};
use serde_arrow::schema::SerdeArrowSchema;

pub const MAX_SCRIPT_BYTES: usize = 1_000_000;
const MAX_DEPTH: usize = 50;
/// The most operators in one expression, and the most tables and subqueries in one query.
const MAX_PARTS: usize = 200;

/// The setting by which each statement waits for the end of the one before it.
pub const DML_SYNC: &str = "table.dml-sync";

/// The parts of a name that a script has written: one to three.
pub type Path = Vec<String>;

/// The text between two semicolons.
#[derive(Clone, Default)]
pub struct Statement {
    tokens: Vec<TokenWithSpan>,
    hints: Vec<WrittenHint>,
    /// It has hints, but no other comments.
    pub text: String,
    /// It belongs to an earlier job, so only what it declares counts.
    pub has_run: bool,
    /// The columns that its table had then, if it is a `CREATE TABLE .. AS` of the shell.
    pub query_columns: Option<QueryColumns>,
}

/// The columns that a `CREATE TABLE .. AS` has taken from its query.
#[derive(Clone, Serialize, Deserialize)]
pub struct QueryColumns {
    /// The time zone of the script, which is part of some types.
    pub zone: Option<String>,
    pub columns: SerdeArrowSchema,
}

/// The part of a statement in its script.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Sets,
    Declares,
    /// A `CREATE TABLE .. AS`.
    DeclaresAndInserts,
    Inserts,
    Selects,
    Reports,
}

impl Purpose {
    pub fn runs(self) -> bool {
        matches!(self, Purpose::DeclaresAndInserts | Purpose::Inserts | Purpose::Selects)
    }
}

/// Returns the statements of a text, up to its first `QUIT`.
pub fn split(script: &str) -> PlanResult<Vec<Statement>> {
    if script.len() > MAX_SCRIPT_BYTES {
        refuse!(
            "the script is longer than 1 MB; put long lists of values into a file, and join it"
        );
    }

    let tokens = tokens_of(script)?;
    let statements = tokens.split(|token| token.token == Token::SemiColon).map(Statement::new);
    let mut statements: Vec<_> =
        statements.filter(|statement| !statement.tokens.is_empty()).collect();
    if let Some(last) = statements.iter().position(Statement::quits) {
        statements.truncate(last + 1);
    }
    Ok(statements)
}

fn tokens_of(text: &str) -> Result<Vec<TokenWithSpan>, ParserError> {
    Ok(Tokenizer::new(&Flink::new(0, None), text.trim_start_matches('\u{feff}'))
        .tokenize_with_location()?)
}

/// Returns `false` if a text ends within a statement, a quote or a comment.
pub fn is_complete(text: &str) -> bool {
    tokens_of(text).is_ok_and(|tokens| {
        let last = tokens.iter().rfind(|token| !matches!(token.token, Token::Whitespace(_)));
        last.is_none_or(|last| last.token == Token::SemiColon)
    })
}

impl Statement {
    fn new(tokens: &[TokenWithSpan]) -> Self {
        let mut statement = Statement::default();
        for token in tokens {
            let hint = WrittenHint::of(token, statement.tokens.last());
            statement.text += &match &token.token {
                Token::Whitespace(Whitespace::SingleLineComment { .. }) => "\n".to_owned(),
                Token::Whitespace(Whitespace::MultiLineComment(_)) if hint.is_none() => {
                    " ".to_owned()
                }
                Token::SingleQuotedString(text) => format!("'{}'", text.replace('\'', "''")),
                Token::Word(word) if word.quote_style.is_some() => {
                    format!("`{}`", word.value.replace('`', "``"))
                }
                other => other.to_string(),
            };

            statement.hints.extend(hint);
            if !matches!(token.token, Token::Whitespace(_)) {
                statement.tokens.push(token.clone());
            }
        }
        dialect::free_names(&mut statement.tokens);
        Statement { text: statement.text.trim().to_owned(), ..statement }
    }

    pub fn purpose(&self) -> Purpose {
        let mut depth = 0;
        let mut outermost = self.tokens.iter().map(|token| &token.token).filter(|token| {
            depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
            depth == 0
        });
        let mut has_later = |word| outermost.any(|token| is_word(token, word));

        match &*self.tokens[0].to_string().to_uppercase() {
            "SET" if self.tokens.len() == 1 => Purpose::Reports,
            "SET" | "RESET" => Purpose::Sets,
            "SHOW" | "DESCRIBE" | "DESC" | "EXPLAIN" => Purpose::Reports,
            "INSERT" | "EXECUTE" | "BEGIN" if has_later("INSERT") => Purpose::Inserts,
            "SELECT" | "WITH" | "VALUES" | "(" | "EXECUTE" => Purpose::Selects,
            "CREATE"
                if self.tokens.iter().take(3).any(|token| is_word(&token.token, "TABLE"))
                    && has_later("AS") =>
            {
                Purpose::DeclaresAndInserts
            }
            _ => Purpose::Declares,
        }
    }

    fn starts_with(&self, words: &[&str]) -> bool {
        let start = self.tokens.iter().zip(words);
        start.filter(|(token, word)| is_word(&token.token, word)).count() == words.len()
    }

    /// Returns `true` for `QUIT` and `EXIT`.
    pub fn quits(&self) -> bool {
        self.tokens.len() == 1 && (self.starts_with(&["QUIT"]) || self.starts_with(&["EXIT"]))
    }

    pub fn opens_set(&self) -> bool {
        ["BEGIN", "EXECUTE"].iter().any(|verb| self.starts_with(&[verb, "STATEMENT", "SET"]))
    }

    pub fn closes_set(&self) -> bool {
        self.tokens.len() == 1 && self.starts_with(&["END"])
    }

    /// Returns its names and keywords.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().filter_map(|token| match &token.token {
            Token::Word(word) => Some(word.value.as_str()),
            _ => None,
        })
    }

    /// Returns the statement as later jobs see it, if it concerns them.
    pub fn for_later_jobs(&self) -> Option<Statement> {
        let lasts = matches!(
            self.purpose(),
            Purpose::Sets | Purpose::Declares | Purpose::DeclaresAndInserts
        );
        lasts.then(|| Statement { has_run: true, ..self.clone() })
    }

    /// Returns the last part of the name in a `CREATE`, even if the rest is invalid.
    pub fn created_name(&self) -> Option<String> {
        let ends_name = |token: &Token| {
            *token == Token::LParen
                || ["AS", "WITH", "LIKE"].iter().any(|word| is_word(token, word))
        };
        let head =
            self.tokens.iter().map(|token| &token.token).take_while(|token| !ends_name(token));
        match head.last() {
            Some(Token::Word(name)) if is_word(&self.tokens[0].token, "CREATE") => {
                Some(name.value.clone())
            }
            _ => None,
        }
    }

    pub fn hints(&self) -> PlanResult<Vec<Hint>> {
        self.hints.iter().filter_map(|hint| hint.options().transpose()).collect()
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.hints.iter().filter_map(WrittenHint::warning)
    }

    pub fn parse(&self, zone: LocalZone) -> PlanResult<Command> {
        self.check_size()?;

        let dialect = Flink::new(self.tokens.len(), zone);
        // A level of parentheses takes up to three of the parser's.
        let mut parser = Parser::new(&dialect)
            .with_recursion_limit(4 * MAX_DEPTH)
            .with_tokens_with_locations(self.tokens.clone());
        let command = CommandParser { parser: &mut parser, statement: self, zone }.command();
        let command = command.and_then(|command| match parser.peek_token() {
            end if end.token == Token::EOF => Ok(command),
            other => Ok(parser.expected("a semicolon or the end", other)?),
        });

        let end = self.tokens.last().map(|last| Span::new(last.span.end, last.span.end));
        dialect
            .into_problem()
            .map_or(command, Err)
            .map_err(|problem| problem.at(end.and_then(position)))
    }

    /// Gives a position to a problem of this statement that has none.
    pub fn locate(&self, problem: Problem) -> Problem {
        let word = problem.word.as_deref().unwrap_or_default();
        let find = |is_same: fn(&str, &str) -> bool| {
            self.tokens.iter().find(|token| match &token.token {
                Token::Word(found) => is_same(&found.value, word),
                Token::SingleQuotedString(text) => !word.is_empty() && text == word,
                other => other.to_string() == word,
            })
        };

        let token = find(str::eq).or(find(str::eq_ignore_ascii_case)).unwrap_or(&self.tokens[0]);
        problem.at(position(token.span))
    }

    /// Gives a problem the place of the last token that contains a text.
    pub fn locate_text(&self, text: &str, problem: Problem) -> Problem {
        let token = self.tokens.iter().rfind(|token| token.token.to_string().contains(text));
        problem.at(position(token.unwrap_or(&self.tokens[0]).span))
    }

    /// Refuses what the parser would turn into a tree that is too deep for the stack.
    fn check_size(&self) -> PlanResult {
        let mut depth = 0_usize;
        let mut links = 0;

        for TokenWithSpan { token, span } in &self.tokens {
            match token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth = depth.saturating_sub(1),
                Token::DoubleQuotedString(text) => {
                    refuse!(at: position(*span), "double quotes have no meaning here; write a text as '{text:.40}', or a name as `{text:.40}`")
                }
                _ => {
                    links += [
                        "UNION",
                        "EXCEPT",
                        "INTERSECT",
                        "MINUS",
                        "JOIN",
                        "UNNEST",
                        "PIVOT",
                        "UNPIVOT",
                    ]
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

fn path(parser: &mut Parser<'_>) -> PlanResult<Path> {
    let mut parts = vec![parser.parse_identifier()?.value];
    while parts.len() < 3 && parser.consume_token(&Token::Period) {
        parts.push(parser.parse_identifier()?.value);
    }
    Ok(parts)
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

        if message.eq_ignore_ascii_case("Expected: ), found: SETS") {
            let advice = "GROUPING SETS can't be nested; list all sets in the outer one";
            return Problem::new(advice).at(position);
        }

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
