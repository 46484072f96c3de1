//! Reads the name of a type.

use super::dialect::Flink;
use super::{MAX_DEPTH, position, take, too_deep};
use crate::problem::{PlanResult, Problem, refuse};
use crate::row::maps;
use crate::row::types::{DeclaredTime, ITEM, TIME, array_of, column, timestamp};
use crate::row::zones::{self, LocalZone};
use arrow::datatypes::{DataType, Field};
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

const NAMES: [&str; 18] = [
    "BOOLEAN",
    "TINYINT",
    "SMALLINT",
    "INT",
    "BIGINT",
    "FLOAT",
    "DOUBLE",
    "DECIMAL",
    "STRING",
    "VARCHAR",
    "BYTES",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "TIMESTAMP_LTZ",
    "ARRAY",
    "MAP",
    "ROW",
];

/// A type as the script has it.
pub struct DeclaredType {
    pub data_type: DataType,
    /// The characters of a text, or the digits of a time's fraction. Only `CAST` applies it.
    pub length: Option<u64>,
    pub is_padded: bool,
}

pub fn type_named(name: &str, zone: LocalZone) -> PlanResult<DataType> {
    Ok(parse(&mut Parser::new(&Flink::new(0, zone)).try_with_sql(name)?, zone)?.data_type)
}

pub fn parse(parser: &mut Parser<'_>, zone: LocalZone) -> PlanResult<DeclaredType> {
    Ok(of_column(parser, "", zone)?.0)
}

/// Also returns what the script says about the times in a column.
pub fn of_column(
    parser: &mut Parser<'_>,
    name: &str,
    zone: LocalZone,
) -> PlanResult<(DeclaredType, Vec<DeclaredTime>)> {
    let path = vec![name.to_owned()];
    let mut reader = TypeParser { parser, zone, has_closed_outer: false, path, times: Vec::new() };
    Ok((reader.declared(0)?, reader.times))
}

/// Reads one type, with those inside it.
struct TypeParser<'p, 'a> {
    parser: &'p mut Parser<'a>,
    zone: LocalZone,
    /// `>>` is one token, and ends two types.
    has_closed_outer: bool,
    /// The names from the column down to the present part.
    path: Vec<String>,
    times: Vec<DeclaredTime>,
}

impl TypeParser<'_, '_> {
    fn declared(&mut self, depth: usize) -> PlanResult<DeclaredType> {
        let earlier_times = self.times.len();
        let word = self.parser.parse_identifier()?;
        let name = word.value.to_uppercase();
        let declared = match &*name {
            _ if depth > MAX_DEPTH => Err(too_deep()),
            "ARRAY" | "ROW" | "MAP" | "MULTISET" => self
                .nested(&name, depth)
                .map(|data_type| DeclaredType { data_type, length: None, is_padded: false }),
            _ => self.simple(&name),
        };
        let mut declared = declared.map_err(|problem| problem.at(position(word.span)))?;

        if !self.has_closed_outer && take(self.parser, "ARRAY") {
            for time in &mut self.times[earlier_times..] {
                time.path.insert(self.path.len(), ITEM.to_owned());
                time.was_instant = true;
            }
            declared = DeclaredType {
                data_type: array_of(declared.data_type),
                length: None,
                is_padded: false,
            };
        }
        Ok(declared)
    }

