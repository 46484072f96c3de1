//! Describes rows that can't be read and headers that may be none, and names the option that would help.

use super::super::row::{Asked, Row};
use super::super::row_error::{RowError, shorten};
use super::super::separator;
use super::super::split::{Dialect, Misquoted};
use super::{Bad, Csv};
use crate::kit::advice::{
    BACKSLASH_ESCAPES, DELIMITER, MAX_RECORD_BYTES, NO_HEADER, NO_QUOTING, SKIP_LINES,
};
use crate::mapping::names::warn_once;
use serde::de::DeserializeOwned;
use std::collections::HashSet;

fn skip_advice() -> String {
    format!("; if the header is further down, set {SKIP_LINES} to the number of lines above it")
}

impl<T: DeserializeOwned> Csv<T> {
    /// Describes a row with broken quotes. `column` is the position of the broken field.
    #[cold]
    pub(super) fn misquoted(&self, why: Misquoted, record: &str) -> Bad {
        let column = self.header.get(self.fields.len()).map_or("a column too many", String::as_str);
        let advice = if self.options.escape.is_none() && record.contains("\\\"") {
            format!("; if a backslash precedes quotes, set {BACKSLASH_ESCAPES}")
        } else {
            format!("; if quotes are ordinary characters, set {NO_QUOTING}")
        };

        Bad::Record(match why {
            Misquoted::Open => format!(
                "it ends inside a quote: column '{column}' is not closed within {MAX_RECORD_BYTES}{advice}"
            ),
            Misquoted::TextBehind => format!(
                "column '{column}': text follows its closing quote; write a quote inside quotes twice{advice}"
            ),
        })
    }

    /// Describes a row with too few or too many columns.
    #[cold]
    pub(super) fn wrong_width(&mut self, record: &str) -> Bad {
        if let Some(bad) = self.find_late_header(record) {
            return bad;
        }

        let got = self.fields.len();
        let want = self.header.len();
        let columns = if got == 1 { "column" } else { "columns" };
        if !self.options.has_header {
            let advice =
                separator::find_candidate(record).map(delimiter_advice).unwrap_or_default();
            return Bad::Record(format!("the row has {got} {columns} and the type {want}{advice}"));
        }

        let mut message = format!("the row has {got} {columns} and the header {want}");
        if want == 1 && !self.header_advice().is_empty() {
            message += &skip_advice();
        }
        self.with_separator(message)
    }

    /// Returns an error of the file if its separator is uncertain: no row may be skipped then.
    fn with_separator(&self, message: String) -> Bad {
        let is_found = self.options.delimiter.is_none() && self.dialect.delimiter != b',';
        let is_uncertain = self.header.len() == 1 || is_found;
        match self.separator_advice() {
            Some(advice) if is_uncertain => Bad::File(message + &advice),
            _ => Bad::Record(message),
        }
    }

    /// Returns advice if the header has characters that may separate columns, before a row was read.
    fn separator_advice(&self) -> Option<String> {
        if self.options.delimiter.is_some() || self.learned {
            return None;
        }

        self.header.iter().find_map(|name| separator::find_candidate(name)).map(delimiter_advice)
    }

    /// Returns an error if a row before the first good one names the columns that the first line lacks.
    #[cold]
    fn find_late_header(&mut self, record: &str) -> Option<Bad> {
        if self.learned {
            return None;
        }

        let dialect = self.dialect;
        let first = shorten(&self.header.join(", "));
        let needed = self.needed_columns().clone();
        if needed.are_in(&self.header) {
            return None;
        }

        let delimiter = needed.find_separator(record, dialect);
        let columns = Dialect { delimiter, ..dialect }.fields_of(record).ok()?;
        let is_header = needed.are_in(&columns);
        is_header.then(|| {
            Bad::File(format!(
                "its first line '{first}' is not the header, but a later one is: '{}'; set {SKIP_LINES} to the number of lines above the header",
                shorten(record)
            ))
        })
    }

    #[cold]
    pub(super) fn describe(&mut self, error: RowError, record: &str) -> Bad {
        // The row has all columns of the header, so the header lacks the field: all rows would fail.
        if error.missing.is_some() {
            return self.find_late_header(record).unwrap_or_else(|| {
                Bad::File(format!(
                    "{}: its header names {}{}{}",
                    error,
                    self.header.join(", "),
                    self.separator_advice().unwrap_or_default(),
                    self.header_advice()
                ))
            });
        }

        match error.column.and_then(|at| self.header.get(at as usize)) {
            Some(column) => Bad::Record(format!("column '{column}': {error}")),
            None => self.with_separator(error.message.clone()),
        }
    }

    /// Returns advice if the first line has none of the type's fields.
    fn header_advice(&self) -> String {
        let mut fields =
            self.fields_of_type.iter().flatten().flat_map(|fields| &fields.0).flatten();
        if fields.any(|field| self.names.iter().any(|name| name == field)) {
            return String::new();
        }
        format!("{}; if there is none, set {NO_HEADER}", skip_advice())
    }

    /// Warns of a first line with which rows can be read, but perhaps not as they are meant.
    pub(super) fn check_header(&mut self, line: &str, is_separator_known: bool) {
        let is_title = self.header.len() > 1 && self.header[1..].iter().all(String::is_empty);
        let takes_any = self.needed_columns().are_any();

        let doubt = if is_title {
            format!("looks like a title{}", skip_advice())
        } else if self.is_row_with_number(line) {
            format!("looks like a row; if the file has no header, set {NO_HEADER}")
        } else if takes_any && !is_separator_known && separator::unquoted_separators(line).len() > 1
        {
            "has several possible separators; unless it is the comma, set .delimiter(..)".to_owned()
        } else if takes_any && HashSet::<&String>::from_iter(&self.header).len() < self.header.len()
        {
            "names a column twice, of which a map keeps only the last; read rows as tuples or lists"
                .to_owned()
        } else {
            return;
        };
        warn_once(Some(format!("the header '{}' {doubt}", shorten(line))));
    }

    /// Returns `true` if the header is a valid record, in which the type reads a number.
    fn is_row_with_number(&mut self, line: &str) -> bool {
        let may_be_number = |name: &String| {
            name.trim_start_matches([' ', '+', '-', '.']).starts_with(|c: char| c.is_ascii_digit())
        };
        if matches!(self.fields_of_type, Some(Some(_))) || !self.header.iter().any(may_be_number) {
            return false;
        }

        let asked = Asked::default();
        let row = Row {
            text: self
                .dialect
                .split(line, &mut self.unquoted, &mut self.fields)
                .unwrap_or_default(),
            names: &self.names,
            fields: &self.fields,
            columns: &self.columns,
            inferred: &self.inferred,
            notation: &self.options.notation,
            asked: &asked,
        };
        T::deserialize(row).is_ok() && asked.has_number.get()
    }
}

fn delimiter_advice(candidate: u8) -> String {
    let candidate = char::from(candidate);
    format!("; if {candidate:?} separates the columns, set {}", DELIMITER.with(candidate))
}
