//! Reads hints. `/*+ OPTIONS(..) */` changes one use of a table, and most others only tune Flink.

use super::dialect::Flink;
use super::{position, table};
use crate::options::Setting;
use crate::problem::{PlanResult, Position, refuse};
use datafusion_sql::sqlparser::parser::Parser;
use datafusion_sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// A comment that begins with a plus.
#[derive(Clone)]
pub struct WrittenHint {
    text: String,
    position: Option<Position>,
    previous_token: Option<Position>,
}

/// The options for one use of a table.
pub struct Hint {
    /// The place of the last part of the table's name.
    pub table: Option<Position>,
    pub options: Vec<Setting>,
}

impl WrittenHint {
    pub fn of(token: &TokenWithSpan, previous: Option<&TokenWithSpan>) -> Option<Self> {
        let Token::Whitespace(Whitespace::MultiLineComment(comment)) = &token.token else {
            return None;
        };
        Some(WrittenHint {
            text: comment.strip_prefix('+')?.to_owned(),
            position: position(token.span),
            previous_token: previous.and_then(|token| position(token.span)),
        })
    }

    pub fn options(&self) -> PlanResult<Option<Hint>> {
        let text = self.text.to_ascii_uppercase();
        let opens_list = |(start, word): &(usize, &str)| {
            text[start + word.len()..].trim_start().starts_with('(')
        };
        let Some((start, _)) = text.match_indices("OPTIONS").find(opens_list) else {
            return Ok(None);
        };

        let dialect = Flink::new(0, None);
        let parser = Parser::new(&dialect).try_with_sql(&self.text[start..]);
        let options =
            parser.ok().and_then(|mut parser| table::options_after(&mut parser, "OPTIONS").ok());

        let Some(mut options) = options.filter(|options| !options.is_empty()) else {
            refuse!(at: self.position, "invalid hint: expected /*+ OPTIONS('name' = 'value') */");
        };
        options.iter_mut().for_each(|option| option.position = self.position);
        Ok(Some(Hint { table: self.previous_token, options }))
    }

    /// Returns a warning if Flink's answers would depend on the hint. Released versions run such scripts, so it is no error.
    pub fn warning(&self) -> Option<String> {
        let text = self.text.to_uppercase();
        let warnings = [
            (
                "STATE_TTL",
                "the hint STATE_TTL has no effect; SET 'table.exec.state.ttl' for all steps",
            ),
            (
                "LOOKUP_MISS",
                "the hint LOOKUP has no effect: a key without a row is not asked for again",
            ),
        ];
        warnings
            .iter()
            .find(|(word, _)| text.contains(word))
            .map(|(_, warning)| warning.to_string())
    }
}
