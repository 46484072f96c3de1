//! Reads comma-separated values with a header, with serde.

mod advice;
pub(super) mod columns;
mod options;

use super::infer::{self, Column};
use super::local_time::LocalTimes;
use super::row::{Asked, Row};
use super::separator::split_declaration;
use super::separator::{self, NeededColumns};
use super::split::Dialect;
use super::time_rules::{RulesError, TimeRules};
use super::{Bad, Format, Framing, Together, utf8};
use crate::kit::advice::NO_QUOTING;
use crate::mapping::names::{self, FieldNames};
use columns::CsvColumns;
use options::Options;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use tidegate_engine::checkpoint::StateParameters;

/// Reads rows as records of type `T`. The names in the header select the fields. They may differ in case and in spaces
/// around them, if no other column fits as well. Otherwise, an optional field stays empty, with a warning.
///
/// Columns are separated by commas; by `;`, tabs or `|` if only that gives the header the columns that `T` needs. A first
/// line such as `sep=;` names the separator.
///
/// A field in quotes (`"`) may contain delimiters, newlines and doubled quotes. If a quote isn't closed, the row is a
/// bad record that ends with its line. Blank lines are skipped. A row must have as many columns as the header. An empty
/// field is `None` for an `Option`.
///
/// The fields of a `#[serde(flatten)]` struct are read like others. For types that accept both numbers and text, such as
/// `serde_json::Value`, a field is a number if JSON would write it in the same way: `7`, but not `007`.
pub struct Csv<T> {
    options: Options,
    /// The characters that separate and quote the fields of the current file.
    dialect: Dialect,
    needed: Option<NeededColumns>,
    /// The names in the header.
    header: Vec<String>,
    /// The cached result of [`FieldNames::of`], which is `None` for a type without named fields, such as a tuple.
    fields_of_type: Option<Option<FieldNames>>,
    /// The name of each column's field; the name in the header if there is no such field.
    names: Vec<String>,
    repeats_names: bool,
    /// A warning that is due if rows can be read without some fields.
    warning: Option<String>,
    /// The columns that serde sees: all columns for the first row, then only those for which `T` has fields. By then,
    /// it is known that `T` ignores the others.
    columns: Vec<u32>,
    learned: bool,
    /// `true` if those are all fields of `T` in their order, and it needs no names.
    omits_names: bool,
    /// The inferred types of columns for which serde names none.
    inferred: Vec<Column>,
    fields: Vec<(u32, u32)>,
    /// The text of a row with quotes, after they are removed.
    unquoted: Vec<u8>,
    local_times: LocalTimes,
    column_reader: Option<CsvColumns<T>>,
    /// The start of each field in the lines that are read together.
    starts: Vec<u32>,
    item: PhantomData<fn() -> T>,
}

impl<T> Default for Csv<T> {
    fn default() -> Self {
        Csv {
            options: Options::default(),
            dialect: Dialect::new(b','),
            needed: None,
            header: Vec::new(),
            fields_of_type: None,
            names: Vec::new(),
            repeats_names: false,
            warning: None,
            columns: Vec::new(),
            learned: false,
            omits_names: false,
            inferred: Vec::new(),
            fields: Vec::new(),
            unquoted: Vec::new(),
            local_times: LocalTimes::default(),
            column_reader: None,
            starts: Vec::new(),
            item: PhantomData,
        }
    }
}

impl<T> Clone for Csv<T> {
    fn clone(&self) -> Self {
        let column_reader = self.column_reader.clone();
        Csv { options: self.options.clone(), column_reader, ..Csv::default() }
    }
}

impl<T> Csv<T> {
    /// Creates the format of comma-separated values.
    ///
    /// ```
    /// # use tidegate::connectors::files::{Csv, Format};
    /// let mut csv = Csv::<(String, u32)>::new();
    /// csv.begin(b"item,cents").unwrap();
    /// let record = csv.decode(br#""tea, green",250"#).unwrap();
    /// assert_eq!(record, Some(("tea, green".to_owned(), 250)));
    /// ```
    pub fn new() -> Self {
        Csv::default()
    }

