//! The connector `filesystem`: files, folders and patterns, here or in an object store.

mod parquet_schemas;

use super::avro_schema::ReadWith;
use super::columns::{self, Pushdown, Scanned, TableColumns};
use super::connector::{Abilities, Declaration, Listed, Reads, TableConnector, Writing};
use super::declared::declare_options;
use super::folders::FolderColumn;
use super::format::{Format, Kind};
use super::source::{Matching, Reading};
use super::{Accepts, Rows, Table, avro_schema, inference, sink};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Exactness, Layout, Notation, Rules, TableRow};
use crate::row::text::{self, Style};
use arrow::datatypes::{DataType, Fields};
use parquet_schemas::ParquetSchemas;
use std::path::{Path, PathBuf};
use tidegate::operator::StateParameters;
use tidegate::prelude::*;
use tidegate::stream::SinkHandle;
use tidegate_connectors::files::{self, Paths};

declare_options! { OPTIONS:
    /// A file, a folder or a pattern, also in an object store.
    PATH = "path": Text;
    /// `csv`, `json`, `parquet`, `avro`, `raw` or `debezium-json`.
    FORMAT = "format": Text;
    /// The encoding of text that is read, such as `windows-1252`. By default, it is UTF-8, or what a byte order mark says.
    ENCODING = "encoding": Text;
    /// A longer record of text is a bad one.
    RECORD_SIZE = "max-record-size": Size;
    /// Follows the files, and looks for more this often. Without it, the table ends.
    MONITOR_INTERVAL = "source.monitor-interval": Time;
    /// Files, folders and patterns to [leave out](../connectors/lakes.md#an-object-that-cant-be-read), with `;` between them.
    SKIPPED = "source.skip-files": Text;
    /// Objects that were uploaded again with the same bytes, and that a checkpoint may therefore continue.
    TRUSTED = "source.trust-files": Text;
    /// Begins a new file after this time.
    ROLL_INTERVAL = "sink.rolling-policy.rollover-interval": Time;
    /// Begins a new file at this size.
    FILE_SIZE = "sink.rolling-policy.file-size": Size;
    /// The time for which a sink waits for a bucket that fails.
    OUTAGE_TIMEOUT = "outage-timeout": Time;
}

pub const FILESYSTEM: Listed = Listed {
    name: "filesystem",
    options: &[OPTIONS],
    open: &|declared| Ok(Box::new(Files::new(declared)?)),
};

const ESCAPE_FORMULAS: &str = "csv.escape-formulas";
const SKIP_LINES: &str = "csv.skip-lines";

/// The options that CSV has only in files.
pub const CSV_OPTIONS: [&str; 2] = [ESCAPE_FORMULAS, SKIP_LINES];

const FORMATS: [(&str, Kind); 6] = [
    ("csv", Kind::Csv),
    ("json", Kind::Json),
    ("parquet", Kind::Parquet),
    ("avro", Kind::Avro),
    ("raw", Kind::Raw),
    ("debezium-json", Kind::DebeziumJson),
];

/// Files as a table.
#[derive(Clone)]
pub struct Files {
    path: String,
    format: Format,
    encoding: Option<String>,
    max_record_bytes: Option<u64>,
    skipped_lines: u64,
    outage_timeout: Option<Duration>,
    monitor_interval: Option<Duration>,
    skipped: Paths,
    trusted: Paths,
    roll_interval: Option<Duration>,
    roll_bytes: Option<u64>,
    /// The columns of `PARTITIONED BY`.
    partitions: Vec<String>,
    escapes_formulas: bool,
}

/// Applies the options that both kinds of file sink have.
macro_rules! rolling {
    ($files:expr, $sink:expr) => {{
        let sink = $files
            .roll_interval
            .into_iter()
            .fold($sink, |sink, interval| sink.roll_every(interval));
        let sink =
            $files.outage_timeout.into_iter().fold(sink, |sink, time| sink.outage_timeout(time));
        $files.roll_bytes.into_iter().fold(sink, |sink, bytes| sink.roll_bytes(bytes))
    }};
}

/// Applies the options that all kinds of file source have.
macro_rules! choosing {
    ($files:expr, $source:expr) => {
        $source.skip_files($files.skipped.clone()).trust_files($files.trusted.clone())
    };
}

