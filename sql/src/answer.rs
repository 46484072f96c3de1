//! Prints the answer of a `SELECT`: as a table for people, or as CSV or JSON for scripts.

use crate::plan::Answer;
use crate::row::layout::{self, Layout, Rules};
use crate::row::text::{self, Style};
use crate::row::{Row, RowChange, Value};
use crate::tables::source::Stop;
use arrow::datatypes::Fields;
use serde::Serialize;
use tidegate::operator::{Operator, Signal, StateVisitor};
use tidegate::prelude::*;
use tidegate_connectors::files::CsvOut;
use unicode_width::UnicodeWidthStr;

/// The rows of an answer that ends are printed in pages, the first of which sets the widths of the columns.
const PAGE_ROWS: usize = 10_000;
/// The longest time for which the rows of a slow table wait for their page to fill.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// A longer value doesn't widen its whole column.
const MAX_WIDTH: usize = 80;

/// The forms of an answer.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Format {
    /// Aligned columns
    Table,
    /// With a header, and NULL as an empty field
    Csv,
    /// One object per line
    Json,
}

/// The way in which a value becomes a cell.
#[derive(Clone, Copy)]
pub struct Notation {
    pub format: Format,
    pub escape_formulas: bool,
}

/// Turns rows into lines.
#[derive(Clone)]
pub struct Printer {
    format: Format,
    notation: Notation,
    columns: Fields,
    json: &'static Layout,
    changes: bool,
    is_bounded: bool,
    /// The rows that are still missing for a `LIMIT`, and the means to end the job then.
    limit: Option<(usize, Stop)>,
    /// The cells of the lines that haven't been printed.
    page: Vec<Vec<String>>,
    page_deadline: Option<Timestamp>,
    header: Option<Vec<String>>,
    widths: Vec<usize>,
}

impl Printer {
    pub fn new(answer: &Answer, notation: Notation, stop: Stop) -> Self {
        let format = notation.format;
        let Answer { columns, changes, is_bounded, limit, .. } = answer;
        let names = changes
            .then_some("op")
            .into_iter()
            .chain(columns.iter().map(|column| column.name().as_str()));
        let header: Vec<_> = names.map(|name| notation.cell(name)).collect();

        Printer {
            format,
            notation,
            columns: columns.clone(),
            json: Layout::whole(
                columns,
                &Rules { notation: layout::Notation::Json, ..Rules::default() },
            ),
            changes: *changes,
            is_bounded: *is_bounded,
            limit: limit.map(|limit| (limit, stop)),
            page: Vec::new(),
            page_deadline: None,
            widths: vec![0; header.len()],
            header: (format != Format::Json).then_some(header),
        }
    }

    fn cells(&self, kind: &str, row: &[Value]) -> Vec<String> {
        let values = row.iter().zip(&self.columns).map(|(value, column)| match value {
            Value::Null if self.format == Format::Csv => String::new(),
            _ => self.notation.cell(&text::show(value, column.data_type(), Style::Output)),
        });
        self.changes.then(|| kind.to_owned()).into_iter().chain(values).collect()
    }

    fn json_of(&self, change: RowChange) -> serde_json::Result<String> {
        #[derive(Serialize)]
        struct Versions<T> {
            before: T,
            after: T,
        }

        let [before, after] =
            [change.before, change.after].map(|row: Option<Row>| Some(self.json.row(row?)));
        if self.changes {
            serde_json::to_string(&Versions { before, after })
        } else {
            serde_json::to_string(&after)
        }
    }

    fn line(&self, cells: &[String]) -> String {
        match (self.format, cells) {
            (Format::Table, _) => {}
            // Readers skip an empty line.
            (Format::Csv, [only]) if only.is_empty() => return "\"\"".to_owned(),
            _ => return cells.join(","),
        }

        let is_number = self
            .changes
            .then_some(false)
            .into_iter()
            .chain(self.columns.iter().map(|column| column.data_type().is_numeric()));
        let padded =
            cells.iter().zip(&self.widths).zip(is_number).map(|((cell, width), is_number)| {
                let padding = " ".repeat(width.saturating_sub(cell.width()));
                if is_number { padding + cell } else { cell.clone() + &padding }
            });
        padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    }

    fn print_page(&mut self, out: &mut impl Collector<String>) -> Result {
        let page = std::mem::take(&mut self.page);
        self.page_deadline = None;
        if self.format == Format::Table {
            for cells in self.header.iter().chain(&page) {
                self.widths
                    .iter_mut()
                    .zip(cells)
                    .for_each(|(width, cell)| *width = cell.width().clamp(*width, MAX_WIDTH));
            }
        }

        let mut lines: Vec<_> = page.iter().map(|cells| self.line(cells)).collect();
        if let Some(header) = self.header.take() {
            let mut start = vec![self.line(&header)];
            if self.format == Format::Table {
                let rule: Vec<_> = self.widths.iter().map(|width| "-".repeat(*width)).collect();
                start.push(self.line(&rule));
            }

            // The progress line counts records, so the header shares that of the first row.
            start.extend(lines.drain(..lines.len().min(1)));
            out.collect(Timestamp::MIN, start.join("\n"))?;
        }
        lines.into_iter().try_for_each(|line| out.collect(Timestamp::MIN, line))
    }
}

impl Notation {
    fn cell(self, text: &str) -> String {
        match self.format {
            Format::Csv if self.escape_formulas && CsvOut::is_formula(text) => {
                self.cell(&format!("'{text}"))
            }
            Format::Csv if text.is_empty() || text.contains([',', '"', '\n', '\r']) => {
                format!("\"{}\"", text.replace('"', "\"\""))
            }
            Format::Csv | Format::Json => text.to_owned(),
            Format::Table => text::printable(text),
        }
    }
}

impl Operator<RowChange> for Printer {
    type Out = String;

    fn process<C: Collector<String>>(
        &mut self,
        _: Timestamp,
        change: RowChange,
        out: &mut C,
    ) -> Result {
        match (self.format, &change.before, &change.after) {
            (Format::Json, ..) => {
                self.page.push(vec![self.json_of(change).map_err(Error::internal)?])
            }
            (Format::Table, Some(before), Some(after)) => {
                let pairs = self.cells("+U", before).into_iter().zip(self.cells("+U", after));
                self.page.push(
                    pairs
                        .map(|(old, new)| if old == new { new } else { format!("{old} -> {new}") })
                        .collect(),
                );
            }
            _ => change.versions().for_each(|(kind, row)| self.page.push(self.cells(kind, row))),
        }

        if let Some((missing, _)) = &mut self.limit {
            *missing = missing.saturating_sub(1);
        }
        if self.page.len() >= PAGE_ROWS { self.print_page(out) } else { Ok(()) }
    }

    fn emit_gathered<C: Collector<String>>(&mut self, out: &mut C) -> Result {
        if let Some((0, stop)) = &self.limit {
            stop.request();
        }
        if self.is_bounded || self.page.is_empty() { Ok(()) } else { self.print_page(out) }
    }

    fn turn(&mut self, now: Timestamp) -> Option<Signal> {
        if !self.page.is_empty() {
            self.page_deadline.get_or_insert(now + PAGE_TIMEOUT);
        }
        None
    }

    fn uses_monotonic_time(&self) -> bool {
        true
    }

    fn next_timer(&self) -> Option<Timestamp> {
        self.page_deadline
    }

    fn timer<C: Collector<String>>(&mut self, _: Timestamp, out: &mut C) -> Result {
        self.print_page(out)
    }

    fn finish<C: Collector<String>>(&mut self, out: &mut C) -> Result {
        self.print_page(out)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
