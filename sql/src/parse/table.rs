//! Reads `CREATE TABLE`, with its computed columns, watermark and options.

use super::{Like, column_list, expect, position, skip_comment, take, types};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::types::DeclaredTime;
use crate::row::zones::LocalZone;
use arrow::datatypes::{DataType, Fields};
use datafusion_sql::sqlparser::ast::Expr;
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

/// The content of a `CREATE TABLE`.
#[derive(Clone, Default)]
pub struct TableDefinition {
    /// The last part of its name.
    pub name: String,
    pub columns: Vec<(String, ColumnSource)>,
    pub watermark: Option<(String, Expr)>,
    pub key: Vec<String>,
    pub partitions: Vec<String>,
    pub options: Vec<Setting>,
    /// The names of the options that an `ALTER TABLE` removes.
    pub reset: Vec<String>,
    pub like: Option<Like>,
    /// `true` for `CREATE TABLE .. AS`.
    pub is_from_query: bool,
    /// The columns of such a table in UTC, with types that tell instants from local times.
    pub zoned_columns: Fields,
}

impl TableDefinition {
    /// Returns the length in the type of each column that is not computed, as in `VARCHAR(8)`.
    pub fn lengths(&self) -> Vec<Option<u64>> {
        let length_of = |(_, source): &(String, ColumnSource)| match source {
            ColumnSource::Stored { length, .. } => Some(*length),
            ColumnSource::Metadata { .. } => Some(None),
            ColumnSource::Computed(_) => None,
        };
        self.columns.iter().filter_map(length_of).collect()
    }

    /// Adds the columns of a query after the others. One that is declared keeps its type, and takes the query's place for it.
    pub fn add_results(&mut self, results: &Fields) {
        self.is_from_query = true;
        for result in results {
            let name = result.name().clone();
            let data_type = result.data_type().clone();
            let zoned = self.zoned_columns.find(&name).map_or(result, |(_, zoned)| zoned);
            let times = DeclaredTime::of_result(result, zoned.data_type());

            let column = match self.columns.iter().position(|(known, _)| *known == name) {
                Some(index) => self.columns.remove(index),
                None => (
                    name,
                    ColumnSource::Stored { data_type, is_nullable: true, times, length: None },
                ),
            };
            self.columns.push(column);
        }
    }
}

/// The origin of a column's values.
#[derive(Clone)]
pub enum ColumnSource {
    Stored { data_type: DataType, is_nullable: bool, times: Vec<DeclaredTime>, length: Option<u64> },
    Metadata { data_type: DataType, key: String, is_virtual: bool },
    Computed(Box<Expr>),
}

/// Reads what follows the name of a table.
pub fn definition(parser: &mut Parser<'_>, zone: LocalZone) -> PlanResult<TableDefinition> {
    let mut table = TableDefinition::default();
    if parser.peek_token().token == Token::LParen {
        list(parser, |parser| element(parser, &mut table, zone))?;
    }

    skip_comment(parser)?;
    if take(parser, "DISTRIBUTED") {
        refuse!(
            "DISTRIBUTED is not supported; remove it, and name the key of messages in 'key.fields'"
        );
    }
    if take(parser, "PARTITIONED BY") {
        table.partitions = column_list(parser)?;
    }

    table.options = options_after(parser, "WITH")?;
    table.like = take(parser, "LIKE").then(|| Like::parse(parser)).transpose()?;
    Ok(table)
}

/// Reads the parts that an `ALTER TABLE` adds or replaces.
pub fn changes(parser: &mut Parser<'_>, zone: LocalZone) -> PlanResult<TableDefinition> {
    let mut table =
        TableDefinition { options: options_after(parser, "SET")?, ..TableDefinition::default() };
    if !table.options.is_empty() {
        return Ok(table);
    }
    if take(parser, "RESET") {
        if parser.peek_nth_token(1).token == Token::RParen {
            refuse!(near: "RESET", "RESET needs the name of an option, as in RESET ('name')");
        }
        list(parser, |parser| quoted(parser).map(|name| table.reset.push(name)))?;
        return Ok(table);
    }
    if !take(parser, "ADD") && !take(parser, "MODIFY") {
        refuse!(
            "ALTER TABLE takes SET, RESET, ADD, MODIFY or RENAME TO; for other changes, DROP the table and create it again"
        );
    }

    match parser.peek_token().token {
        Token::LParen => list(parser, |parser| element(parser, &mut table, zone))?,
        _ => element(parser, &mut table, zone)?,
    }
    Ok(table)
}

