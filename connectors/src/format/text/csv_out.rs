//! Writes rows of comma-separated values. Each single value of a record is a column, even in nested structs.

use super::Encode;
use super::separator::declared_separator;
use crate::mapping::leaves::{LeafVisitor, Leaves, Step, Varying};
use csv::{ErrorKind, ReaderBuilder, Writer, WriterBuilder};
use serde::Serialize;
use serde::ser::{Error as _, SerializeTuple, Serializer};
use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;
use tidegate_engine::sync::Mutex;

/// Writes records as rows, with a header if the records have named fields.
///
/// Each value of a nested struct or tuple gets its own column: `home: Point { x, y }` becomes `home_x` and `home_y`.
/// The result of a window has the columns `window_start`, `window_end`, `key` and `value`.
pub struct CsvOut {
    header: bool,
    delimiter: u8,
    escapes_formulas: bool,
    /// The character with which the comments of its readers begin. A value that has it gets quotes.
    pub(crate) comment: Option<u8>,
    /// `true` if the current file has its header.
    headed: bool,
    buffer: RowBuffer,
    writer: Option<Writer<RowBuffer>>,
}

impl Default for CsvOut {
    fn default() -> Self {
        CsvOut {
            header: true,
            delimiter: b',',
            escapes_formulas: false,
            comment: None,
            headed: false,
            buffer: RowBuffer::default(),
            writer: None,
        }
    }
}

impl Clone for CsvOut {
    fn clone(&self) -> Self {
        let CsvOut { header, delimiter, escapes_formulas, comment, .. } = *self;
        CsvOut { header, delimiter, escapes_formulas, comment, ..CsvOut::default() }
    }
}

impl CsvOut {
    /// Writes no headers if `header` is `false`. By default, each file begins with the names of the fields.
    ///
    /// ```
    /// # use tidegate::connectors::files::{CsvOut, Encode};
    /// #[derive(serde::Serialize)]
    /// struct Point { x: i32, y: i32 }
    ///
    /// let (mut with, mut without) = (Vec::new(), Vec::new());
    /// CsvOut::default().encode(&Point { x: 3, y: 4 }, &mut with)?;
    /// CsvOut::default().header(false).encode(&Point { x: 3, y: 4 }, &mut without)?;
    /// assert_eq!((&with[..], &without[..]), (&b"x,y\n3,4\n"[..], &b"3,4\n"[..]));
    /// # Ok::<(), String>(())
    /// ```
    pub fn header(mut self, header: bool) -> Self {
        self.header = header;
        self
    }

    /// Sets the character between values. The default is a comma.
    ///
    /// ```
    /// # use tidegate::connectors::files::{CsvOut, Encode};
    /// let mut rows = Vec::new();
    /// CsvOut::default().delimiter(b'\t').encode(&("tea", 250), &mut rows)?;
    /// assert_eq!(rows, b"tea\t250\n");
    /// # Ok::<(), String>(())
    /// ```
    pub fn delimiter(mut self, delimiter: u8) -> Self {
        self.delimiter = delimiter;
        self
    }

    /// Puts an apostrophe before each text that a spreadsheet would compute, if `escapes` is `true`. Numbers stay as they are.
    ///
    /// ```
    /// # use tidegate::connectors::files::{CsvOut, Encode};
    /// let mut rows = Vec::new();
    /// CsvOut::default().escape_formulas(true).encode(&("=1+1", -2), &mut rows)?;
    /// assert_eq!(rows, b"'=1+1,-2\n");
    /// # Ok::<(), String>(())
    /// ```
    pub fn escape_formulas(mut self, escapes: bool) -> Self {
        self.escapes_formulas = escapes;
        self
    }

    /// Returns `true` if a spreadsheet would take a cell for a formula.
    #[doc(hidden)]
    pub fn is_formula(cell: &str) -> bool {
        let is_number =
            cell.ends_with(|last: char| last.is_ascii_digit()) && cell.parse::<f64>().is_ok();
        let has_sign = cell.trim_start().starts_with(['=', '+', '-', '@']);
        cell.starts_with(['\t', '\r']) || has_sign && !is_number
    }

    /// Keeps readers from skipping the first line of a file, which is at `start`.
    #[cold]
    fn protect_first_line(&self, out: &mut Vec<u8>, start: usize) {
        let line = out[start..].split(|byte| *byte == b'\n').next().unwrap_or_default();

        if declared_separator(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).is_some() {
            // Only in the first line does `sep=;` name a delimiter.
            out.insert(start, b'\n');
        } else if line.trim_ascii().is_empty() {
            let first_field = line.iter().take_while(|byte| **byte != self.delimiter).count();
            out.insert(start + first_field, b'"');
            out.insert(start, b'"');
        }
    }

    /// Writes finished rows again, with their formulas as text.
    fn escape(&self, rows: &[u8], out: &mut Vec<u8>) -> csv::Result<()> {
        let reader =
            ReaderBuilder::new().has_headers(false).delimiter(self.delimiter).from_reader(rows);
        let mut writer =
            WriterBuilder::new().comment(self.comment).delimiter(self.delimiter).from_writer(out);

        for row in reader.into_byte_records() {
            let row = row?;
            let cells = row.iter().map(|cell| {
                let is_formula = CsvOut::is_formula(&String::from_utf8_lossy(cell));
                if is_formula { [b"'", cell].concat() } else { cell.to_vec() }
            });
            writer.write_record(cells)?;
        }
        Ok(writer.flush()?)
    }
}

