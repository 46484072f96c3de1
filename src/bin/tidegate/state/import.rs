//! `tidegate state import`: writes a new savepoint in which a state has the rows of a file.

use super::columns::{self, is_csv};
use super::saved;
use clap::Args;
use serde::de::IgnoredAny;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use tidegate::actors::checkpoint_storage::of_checkpoint;
use tidegate::engine::checkpoint::Layout;
use tidegate::engine::checkpoint::schema::{Shape, from_json};
use tidegate::engine::saved_state::{
    Import, ImportMode, Imported, RowSource, Rows, SavedJob, SavedState,
};
use tidegate::{Error, Result, eprintln};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const NOT_UTF_8: &str = "it is not UTF-8; save the file with that encoding";

/// The options of `tidegate state import`.
#[derive(Args)]
pub struct ImportArgs {
    /// Folder of a savepoint, a checkpoint or a job; or s3://BUCKET/FOLDER. It stays as it is
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The state, as `list` names it
    #[arg(value_name = "OPERATOR/STATE")]
    state: String,
    /// Rows as `export` writes them. They replace all entries of the state
    file: PathBuf,
    /// Folder for the new savepoint
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Keep the entries for which the file has no row
    #[arg(long)]
    merge: bool,
    /// Remove the entries for which the file has a row; a key is enough
    #[arg(long, conflicts_with = "merge")]
    remove: bool,
}

pub(super) fn run(args: &ImportArgs) -> Result<String> {
    let job = saved::open(&args.folder)?;
    let (state, rows) = saved::find(&job, &args.state)?;

    let imported = import(args, &state, &rows).map_err(|error| {
        Error::user(format_args!(
            "could not import {} into '{}': {error}",
            args.file.display(),
            args.state
        ))
    })?;
    if imported.added > 0 && rows.entry_type().layout != Layout::Timers {
        warn_of_timers(&job, &state);
    }

    let Imported { rows, entries, added, changed, removed } = imported;
    Ok(format!(
        "read {rows} rows; '{}' has {entries} entries now: {added} added, {changed} changed, {removed} removed\nsavepoint: {}\n",
        args.state,
        args.to.display()
    ))
}

fn import(args: &ImportArgs, state: &SavedState<'_>, rows: &Rows) -> Result<Imported> {
    let mode = match args {
        ImportArgs { remove: true, .. } => ImportMode::Remove,
        ImportArgs { merge: true, .. } => ImportMode::Merge,
        _ => ImportMode::Replace,
    };

    let mut shapes = vec![rows.shape().clone()];
    if args.remove {
        shapes.push(Shape::Struct(vec![("key".to_owned(), rows.key_shape()?.clone())]));
    }

    let (storage, folder) = of_checkpoint(&args.to).map_err(Error::user)?;
    Import { state, rows, mode, open: &|| read_rows(&args.file, shapes.clone()) }
        .write(&*storage, &folder)
}

/// Warns of the operator's timers, or of all that it could have if it has never run.
fn warn_of_timers(job: &SavedJob, imported: &SavedState<'_>) {
    let is_empty = |state: &SavedState<'_>| state.count().is_ok_and(|(entries, _)| entries == 0);
    let timers: Vec<String> = job
        .states()
        .iter()
        .filter(|state| {
            state.uid == imported.uid
                && state.entry_type().is_some_and(|entries| entries.layout == Layout::Timers)
        })
        .filter(|timers| !is_empty(timers) || is_empty(imported))
        .map(|timers| format!("'{}'", timers.path()))
        .collect();

    if !timers.is_empty() {
        eprintln!(
            "warning: new keys have no timers; if they need some, import those into {}",
            timers.join(" or ")
        );
    }
}

/// Opens a file whose rows have one of these shapes. Errors are about the first.
fn read_rows(path: &Path, shapes: Vec<Shape>) -> Result<RowSource> {
    if !fs::metadata(path).map_err(Error::user)?.is_file() {
        return Err(Error::user(
            "it is not a regular file, and is read twice; save the rows to one",
        ));
    }

    let mut file = BufReader::new(File::open(path).map_err(Error::user)?);
    if file.fill_buf().map_err(Error::user)?.starts_with(BYTE_ORDER_MARK) {
        file.consume(BYTE_ORDER_MARK.len());
    }
    if is_csv(path) { read_csv(file, &shapes) } else { Ok(read_json_lines(file, shapes)) }
}

fn in_line(line: u64, reason: impl Display) -> Error {
    Error::user(format_args!("line {line}: {reason}"))
}

/// Returns the result of the first shape that fits, or the error of the first one.
fn with_any<T>(shapes: &[Shape], read: impl Fn(&Shape) -> Result<T>) -> Result<T> {
    read(&shapes[0])
        .or_else(|error| shapes[1..].iter().find_map(|shape| read(shape).ok()).ok_or(error))
}

