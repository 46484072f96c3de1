//! Applies the rules for times to the columns of a CSV file whose types need them.

use super::time_rules::TimeRules;

/// The times in a file that lack a zone, or have a local format.
#[derive(Clone, Debug, Default)]
pub(super) struct LocalTimes {
    pub(super) rules: TimeRules,
    /// The columns whose type needs the rules. Other types get the text of the file.
    pub(super) columns: Vec<u32>,
    /// The text of a row, and behind it the rewritten times.
    text: String,
}

impl LocalTimes {
    pub(super) fn new(rules: TimeRules) -> Self {
        LocalTimes { rules, ..LocalTimes::default() }
    }

    /// Rewrites the times in a row. Returns the text that contains all fields.
    pub(super) fn rewrite(&mut self, text: &str, fields: &mut [(u32, u32)]) -> &str {
        self.text.clear();
        self.text.push_str(text);

        for column in &self.columns {
            let Some((begin, end)) = fields.get_mut(*column as usize) else {
                continue;
            };
            let time = text.get(*begin as usize..*end as usize).unwrap_or_default();
            let start = self.text.len();
            if self.rules.push(time, &mut self.text) {
                *begin = start as u32;
                *end = self.text.len() as u32;
            }
        }
        &self.text
    }
}