    /// Restricts the following rows to the columns for which `T` has fields.
    #[cold]
    fn select_columns(&mut self, wanted: Option<&'static [&'static str]>) {
        self.learned = true;
        // The row was read, so the fields without a column are optional.
        names::warn_once(self.warning.take());
        if let Some(wanted) = wanted {
            let names = &self.names;
            self.columns.retain(|at| wanted.contains(&names[*at as usize].as_str()));

            let selected = self.columns.iter().map(|at| &names[*at as usize]);
            self.omits_names = self.options.may_omit_names && selected.eq(wanted);
        }
    }
}

impl<T: DeserializeOwned> Csv<T> {
    /// Finds the columns whose names differ from those of their fields.
    fn match_columns(&mut self) {
        self.names.clone_from(&self.header);
        self.warning = None;

        let fields = self.fields_of_type.get_or_insert_with(FieldNames::of::<T>);
        let Some(fields) = fields else {
            return;
        };

        // Only one field can have the empty name, so further columns without one go by their position.
        let unnamed = (1..).zip(&mut self.names).filter(|(_, name)| name.trim().is_empty());
        unnamed.skip(1).for_each(|(number, name)| *name = format!("column{number}"));

        let mut matches = fields.match_names(&self.names);
        // If each comma is followed by a space, the space belongs to the separator.
        self.dialect.is_spaced = matches.renamed.iter().any(|(column, _)| *column > 0)
            && self.header.iter().skip(1).all(|name| name.starts_with(' '));

        for (column, name) in matches.renamed {
            name.clone_into(&mut self.names[column]);
        }
        matches.missing.append(&mut matches.ambiguous);
        self.warning = names::warning(&matches.missing, "column", &self.header);
    }

    fn needed_columns(&mut self) -> &NeededColumns {
        self.needed.get_or_insert_with(NeededColumns::of::<T>)
    }

    /// Sets the characters that separate and quote the fields of a file with this header.
    fn find_dialect(&mut self, header: &str, delimiter: Option<u8>) {
        self.dialect = Dialect {
            escape: self.options.escape,
            has_quoting: self.options.has_quoting,
            ..Dialect::new(delimiter.unwrap_or(b','))
        };

        if delimiter.is_none() && separator::find_candidate(header).is_some() {
            let dialect = self.dialect;
            self.dialect.delimiter = self.needed_columns().find_separator(header, dialect);
        }
    }

    fn set_header(&mut self, header: Vec<String>) {
        self.header = header;
        self.match_columns();
        self.repeats_names = BTreeSet::from_iter(&self.names).len() < self.names.len();

        self.columns = (0..self.header.len() as u32).collect();
        self.inferred = vec![Column::default(); self.header.len()];
        self.learned = false;
        self.omits_names = false;
    }

    /// Names the columns of a file without a header: after the fields of a struct, or else from 1 to `count`.
    fn name_columns(&mut self, count: usize) {
        self.set_header(match FieldNames::of::<T>() {
            Some(FieldNames(fields)) => fields.iter().map(|names| names[0].to_owned()).collect(),
            None => (1..=count).map(|number| number.to_string()).collect(),
        });
    }

    /// Handles a row with too few or too many columns. Without a header, lists and maps take any number.
    #[cold]
    fn read_other_width(&mut self, record: &str) -> Result<Option<T>, Bad> {
        if self.options.has_header || !self.needed_columns().are_any() {
            return Err(self.wrong_width(record));
        }
        self.name_columns(self.fields.len());
        self.read_again(record.as_bytes())
    }

    /// Returns `true` for a row without any value. Spreadsheets write such rows for cells that were once used.
    fn is_blank(&self, record: &[u8]) -> bool {
        record
            .split(|byte| *byte == self.dialect.delimiter)
            .all(|field| matches!(field.trim_ascii(), b"" | b"\"\""))
    }

    /// Reads a row again, without another inlined copy of `read`.
    #[inline(never)]
    fn read_again(&mut self, record: &[u8]) -> Result<Option<T>, Bad> {
        self.read(record)
    }