    fn simple(&mut self, name: &str) -> PlanResult<DeclaredType> {
        let mut numbers = Vec::new();
        if self.parser.consume_token(&Token::LParen) {
            numbers = self.parser.parse_comma_separated(Parser::parse_literal_uint)?;
            self.parser.expect_token(&Token::RParen)?;
        }
        for words in ["PRECISION", "WITHOUT TIME ZONE"] {
            take(self.parser, words);
        }
        let is_instant = take(self.parser, "WITH LOCAL TIME ZONE") || name == "TIMESTAMP_LTZ";

        let data_type = match name {
            "BOOLEAN" => DataType::Boolean,
            "TINYINT" => DataType::Int8,
            "SMALLINT" => DataType::Int16,
            "INT" | "INTEGER" => DataType::Int32,
            "BIGINT" => DataType::Int64,
            "FLOAT" | "REAL" => DataType::Float32,
            "DOUBLE" => DataType::Float64,
            "DECIMAL" | "DEC" | "NUMERIC" => decimal(&std::mem::take(&mut numbers))?,
            "STRING" | "VARCHAR" | "CHAR" => DataType::Utf8,
            "BYTES" | "VARBINARY" | "BINARY" => DataType::Binary,
            "DATE" => DataType::Date32,
            "TIME" => TIME,
            "TIMESTAMP" | "TIMESTAMP_LTZ" => zones::with(
                &timestamp(numbers.first().copied().unwrap_or(6)),
                self.zone.filter(|_| is_instant),
            ),
            _ => return Err(Problem::unknown("type", name, NAMES)),
        };

        if data_type.is_temporal() {
            let digits = numbers.first().copied();
            self.times.push(DeclaredTime {
                path: self.path.clone(),
                digits,
                is_instant,
                was_instant: is_instant,
            });
        }

        let default_length = match name {
            "CHAR" => Some(1),
            "TIME" => Some(0),
            _ => None,
        };
        Ok(DeclaredType {
            data_type,
            length: numbers.first().copied().or(default_length),
            is_padded: name == "CHAR",
        })
    }

    fn nested(&mut self, name: &str, depth: usize) -> PlanResult<DataType> {
        let has_parentheses = self.parser.consume_token(&Token::LParen);
        if !has_parentheses {
            self.parser.expect_token(&Token::Lt)?;
        }

        let data_type = match name {
            "ARRAY" => array_of(self.part(ITEM, depth)?),
            "ROW" => DataType::Struct(self.fields(depth)?.into()),
            _ => self.entries(name, depth)?,
        };

        if has_parentheses {
            self.parser.expect_token(&Token::RParen)?;
        } else if self.has_closed_outer {
            self.has_closed_outer = false;
        } else if depth > 0 && self.parser.consume_token(&Token::ShiftRight) {
            self.has_closed_outer = true;
        } else {
            self.parser.expect_token(&Token::Gt)?;
        }
        Ok(data_type)
    }

    fn entries(&mut self, name: &str, depth: usize) -> PlanResult<DataType> {
        self.path.push(maps::ENTRY.to_owned());
        let key = self.part(maps::KEY, depth)?;
        let data_type = if name == "MAP" {
            self.parser.expect_token(&Token::Comma)?;
            maps::map_of(key, self.part(maps::VALUE, depth)?)
        } else {
            maps::multiset_of(key)
        };
        self.path.pop();
        Ok(data_type)
    }

    fn fields(&mut self, depth: usize) -> PlanResult<Vec<Field>> {
        let mut fields = Vec::new();
        loop {
            let name = self.parser.parse_identifier()?;
            fields.push(column(&name.value, self.part(&name.value, depth)?));
            let has_description =
                matches!(self.parser.peek_token().token, Token::SingleQuotedString(_));
            if has_description && !self.has_closed_outer {
                self.parser.advance_token();
            }
            if self.has_closed_outer || !self.parser.consume_token(&Token::Comma) {
                return Ok(fields);
            }
        }
    }

    fn part(&mut self, name: &str, depth: usize) -> PlanResult<DataType> {
        self.path.push(name.to_owned());
        let part = self.declared(depth + 1)?;
        self.path.pop();

        if !self.has_closed_outer && !take(self.parser, "NULL") {
            take(self.parser, "NOT NULL");
        }
        Ok(part.data_type)
    }
}

fn decimal(numbers: &[u64]) -> PlanResult<DataType> {
    let precision = numbers.first().copied().unwrap_or(10);
    let scale = numbers.get(1).copied().unwrap_or(0);
    if !(1..=38).contains(&precision) || scale > precision {
        refuse!(
            "invalid DECIMAL({precision}, {scale}): expected 1 to 38 digits, and at most as many after the point"
        );
    }
    Ok(DataType::Decimal128(precision as u8, scale as i8))
}
