//! The `LIKE` at the end of a `SHOW`.

use super::take;
use crate::problem::PlanResult;
use arrow::array::StringArray;
use arrow::compute::{ilike, like};
use datafusion_sql::sqlparser::parser::Parser;

/// Chooses among names.
pub struct NameFilter {
    pattern: String,
    is_negated: bool,
    ignores_case: bool,
}

impl NameFilter {
    pub fn parse(parser: &mut Parser<'_>) -> PlanResult<Self> {
        let forms = ["LIKE", "ILIKE", "NOT LIKE", "NOT ILIKE"];
        let form = forms.into_iter().find(|words| take(parser, words)).unwrap_or_default();
        Ok(NameFilter {
            pattern: if form.is_empty() {
                "%".to_owned()
            } else {
                parser.parse_literal_string()?
            },
            is_negated: form.starts_with("NOT"),
            ignores_case: form.ends_with("ILIKE"),
        })
    }

    pub fn accepts(&self, name: &str) -> bool {
        let compare = if self.ignores_case { ilike } else { like };
        let found =
            compare(&StringArray::new_scalar(name), &StringArray::new_scalar(&self.pattern));
        found.is_ok_and(|found| found.value(0)) != self.is_negated
    }
}