    #[inline(always)]
    fn read(&mut self, record: &[u8]) -> Result<Option<T>, Bad> {
        let record = utf8(record)?;
        let mut text = match self.dialect.split(record, &mut self.unquoted, &mut self.fields) {
            Ok(text) => text,
            Err(why) => return Err(self.misquoted(why, record)),
        };
        if self.fields.len() != self.header.len() {
            return self.read_other_width(record);
        }

        if !self.local_times.columns.is_empty() {
            text = self.local_times.rewrite(text, &mut self.fields);
        }

        let asked = Asked::default();
        let row = Row {
            names: &self.names,
            text,
            fields: &self.fields,
            columns: &self.columns,
            inferred: &self.inferred,
            notation: &self.options.notation,
            asked: &asked,
        };
        let mut read = if self.omits_names {
            T::deserialize(row.without_names())
        } else {
            T::deserialize(row)
        };
        // Success isn't enough: serde may have read an optional struct as `None` because of a wrong guess.
        if asked.infers.get() && (infer::take_refused() || read.is_err()) {
            match infer::read_again(row) {
                Ok((item, inferred)) => {
                    read = Ok(item);
                    self.inferred = inferred;
                }
                // Serde refused a value and found another way to read the row, as for an optional struct.
                Err(_) if read.is_ok() => {}
                Err(error) => read = Err(error),
            }
        }

        match read {
            Ok(item) => {
                if !self.learned {
                    self.select_columns(asked.wanted.get());
                }
                Ok(Some(item))
            }
            Err(error) => Err(self.describe(error, record)),
        }
    }

    /// Reads a bad row again with the rules for times. If another option would help, the error names it.
    #[cold]
    fn read_local_times(&mut self, record: &[u8], why: Bad) -> Result<Option<T>, Bad> {
        if self.add_time_columns(record).is_ok() {
            return self.read_again(record);
        }

        let better = match self.try_rules(self.options.time_rules.guessing(), record) {
            Ok(times) => times.iter().find_map(|(column, time)| {
                let advice = self.options.time_rules.advice(time)?;
                Some(Bad::Record(format!("column '{}': {advice}", self.header[*column as usize])))
            }),
            Err(RulesError::NoNewTimes) => None,
            // The row has another fault. Its message must not show a date in a guessed order.
            Err(RulesError::StillBad(_)) => self
                .try_rules(self.options.time_rules.guessing_zone(), record)
                .err()
                .and_then(RulesError::into_record_error),
        };
        Err(better.unwrap_or(why))
    }

    fn try_rules(
        &mut self,
        rules: TimeRules,
        record: &[u8],
    ) -> Result<Vec<(u32, String)>, RulesError<Bad>> {
        let configured = std::mem::replace(&mut self.local_times, LocalTimes::new(rules));
        let times = self.add_time_columns(record);
        self.local_times = configured;
        times
    }

    /// Finds the columns that need the rules for times, and returns them with their texts.
    fn add_time_columns(&mut self, record: &[u8]) -> Result<Vec<(u32, String)>, RulesError<Bad>> {
        let mut times = self.find_local_times(record);
        if times.is_empty() {
            return Err(RulesError::NoNewTimes);
        }

        let known = self.local_times.columns.len();
        self.local_times.columns.extend(times.iter().map(|(column, _)| *column));
        if let Err(why) = self.read_again(record) {
            self.local_times.columns.truncate(known);
            return Err(RulesError::StillBad(why));
        }

        // Keep only the columns without which the row fails: fields of other types get the text of the file.
        times.retain(|(column, _)| {
            self.local_times.columns.retain(|other| other != column);
            let is_needed = self.read_again(record).is_err();
            self.local_times.columns.extend(is_needed.then_some(*column));
            is_needed
        });
        Ok(times)
    }