/// Reads a list of options, if the word before it comes next.
pub fn options_after(parser: &mut Parser<'_>, word: &str) -> PlanResult<Vec<Setting>> {
    let mut options = Vec::new();
    if take(parser, word) && !parser.consume_tokens(&[Token::LParen, Token::RParen]) {
        list(parser, |parser| setting(parser).map(|option| options.push(option)))?;
    }
    Ok(options)
}

pub fn list(
    parser: &mut Parser<'_>,
    mut item: impl FnMut(&mut Parser<'_>) -> PlanResult,
) -> PlanResult {
    parser.expect_token(&Token::LParen)?;
    loop {
        item(parser)?;
        match parser.next_token() {
            next if next.token == Token::Comma => {}
            next if next.token == Token::RParen => return Ok(()),
            other => parser.expected("a comma or a closing parenthesis", other)?,
        }
    }
}

pub fn setting(parser: &mut Parser<'_>) -> PlanResult<Setting> {
    let position = position(parser.peek_token().span);
    let name = quoted(parser)?;
    parser.expect_token(&Token::Eq)?;
    Ok(Setting { name, value: quoted(parser)?, position })
}

fn quoted(parser: &mut Parser<'_>) -> PlanResult<String> {
    let next = parser.next_token();
    match next.token {
        Token::SingleQuotedString(text) => Ok(text),
        _ => {
            refuse!(at: position(next.span), "invalid syntax: expected single quotes, as in 'name' = 'value'")
        }
    }
}

fn element(parser: &mut Parser<'_>, table: &mut TableDefinition, zone: LocalZone) -> PlanResult {
    let start = position(parser.peek_token().span);
    if take(parser, "CONSTRAINT") {
        parser.parse_identifier()?;
    }

    if take(parser, "PRIMARY KEY") {
        table.key.extend(column_list(parser)?);
        take(parser, "NOT ENFORCED");
    } else if take(parser, "WATERMARK FOR") {
        let column = parser.parse_identifier()?.value;
        expect(parser, "AS")?;
        if table.watermark.replace((column, parser.parse_expr()?)).is_some() {
            refuse!(at: start, "a table has only one WATERMARK; remove this one");
        }
    } else {
        let name = parser.parse_identifier()?.value;
        if table.columns.iter().any(|(other, _)| *other == name) {
            refuse!(at: start, "the table has two columns named '{name}'; rename one");
        }

        table.columns.push((name.clone(), column_source(parser, &name, zone)?));
        if take(parser, "PRIMARY KEY") {
            table.key.push(name);
            take(parser, "NOT ENFORCED");
        }
    }
    skip_comment(parser)
}

fn column_source(parser: &mut Parser<'_>, name: &str, zone: LocalZone) -> PlanResult<ColumnSource> {
    if take(parser, "AS") {
        return Ok(ColumnSource::Computed(Box::new(parser.parse_expr()?)));
    }

    let (types::DeclaredType { data_type, length, .. }, times) =
        types::of_column(parser, name, zone)?;
    let is_nullable = take(parser, "NULL") || !take(parser, "NOT NULL");
    if !take(parser, "METADATA") {
        return Ok(ColumnSource::Stored { data_type, is_nullable, times, length });
    }

    let key = if take(parser, "FROM") { quoted(parser)? } else { name.to_owned() };
    Ok(ColumnSource::Metadata { data_type, key, is_virtual: take(parser, "VIRTUAL") })
}
