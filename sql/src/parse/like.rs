//! `CREATE TABLE .. LIKE`, which takes the parts of another table's definition.

use super::table::{ColumnSource, TableDefinition};
use super::{Path, path, take};
use crate::problem::{PlanResult, refuse};
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::Token;

const PARTS: [&str; 8] = [
    "ALL",
    "CONSTRAINTS",
    "DISTRIBUTION",
    "GENERATED",
    "METADATA",
    "OPTIONS",
    "PARTITIONS",
    "WATERMARKS",
];

/// Only `ALTER TABLE` has a rule for the columns that are neither computed nor metadata.
const STORED: &str = "stored columns";

#[derive(Clone, Copy, PartialEq)]
enum Rule {
    /// A part that both tables have is a mistake.
    Including,
    Excluding,
    Overwriting,
}

const RULES: [(&str, Rule); 3] = [
    ("INCLUDING", Rule::Including),
    ("EXCLUDING", Rule::Excluding),
    ("OVERWRITING", Rule::Overwriting),
];

#[derive(Clone)]
pub struct Like {
    pub table: Path,
    rules: Vec<(&'static str, Rule)>,
}

impl Like {
    pub fn parse(parser: &mut Parser<'_>) -> PlanResult<Self> {
        let mut like = Like { table: path(parser)?, rules: Vec::new() };
        let has_rules = parser.consume_token(&Token::LParen);

        while has_rules && !parser.consume_token(&Token::RParen) {
            let rule = RULES.into_iter().find(|(word, _)| take(parser, word));
            match PARTS.into_iter().find(|word| take(parser, word)).zip(rule) {
                Some((part, (_, rule))) => like.rules.push((part, rule)),
                None => parser.expected("a rule such as EXCLUDING OPTIONS", parser.peek_token())?,
            }
        }
        Ok(like)
    }

    /// Returns the rules by which an `ALTER TABLE` changes a table.
    pub fn altering(table: Path, only_adds: bool) -> Self {
        let stored = if only_adds { Rule::Including } else { Rule::Overwriting };
        Like { table, rules: vec![("ALL", Rule::Overwriting), (STORED, stored)] }
    }

    fn rule_for(&self, part: &str) -> Rule {
        let find =
            |part| self.rules.iter().rfind(|(known, _)| *known == part).map(|(_, rule)| *rule);
        match part {
            STORED => find(part).unwrap_or(Rule::Including),
            "OPTIONS" => find(part).or(find("ALL")).unwrap_or(Rule::Overwriting),
            _ => find(part).or(find("ALL")).unwrap_or(Rule::Including),
        }
    }

    /// Returns `true` if a part of the other table is taken. `is_own` tells whether the new table has one in its place.
    fn takes(&self, part: &str, what: &str, is_own: bool) -> PlanResult<bool> {
        match self.rule_for(part) {
            Rule::Including if is_own && part == STORED => {
                refuse!(near: "LIKE", "both tables have {what}; remove it here")
            }
            Rule::Including if is_own => {
                refuse!(near: "LIKE", "both tables have {what}; remove it here, or add (OVERWRITING {part})")
            }
            rule => Ok(rule != Rule::Excluding && !is_own),
        }
    }

    /// Adds the parts of the `other` table to a new one.
    pub fn merge(&self, own: &mut TableDefinition, other: &TableDefinition) -> PlanResult {
        let mut columns = Vec::new();
        for column @ (name, source) in &other.columns {
            let part = match source {
                ColumnSource::Stored { .. } => STORED,
                ColumnSource::Metadata { .. } => "METADATA",
                ColumnSource::Computed(_) => "GENERATED",
            };
            let namesake = own.columns.iter().position(|(known, _)| known == name);
            if self.takes(part, &format!("the column '{name}'"), namesake.is_some())? {
                columns.push(column.clone());
            } else if self.rule_for(part) == Rule::Overwriting {
                columns.extend(namesake.map(|index| own.columns.remove(index)));
            }
        }
        own.columns.splice(..0, columns);

        let mut options = Vec::new();
        for option in &other.options {
            let is_own = own.options.iter().any(|known| known.name == option.name);
            if self.takes("OPTIONS", &format!("the option '{}'", option.name), is_own)? {
                options.push(option.clone());
            }
        }
        options.retain(|option| !own.reset.contains(&option.name));
        own.options.splice(..0, options);

        if other.watermark.is_some()
            && self.takes("WATERMARKS", "a WATERMARK", own.watermark.is_some())?
        {
            own.watermark = other.watermark.clone();
        }
        if !other.key.is_empty()
            && self.takes("CONSTRAINTS", "a PRIMARY KEY", !own.key.is_empty())?
        {
            own.key = other.key.clone();
        }
        if !other.partitions.is_empty()
            && self.takes("PARTITIONS", "partitions", !own.partitions.is_empty())?
        {
            own.partitions = other.partitions.clone();
        }
        Ok(())
    }
}