impl<T: Serialize + 'static> Encode<T> for CsvOut {
    fn begin(&mut self) {
        self.writer = None;
        self.headed = false;
    }

    fn go_on(&mut self) {
        self.writer = None;
        self.headed = true;
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let mut begins_file = self.writer.is_none() && !self.headed && !self.header;
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                // The writer's own headers can't name the fields of nested structs.
                let mut writer = WriterBuilder::new()
                    .comment(self.comment)
                    .has_headers(false)
                    .delimiter(self.delimiter)
                    .from_writer(self.buffer.clone());
                if self.header && !self.headed {
                    let columns = Columns::of(value)?;
                    if !columns.is_empty() {
                        writer.write_record(columns).map_err(reason)?;
                        begins_file = true;
                    }
                }
                self.writer.insert(writer)
            }
        };

        writer.serialize(Flat(value)).map_err(reason)?;
        // The row must leave the writer now, as the next one may go to another file.
        writer.flush().map_err(|error| error.to_string())?;

        let mut rows = self.buffer.0.lock();
        let start = out.len();
        if self.escapes_formulas && rows.iter().any(|byte| b"=+-@\t\r".contains(byte)) {
            self.escape(&std::mem::take(&mut *rows), out).map_err(reason)?;
        }
        out.append(&mut rows);
        if begins_file {
            self.protect_first_line(out, start);
        }
        Ok(())
    }
}

/// The buffer between the CSV writer and the sink. Only one subtask locks it.
#[derive(Clone, Default)]
struct RowBuffer(Arc<Mutex<Vec<u8>>>);

impl Write for RowBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The names of a record's columns.
#[derive(Default)]
struct Columns {
    path: Vec<Step>,
    names: Vec<String>,
    /// `true` if at least one of them is the name of a field.
    named: bool,
}

impl Columns {
    /// Returns the names for the header; an empty list for records without named fields.
    fn of<T: Serialize + ?Sized>(record: &T) -> Result<Vec<String>, String> {
        let mut columns = Columns::default();
        record.serialize(Leaves::new(&mut columns)).map_err(|error| error.to_string())?;

        if !columns.named {
            return Ok(Vec::new());
        }
        if let Some(twice) = first_duplicate(&columns.names) {
            return Err(format!(
                "two of its columns are called '{twice}'; map the record to a struct with a name for each, or leave \
                 out the header with .header(false)"
            ));
        }
        Ok(columns.names)
    }

    /// Returns the name of the current column.
    fn name(&self) -> String {
        // A join returns a tuple of two structs: their columns need no number in front.
        let begin = self.path.iter().position(|step| matches!(step, Step::Field(_))).unwrap_or(0);
        let steps: Vec<String> = self.path[begin..].iter().map(Step::to_string).collect();
        steps.join("_")
    }
}

fn first_duplicate(names: &[String]) -> Option<&String> {
    let mut seen = HashSet::new();
    names.iter().find(|name| !seen.insert(*name))
}

impl LeafVisitor for Columns {
    type Error = serde::de::value::Error;

    fn value<T: Serialize + ?Sized>(&mut self, _value: &T) -> Result<(), Self::Error> {
        self.names.push(self.name());
        Ok(())
    }

    fn enter(&mut self, step: Step) {
        self.named |= matches!(step, Step::Field(_));
        self.path.push(step);
    }

    fn leave(&mut self) {
        self.path.pop();
    }

    fn check_varying(&mut self, kind: Varying) -> Result<(), Self::Error> {
        // A list alone is a row without a header.
        if kind == Varying::List && self.path.is_empty() {
            return Ok(());
        }

        let name = self.name();
        Err(Self::Error::custom(format_args!("'{name}' {}", no_columns(kind))))
    }
}

/// Writes the values of a record into one row.
struct Row<'a, S>(&'a mut S);

impl<S: SerializeTuple> LeafVisitor for Row<'_, S> {
    type Error = S::Error;

    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), S::Error> {
        self.0.serialize_element(value)
    }

    fn check_varying(&mut self, kind: Varying) -> Result<(), S::Error> {
        match kind {
            Varying::List => Ok(()),
            Varying::Map | Varying::Variant => {
                Err(S::Error::custom(format_args!("a part of it {}", no_columns(kind))))
            }
        }
    }
}

/// Serializes a record as a flat tuple of its values.
struct Flat<'a, T: ?Sized>(&'a T);

impl<T: Serialize + ?Sized> Serialize for Flat<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The writer counts the columns itself.
        let mut row = serializer.serialize_tuple(0)?;
        self.0.serialize(Leaves::new(&mut Row(&mut row)))?;
        row.end()
    }
}

#[cold]
fn no_columns(kind: Varying) -> String {
    let problem = match kind {
        Varying::List => "is a list",
        Varying::Map => "is a map, or has a field with #[serde(flatten)]",
        Varying::Variant => "is an enum with several values",
    };
    format!("{problem}, which has no fixed columns; map the record to a struct of single values")
}

#[cold]
fn reason(error: csv::Error) -> String {
    match error.kind() {
        ErrorKind::Serialize(reason) => reason.clone(),
        ErrorKind::UnequalLengths { expected_len, len, .. } => format!(
            "it has {len} columns and the record before it {expected_len}; map the records to a struct that always has \
             the same"
        ),
        _ => error.to_string(),
    }
}