fn read_json_lines(file: BufReader<File>, shapes: Vec<Shape>) -> RowSource {
    let lines = (1..)
        .zip(file.split(b'\n'))
        .filter(|(_, text)| !text.as_ref().is_ok_and(|text| text.trim_ascii().is_empty()));

    Box::new(lines.map(move |(line, text)| {
        let text =
            String::from_utf8(text.map_err(Error::user)?).map_err(|_| in_line(line, NOT_UTF_8))?;
        with_any(&shapes, |shape| {
            let mut row = Vec::new();
            from_json(&text, shape.into(), &mut row).map_err(
                |mismatch| match serde_json::from_str::<IgnoredAny>(&text) {
                    Ok(_) => in_line(line, mismatch),
                    Err(error) => in_line(
                        line,
                        format_args!(
                            "invalid JSON at column {}: expected one object in each line",
                            error.column()
                        ),
                    ),
                },
            )?;
            Ok((line, row))
        })
    }))
}

fn read_csv(mut file: BufReader<File>, shapes: &[Shape]) -> Result<RowSource> {
    let form = CsvForm::read(&mut file)?;
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(form.separator)
        .trim(csv::Trim::Headers)
        .flexible(true)
        .from_reader(file);

    let header_line = form.skipped_lines + 1;
    let header = reader.headers().map_err(|error| csv_error(&error, header_line))?.clone();
    let (shape, positions) = with_any(shapes, |shape| {
        Ok((
            shape.clone(),
            find_columns(&header, shape).map_err(|problem| in_line(header_line, problem))?,
        ))
    })?;

    // Spreadsheets write the empty rows below a table as separators. But an entry of empty texts looks the same.
    let empty_cells = positions.iter().map(|_| "");
    let may_be_empty = columns::from_cells(empty_cells, &shape).is_ok();
    let is_blank =
        move |record: &csv::StringRecord| !may_be_empty && record.iter().all(str::is_empty);
    let records = reader.into_records().filter(move |record| !record.as_ref().is_ok_and(is_blank));

    Ok(Box::new(records.map(move |record| {
        let record = record.map_err(|error| csv_error(&error, form.line(error.position())))?;
        let line = form.line(record.position());
        if record.len() != header.len() {
            return Err(in_line(
                line,
                format_args!("expected {} cells, found {}", header.len(), record.len()),
            ));
        }

        let cells =
            positions.iter().map(|position| position.map_or("", |position| &record[position]));
        Ok((line, columns::from_cells(cells, &shape).map_err(|mismatch| in_line(line, mismatch))?))
    })))
}

/// The way in which a spreadsheet has written a file, which depends on its language and its system.
struct CsvForm {
    separator: u8,
    skipped_lines: u64,
    has_crlf: bool,
}

impl CsvForm {
    /// Looks at the first line, and skips it if it only names the separator.
    fn read(file: &mut BufReader<File>) -> Result<Self> {
        let start = file.fill_buf().map_err(Error::user)?;
        let line = start.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        let has_crlf = line.ends_with(b"\r\n");

        if let Some(&[separator, b'\r' | b'\n', ..]) = line.strip_prefix(b"sep=") {
            let length = line.len();
            file.consume(length);
            return Ok(CsvForm { separator, skipped_lines: 1, has_crlf });
        }
        let separator = line.iter().copied().find(|byte| b",;\t|".contains(byte)).unwrap_or(b',');
        Ok(CsvForm { separator, skipped_lines: 0, has_crlf })
    }

    /// Returns the line of a record. For the reader, it begins between the two characters that end the line before.
    fn line(&self, position: Option<&csv::Position>) -> u64 {
        position.map_or(1, csv::Position::line) + self.skipped_lines + u64::from(self.has_crlf)
    }
}

fn csv_error(error: &csv::Error, line: u64) -> Error {
    match error.kind() {
        csv::ErrorKind::Utf8 { .. } => in_line(line, NOT_UTF_8),
        _ => Error::user(error),
    }
}

/// Returns the position of each column in the file.
fn find_columns(header: &csv::StringRecord, shape: &Shape) -> Result<Vec<Option<usize>>, String> {
    let columns = columns::names(shape);
    let positions: Vec<_> =
        columns.iter().map(|(name, _)| header.iter().position(|given| given == name)).collect();

    let unused = (0..header.len()).find(|position| !positions.contains(&Some(*position)));
    let missing = columns
        .iter()
        .zip(&positions)
        .find(|((_, is_needed), position)| *is_needed && position.is_none());
    let problem = match (unused, missing) {
        (Some(position), _) => {
            format!("the column {:?} is unknown, or there twice", &header[position])
        }
        (None, Some(((name, _), _))) => format!("the column '{name}' is missing"),
        (None, None) => return Ok(positions),
    };

    let expected: Vec<&str> = columns.iter().map(|(name, _)| name.as_str()).collect();
    Err(format!("{problem}: expected {}", expected.join(",")))
}