impl Files {
    pub fn at(path: &str, format: Format) -> Self {
        Files {
            path: path.to_owned(),
            format,
            encoding: None,
            max_record_bytes: None,
            skipped_lines: 0,
            outage_timeout: None,
            monitor_interval: None,
            skipped: Paths::default(),
            trusted: Paths::default(),
            roll_interval: None,
            roll_bytes: None,
            partitions: Vec::new(),
            escapes_formulas: false,
        }
    }

    fn new(declared: Declaration<'_>) -> PlanResult<Self> {
        let mut format = Format::new(declared.options, "", &FORMATS)?;
        if matches!(format.kind, Kind::Avro | Kind::Parquet) {
            format.rules.exactness = Exactness::Declared;
        }
        let mut of_format = format.option_names();
        if format.kind == Kind::Csv {
            of_format.extend(CSV_OPTIONS.map(str::to_owned));
        }
        declared.check_options(&of_format)?;
        let outage_timeout = declared.outage_timeout()?;

        let Declaration { options, mut partitions, table, .. } = declared;
        // Files need a column, so these stay flat.
        if columns_inside(table, partitions).is_empty() {
            partitions = &[];
        }

        if let (Kind::Avro | Kind::Parquet, Some(option)) =
            (format.kind, options.get(ENCODING).or(options.get(RECORD_SIZE)))
        {
            refuse!(at: option.position, "'{}' is only for files of text; remove it", option.name);
        }

        let paths = |name| {
            options.text(name).unwrap_or_default().split_terminator(';').map(str::trim).collect()
        };
        Ok(Files {
            skipped: paths(SKIPPED),
            trusted: paths(TRUSTED),
            encoding: options.text(ENCODING),
            max_record_bytes: options.read(RECORD_SIZE, Setting::bytes)?,
            skipped_lines: options.read(SKIP_LINES, Setting::number)?.unwrap_or(0),
            outage_timeout,
            monitor_interval: options.read(MONITOR_INTERVAL, Setting::duration)?,
            roll_interval: options.read(ROLL_INTERVAL, Setting::duration)?,
            roll_bytes: options.read(FILE_SIZE, Setting::bytes)?,
            partitions: partitions.to_vec(),
            escapes_formulas: options.read(ESCAPE_FORMULAS, Setting::flag)?.unwrap_or(false),
            ..Files::at(&options.required(PATH)?.value, format)
        })
    }

    pub fn partitions(&self) -> &[String] {
        &self.partitions
    }

    /// Returns `true` if it finishes its files at some age.
    pub fn rolls(&self) -> bool {
        self.roll_interval.is_some()
    }

    /// Returns `true` if both read input that can be read only once.
    pub fn shares_pipe_with(&self, other: &Files) -> bool {
        let [own, other] = [self, other].map(|files| files.path.trim_start_matches("file://"));
        inference::is_pipe(own) && resolved(own.as_ref()) == resolved(other.as_ref())
    }

    /// Returns the columns that its reader must take from folders. Parquet's does so by itself.
    fn folder_columns(&self, reading: &Reading<'_>) -> Vec<FolderColumn> {
        let table = reading.table;
        let inside = self.read_from_files(table);
        let outside = table.physical().into_iter().filter(|column| !inside.contains(column));
        outside
            .map(|column| FolderColumn {
                field: table.columns[column].clone(),
                index: reading.index_of(column),
                value: Default::default(),
            })
            .collect()
    }

    fn read_from_files(&self, table: &Table) -> Vec<usize> {
        columns_inside(
            table,
            if self.format.kind == Kind::Parquet { &[] } else { &self.partitions },
        )
    }

    /// Returns `true` if some of its files may be those that another table writes.
    pub fn overlaps(&self, written: &Files) -> bool {
        let [read, written] = [self, written]
            .map(|files| resolved(Path::new(files.path.trim_start_matches("file://"))));
        let mut pairs = read
            .iter()
            .zip(&written)
            .map(|(read, written)| (read.to_string_lossy(), written.to_string_lossy()));

        pairs.all(|(read, written)| {
            let fixed: Vec<_> = read.split(['*', '?', '[', ']']).collect();
            matches!(fixed[..], [start, .., end] if written.starts_with(start) && written.ends_with(end)) || read == written
        })
    }