    /// Returns the times in a row whose columns are not known to need the rules.
    fn find_local_times(&mut self, record: &[u8]) -> Vec<(u32, String)> {
        let record = str::from_utf8(record).unwrap_or_default();
        let Ok(text) = self.dialect.split(record, &mut self.unquoted, &mut self.fields) else {
            return Vec::new();
        };

        (0..)
            .zip(&self.fields)
            .filter_map(|(column, (begin, end))| {
                let field = text.get(*begin as usize..*end as usize)?;
                let is_new = self.local_times.rules.apply_to(field)
                    && !self.local_times.columns.contains(&column);
                is_new.then(|| (column, field.to_owned()))
            })
            .collect()
    }
}

impl<T: DeserializeOwned + 'static> Format for Csv<T> {
    type Item = T;

    fn framing(&self) -> Framing {
        if !self.options.has_quoting {
            return Framing::Lines;
        }
        Framing::Quoted { delimiter: self.options.delimiter.unwrap_or(b',') }
    }

    fn has_header(&self) -> bool {
        self.options.has_header || self.options.optional_header.is_some()
    }

    fn optional_header(&self) -> Option<&'static [&'static str]> {
        self.options.optional_header
    }

    fn reads_separator_line(&self) -> bool {
        true
    }

    fn state_parameters(&self) -> StateParameters {
        // Checkpoints have the header of each open file, which a file without one lacks.
        let parameters = StateParameters::default();
        match self.options.optional_header {
            Some(_) => parameters.changeable("header", "optional", |_| true),
            None => parameters.fixed("header", self.options.has_header),
        }
    }

    fn skip_lines(&self) -> Option<u64> {
        Some(self.options.skip_lines)
    }

    fn separator_finder(&self) -> Option<fn(&[u8]) -> u8> {
        let is_found = self.options.delimiter.is_none();
        is_found.then_some(separator::separator_of::<T> as fn(&[u8]) -> u8)
    }

    fn check_settings(&self) -> Result<(), String> {
        self.options.notation.numbers.check()?;
        self.options.time_rules.check()
    }

    fn begin(&mut self, header: &[u8]) -> Result<(), Bad> {
        let (declared, header) = split_declaration(header);
        // A binary file may start with valid UTF-8, too: its zero bytes give it away.
        let Some(text) = str::from_utf8(header).ok().filter(|text| !text.contains('\0')) else {
            return Err(Bad::File("its header is not UTF-8 text; is it a CSV file?".to_owned()));
        };

        if self.options.optional_header.is_some() {
            self.options.has_header = !text.is_empty();
        }
        self.check_settings().map_err(Bad::File)?;
        self.local_times = LocalTimes::new(self.options.time_rules.clone());

        let delimiter = self.options.delimiter.or(declared);
        self.find_dialect(text, delimiter);
        self.options.notation.doubts_points =
            self.dialect.delimiter == b';' && !self.options.knows_decimal_sign;

        if !self.options.has_header {
            let length = self.needed_columns().length;
            self.name_columns(length);
            return Ok(());
        }

        let columns = self.dialect.fields_of(text).map_err(|_| {
            Bad::File(format!(
                "a quote in its header is not closed; is it a CSV file? If quotes are ordinary characters, set {NO_QUOTING}"
            ))
        })?;
        self.set_header(columns);
        self.check_header(text, delimiter.is_some());
        Ok(())
    }

    #[inline]
    fn decode(&mut self, record: &[u8]) -> Result<Option<T>, Bad> {
        if record.is_empty() {
            return Ok(None);
        }
        if self.options.has_comments && record.starts_with(b"#") {
            // Records are cut before they are read, so a quote in a comment may have swallowed rows.
            let reason = "a quote in this comment is not closed in its line; remove it";
            return if record.contains(&b'\n') {
                Err(Bad::Record(reason.to_owned()))
            } else {
                Ok(None)
            };
        }

        match self.read(record) {
            Err(_) if self.is_blank(record) => Ok(None),
            Err(why @ Bad::Record(_)) => self.read_local_times(record, why),
            read => read,
        }
    }

    fn decode_together(&mut self, bytes: &[u8], limit: usize) -> Option<Together<T>> {
        self.read_together(bytes, limit)
    }
}
