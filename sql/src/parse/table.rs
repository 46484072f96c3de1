//! Reads `CREATE TABLE`, with its computed columns, watermark and options.

use super::{column_list, expect, name, position, skip_comment, take, types};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::types::DeclaredTime;
use arrow::datatypes::DataType;
use datafusion_sql::sqlparser::ast::Expr;
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

/// The content of a `CREATE TABLE`.
#[derive(Default)]
pub struct TableDefinition {
    pub name: String,
    pub columns: Vec<(String, ColumnSource)>,
    pub watermark: Option<(String, Expr)>,
    pub key: Vec<String>,
    pub partitions: Vec<String>,
    pub options: Vec<Setting>,
}

/// The origin of a column's values.
pub enum ColumnSource {
    Stored { data_type: DataType, is_nullable: bool, times: Vec<DeclaredTime> },
    Metadata { data_type: DataType, key: String, is_virtual: bool },
    Computed(Box<Expr>),
}

pub fn definition(parser: &mut Parser<'_>) -> PlanResult<TableDefinition> {
    let mut table = TableDefinition { name: name(parser)?.value, ..TableDefinition::default() };
    list(parser, |parser| element(parser, &mut table))?;

    skip_comment(parser)?;
    if take(parser, "PARTITIONED BY") {
        table.partitions = column_list(parser)?;
    }

    if !take(parser, "WITH") {
        parser.expected::<()>("WITH ('connector' = ..)", parser.peek_token())?;
    }
    list(parser, |parser| setting(parser).map(|option| table.options.push(option)))?;
    Ok(table)
}

fn list(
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

fn element(parser: &mut Parser<'_>, table: &mut TableDefinition) -> PlanResult {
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

        table.columns.push((name.clone(), column_source(parser, &name)?));
        if take(parser, "PRIMARY KEY") {
            table.key.push(name);
            take(parser, "NOT ENFORCED");
        }
    }
    skip_comment(parser)
}

fn column_source(parser: &mut Parser<'_>, name: &str) -> PlanResult<ColumnSource> {
    if take(parser, "AS") {
        return Ok(ColumnSource::Computed(Box::new(parser.parse_expr()?)));
    }

    let (types::DeclaredType { data_type, .. }, times) = types::of_column(parser, name)?;
    let is_nullable = take(parser, "NULL") || !take(parser, "NOT NULL");
    if !take(parser, "METADATA") {
        return Ok(ColumnSource::Stored { data_type, is_nullable, times });
    }

    let key = if take(parser, "FROM") { quoted(parser)? } else { name.to_owned() };
    Ok(ColumnSource::Metadata { data_type, key, is_virtual: take(parser, "VIRTUAL") })
}