    fn csv_source(
        &self,
        Reading { table, columns: read, .. }: &Reading<'_>,
        layout: &Layout,
    ) -> PlanResult<FileSource<files::Csv<Scanned>>> {
        let Files { path, format, .. } = self;
        // Items such as `a;b` could pass for a header and its delimiter, so neither is guessed.
        let has_bare_items = format.rules.item_delimiter.is_some();
        let has_header = format.has_header.or(has_bare_items.then_some(false));
        let delimiter = format.delimiter.or(has_bare_items.then_some(b','));
        if has_header.is_none() {
            inference::check_header(
                path,
                self.skipped.clone(),
                self.encoding.as_deref(),
                self.skipped_lines as usize,
                format,
                &table.name,
                layout.names,
            )?;
        }

        let mut csv = format.csv_dialect()?.unwrap_or_default().may_omit_names();
        if let Some(reader) = columns::of_csv(&table.fields(read)) {
            csv = csv.read_columns(reader);
        }
        let source = FileSource::with_format(csv, path).skip_lines(self.skipped_lines);
        let source = match has_header {
            Some(has_header) => source.header(has_header),
            None => source.header_if_named(layout.names),
        };
        Ok(delimiter.into_iter().fold(source, FileSource::delimiter))
    }

    /// Applies the options that all sources of text have.
    fn text_source<F: files::Format>(
        &self,
        source: FileSource<F>,
        on_error: OnError,
    ) -> FileSource<F> {
        let source = self.encoding.iter().fold(choosing!(self, source), FileSource::encoding);
        let source = self
            .max_record_bytes
            .into_iter()
            .fold(source, |source, bytes| source.max_record_bytes(bytes as usize));
        self.monitor_interval.into_iter().fold(source.on_error(on_error), FileSource::poll_interval)
    }

    /// By default, the sink replaces the files of a run without checkpoints, which nobody expects of `INSERT INTO`.
    fn add_sink<E: files::Encode<TableRow>>(
        &self,
        records: DataStream<TableRow>,
        sink: FileSink<E>,
        folders: Vec<impl Folder>,
    ) -> SinkHandle {
        let sink = rolling!(self, sink.keep_earlier_output());
        if folders.is_empty() {
            records.sink("sink", sink)
        } else {
            records.sink("sink", sink.bundled().with_levels(folders))
        }
    }
}

impl TableConnector for Files {
    fn abilities(&self, _: &Table) -> Abilities {
        let has_changes = self.format.kind == Kind::DebeziumJson;
        Abilities {
            reads: Some(Reads::NewRows),
            is_endless: self.monitor_interval.is_some(),
            allows_lookups: self.monitor_interval.is_none(),
            accepts: Some(if has_changes { Accepts::Changes } else { Accepts::NewRows }),
            ..Abilities::default()
        }
    }

    fn check_readable(&self) -> PlanResult {
        match self.format.kind {
            Kind::DebeziumJson => refuse!(
                "files of changes can only be written; read them as 'json', with the columns `before`, `after` and op"
            ),
            Kind::Avro if self.monitor_interval.is_some() => {
                refuse!("Avro files can't be followed; remove 'source.monitor-interval'")
            }
            Kind::Raw if !self.partitions.is_empty() => {
                refuse!("the format 'raw' takes no columns from folders; remove PARTITIONED BY")
            }
            _ => Ok(()),
        }
    }

    fn read(&self, reading: &Reading<'_>) -> PlanResult<Rows> {
        let Files { path, format, .. } = self;
        let reading = Reading { folders: self.folder_columns(reading), ..reading.clone() };
        let table = reading.table;
        let on_error = format.rules.on_error(&reading.on_error);

        let layout =
            |matching| reading.layout(&self.read_from_files(table), &format.rules, matching);

        Ok(match format.kind {
            Kind::Csv => {
                let is_by_name = format.has_header == Some(true);
                let layout =
                    layout(if is_by_name { Matching::ByName } else { Matching::ByPosition });
                reading.with(layout, self.text_source(self.csv_source(&reading, layout)?, on_error))
            }
            Kind::Raw => {
                check_one_text(table, &table.columns)?;
                reading.with(
                    layout(Matching::ByPosition),
                    self.text_source(FileSource::lines(path), on_error),
                )
            }
            Kind::Avro => reading.with(
                layout(Matching::ByName),
                choosing!(self, FileSource::avro::<TableRow>(path)).on_error(on_error),
            ),
            Kind::Parquet => {
                let layout = layout(Matching::ByName);
                let Pushdown { may_match, key_column, .. } = reading.pushdown.clone();
                let columns = TableColumns { layout, may_match, key_column };
                let source = choosing!(self, FileSource::parquet::<Scanned>(path))
                    .on_error(on_error)
                    .read_columns(columns);
                reading.with(
                    layout,
                    self.monitor_interval
                        .into_iter()
                        .fold(source, files::ParquetSource::poll_interval),
                )
            }
            _ => reading.with(
                layout(Matching::ByName),
                self.text_source(FileSource::json_lines::<TableRow>(path), on_error),
            ),
        })
    }

    fn write(&self, writing: Writing<'_>) -> PlanResult<SinkHandle> {
        if !self.rolls() && writing.roll_interval.is_some() {
            return Files { roll_interval: writing.roll_interval, ..self.clone() }.write(writing);
        }

        let Writing { table, uid, rows, has_folders, .. } = writing;
        let Files { path, format, .. } = self;
        format.check_writable(&[ENCODING, SKIP_LINES])?;

        let partitions = if has_folders { &self.partitions[..] } else { &[] };
        let folders = partitions.iter().map(|name| Ok(folder_of(table, table.column(name)?)));
        let folders = folders.collect::<PlanResult<Vec<_>>>()?;
        let inside = columns_inside(table, partitions);
        let columns = table.fields(&inside);

        let (layout, rows) = match format.kind {
            Kind::DebeziumJson => table.envelopes(rows, format, 0),
            Kind::Parquet => {
                let rules = Rules { notation: Notation::Arrow, ..Rules::default() };
                (table.written_layout(&inside, 0, &rules), rows)
            }
            _ => (table.written_layout(&inside, 0, &format.rules), rows),
        };
        let records = sink::records(rows, layout);

        let sink = match format.kind {
            Kind::Csv => {
                let sink = FileSink::csv(path)
                    .header(format.has_header.unwrap_or(false))
                    .delimiter(format.delimiter.unwrap_or(b','))
                    .quote_comments(format.has_comments()?)
                    .escape_formulas(self.escapes_formulas);
                self.add_sink(records, sink, folders)
            }
            Kind::Avro => {
                let schema = format
                    .text("schema")
                    .unwrap_or(avro_schema::of(&columns, ReadWith::WritersSchema));
                self.add_sink(records, FileSink::avro(path, &schema).skip_type_check(), folders)
            }
            Kind::Parquet => {
                let sink = ParquetSchemas::new(table, uid, &columns, |columns| {
                    rolling!(self, FileSink::parquet(path).with_columns(columns))
                        .with_levels(folders.clone())
                });
                records.sink("sink", sink)
            }
            Kind::Raw => {
                check_one_text(table, &columns)?;
                let sink = FileSink::lines_with(path, move |row: &TableRow, out| {
                    out.write_all(row.values[inside[0]].bytes())
                });
                self.add_sink(records, sink, folders)
            }
            _ => self.add_sink(records, FileSink::json_lines(path), folders),
        };
        Ok(sink.with_parameters(layout_of(partitions)))
    }
}

/// Files of two layouts can't be read as one table, so saved state fits only its own. Version 0.1.1 wrote no folders.
fn layout_of(partitions: &[String]) -> StateParameters {
    const FLAT: &str = "flat";
    let layout = match partitions {
        [] => FLAT.to_owned(),
        columns => format!("PARTITIONED BY ({})", columns.join(", ")),
    };
    StateParameters::default().fixed("layout", layout).assuming(FLAT)
}

/// Returns the columns that files have, if their folders have the `partitions`.
fn columns_inside(table: &Table, partitions: &[String]) -> Vec<usize> {
    let mut columns = table.physical();
    columns.retain(|column| !partitions.contains(table.columns[*column].name()));
    columns
}

/// Names one level of folders for a row.
trait Folder: Fn(&TableRow) -> String + Clone + Send + Sync + 'static {}

impl<F: Fn(&TableRow) -> String + Clone + Send + Sync + 'static> Folder for F {}

fn folder_of(table: &Table, column: usize) -> impl Folder + use<> {
    let field = table.columns[column].clone();
    move |row: &TableRow| match &row.values[column] {
        value if value.is_null() => format!("{}=", field.name()),
        value => {
            format!("{}={}", field.name(), text::show(value, field.data_type(), Style::Output))
        }
    }
}

fn check_one_text(table: &Table, columns: &Fields) -> PlanResult {
    match &columns[..] {
        [only] if *only.data_type() == DataType::Utf8 => Ok(()),
        _ => refuse!(
            "'{}' has the format 'raw', which needs a single column of the type STRING",
            table.name
        ),
    }
}

/// Follows the links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    if path.to_string_lossy().contains("://") {
        return path.into();
    }

    let path = Path::new(".").join(path);
    let found = path
        .ancestors()
        .find_map(|start| Some(start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?)));
    found.unwrap_or(path)
}
