//! A source that reads files, and its options.

pub(crate) mod compression;
mod csv_options;
pub(crate) mod fetch;
mod follow;
mod good_rows;
pub(crate) mod input;
pub(crate) mod inputs;
mod line_numbers;
pub(crate) mod listing;
pub(crate) mod names;
pub(crate) mod objects;
mod open_file;
mod opening;
mod pattern;
pub(crate) mod plan;
mod range;
pub(crate) mod read_options;
pub(crate) mod reader;
pub(crate) mod source_file;
mod spellings;
pub(crate) mod text;

use crate::format::text::{Csv, Format, JsonLines, Lines};
use crate::kit::dead_letters::{OnError, SkippedInputs};
use crate::mapping;
use inputs::Inputs;
use plan::Split;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::sync::Mutex;

/// Files and folders to read: one path or several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Paths(pub(super) Vec<PathBuf>);

impl<P: AsRef<Path>> From<P> for Paths {
    fn from(path: P) -> Self {
        Paths(vec![path.as_ref().to_owned()])
    }
}

impl<P: Into<PathBuf>> FromIterator<P> for Paths {
    fn from_iter<I: IntoIterator<Item = P>>(paths: I) -> Self {
        Paths(paths.into_iter().map(Into::into).collect())
    }
}

/// Reads records from files: CSV, JSON lines, lines of text, or your own [`Format`]. Files may be plain, gzip or zstd; their
/// first bytes tell.
///
/// A path is a file, a folder or a pattern such as `logs/*.log` or `2024-0[1-6]/**/*.{csv,gz}`. The files of a folder are read in the order of their paths, with those in nested
/// folders. Names that begin with `.` or `_` mark temporary files and metadata, and are skipped, except for partitions such as `_day=1`. A file is read once,
/// even if links name it too or if it is given twice.
///
/// With the feature `s3`, paths may be in a bucket, such as `s3://lake/events/`. Each object is read once, by its name.
///
/// Lines end with `\n` or `\r\n`. In a file without any `\n`, such as those of Excel for Mac, each `\r` ends a line.
/// Line breaks in quoted fields don't count.
///
/// By default, the files are read once. With [`FileSource::follow`], the source also reads appended records and new
/// files. The subtasks share the files, and the ranges of files that can be split.
///
/// # Recovery
///
/// Each file is read from the first record that the checkpoint doesn't cover, with any parallelism. Compressed files are
/// decompressed again from their beginning.
///
/// - A source that reads files once continues with the files that it found at first. They must still exist, and must
///   not be shorter.
/// - A source that follows files also finds renamed, compressed and new ones.
/// - Pipes and devices can't be read again.
///
/// ```
/// use tidegate::{connectors::DeadLetters, prelude::*};
///
/// #[derive(serde::Deserialize)]
/// struct Flight { carrier: String, dep_delay_min: i32 }
///
/// let flights = FileSource::csv::<Flight>("flights.csv.gz").on_error(DeadLetters::file("bad.jsonl"));
/// ```
pub struct FileSource<F = Lines> {
    pub(super) format: F,
    inputs: Inputs,
    follow: Option<Duration>,
    splittable: Option<bool>,
    range_bytes: u64,
    block_bytes: usize,
    max_record_bytes: usize,
    on_error: OnError,
    /// `true` if the paths lead to the same files in all regions.
    is_in_all_regions: bool,
    encoding: Option<String>,
    /// Returns `true` for the JSON of a record, which tells an array of records from JSON lines.
    is_record: Option<fn(&[u8]) -> bool>,
    skipped: SkippedInputs,
    /// The splits of all subtasks, as found when the job was checked.
    plan: Mutex<Option<Arc<Vec<Split>>>>,
}

impl FileSource<Lines> {
    /// Creates a source of rows of comma-separated values with a header.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("flights.csv");
    /// std::fs::write(&path, "delay,carrier\n12,LH\n-3,BA\n")?;
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Flight { carrier: String, delay: i32 }
    ///
    /// let flights = FileSource::csv::<Flight>(&path);
    /// let output = testing::run(1, |env| {
    ///     env.source("flights", flights).filter(|f| f.delay > 0).map(|f| f.carrier)
    /// })?;
    /// assert_eq!(output.values(), ["LH"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn csv<T: DeserializeOwned + 'static>(paths: impl Into<Paths>) -> FileSource<Csv<T>> {
        FileSource::with_format(Csv::new(), paths)
    }

    /// Creates a source of files with one JSON value per line, or with one array of them.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("clicks.jsonl");
    /// std::fs::write(&path, "[\"/home\", 17]\n[\"/cart\", 4]\n")?;
    ///
    /// let clicks = FileSource::json_lines::<(String, u32)>(&path);
    /// let output = testing::run(1, |env| env.source("clicks", clicks))?;
    /// assert_eq!(output.values(), [("/home".to_owned(), 17), ("/cart".to_owned(), 4)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn json_lines<T>(paths: impl Into<Paths>) -> FileSource<JsonLines<T>>
    where
        T: DeserializeOwned + 'static,
    {
        let mut source = FileSource::with_format(JsonLines::default(), paths);
        source.is_record = Some(|json| {
            mapping::json::read::<T>(json).is_ok() || JsonLines::<T>::needs_time_zone(json)
        });
        source
    }

    /// Creates a source of lines of text.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// std::fs::write(folder.path().join("a.txt"), "first\nsecond")?;
    /// std::fs::write(folder.path().join("b.txt"), "third")?;
    ///
    /// let lines = FileSource::lines(folder.path());
    /// let output = testing::run(1, |env| env.source("lines", lines))?;
    /// assert_eq!(output.values(), ["first", "second", "third"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn lines(paths: impl Into<Paths>) -> FileSource<Lines> {
        FileSource::with_format(Lines, paths)
    }
}

impl<F: Format> FileSource<F> {
    /// Creates a source of files in any [`Format`].
    ///
    /// ```
    /// use tidegate::{connectors::files::Csv, prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("prices.tsv");
    /// std::fs::write(&path, "item\tcents\ntea\t250\n")?;
    ///
    /// let tabs = Csv::<(String, u32)>::new().delimiter(b'\t');
    /// let output = testing::run(1, |env| env.source("prices", FileSource::with_format(tabs, &path)))?;
    /// assert_eq!(output.values(), [("tea".to_owned(), 250)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn with_format(format: F, paths: impl Into<Paths>) -> Self {
        FileSource {
            format,
            inputs: Inputs::new(paths.into().0),
            follow: None,
            is_in_all_regions: false,
            splittable: None,
            range_bytes: 8 << 20,
            block_bytes: 128 << 10,
            max_record_bytes: 1 << 20,
            on_error: OnError::Fail,
            encoding: None,
            is_record: None,
            skipped: SkippedInputs::default(),
            plan: Mutex::new(None),
        }
    }

    /// Adds files or folders.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let (may, june) = (folder.path().join("may"), folder.path().join("june"));
    /// std::fs::write(&may, "31\n")?;
    /// std::fs::write(&june, "30\n")?;
    ///
    /// let days = FileSource::lines(&may).and(&june);
    /// let output = testing::run(1, |env| env.source("days", days))?;
    /// assert_eq!(output.values(), ["31", "30"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn and(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.paths.extend(paths.into().0.into_iter().map(without_file_scheme));
        self
    }

    /// Skips nested folders if `recursive` is `false`. By default, they are read.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// // day/part-0.csv, but not day/old/part-0.csv
    /// let lines = FileSource::lines("day").recursive(false);
    /// ```
    pub fn recursive(mut self, recursive: bool) -> Self {
        self.inputs.recursive = recursive;
        self
    }

    /// Leaves out files, folders, or the matches of patterns with `*` or `?`. A job that resumes also drops their unread records,
    /// so this gets it past a file that is gone, damaged or archived.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let lines = FileSource::lines("s3://logs/").skip_files("s3://logs/2019-*");
    /// ```
    pub fn skip_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.skipped.add(paths.into().0);
        self
    }

    /// Promises that these objects have the same bytes as before the checkpoint, although they were uploaded again and have
    /// another ETag. The job continues them, unless their size differs.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let lines = FileSource::lines("s3://logs/").trust_files("s3://logs/restored.log");
    /// ```
    pub fn trust_files(mut self, paths: impl Into<Paths>) -> Self {
        self.inputs.trusted.add(paths.into().0);
        self
    }

    /// Promises that the paths lead to the same files in all regions of a cluster. Otherwise the job stays in its region.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let lines = FileSource::lines("/mnt/global/day").in_all_regions();
    /// ```
    pub fn in_all_regions(mut self) -> Self {
        self.is_in_all_regions = true;
        self
    }

    /// Reads each file once, to its end. This is the default.
    ///
    /// ```
    /// use tidegate::{operator::Source, prelude::*};
    /// let source = FileSource::lines("app.log").follow().bounded();
    /// assert!(Source::bounded(&source));
    /// ```
    pub fn bounded(mut self) -> Self {
        self.follow = None;
        self
    }

    /// Follows the files for ever: reads appended records, and new files in folders.
    ///
    /// A line is read once it has its newline. A file whose lines end with `\r` alone is read once it hasn't changed
    /// for 5 s, as its first newline might still be written. The file that was changed longest ago is read first.
    ///
    /// Logs may be rotated: each line is read once, even if its file is renamed, copied and truncated, or compressed.
    /// The source recognizes a file by its first bytes. If a path is a single log, its rotated files are found in the
    /// same folder by names such as `app.log.1`, `app.log-20240102.gz` or `app-2024-01-02.log`. Files that were rotated
    /// before the job began are not read. A log that is copied and truncated twice between two scans may lose lines.
    ///
    /// ```
    /// use tidegate::{operator::Source, prelude::*};
    /// let log = FileSource::lines("/var/log/app.log").follow();
    /// assert!(!Source::bounded(&log));
    /// ```
    pub fn follow(mut self) -> Self {
        self.follow = Some(self.inputs.poll_interval());
        self
    }

    /// Follows the files and looks for changes at this interval. The default is 200 ms, and 10 s for buckets.
    ///
    /// ```
    /// use tidegate::{operator::Source, prelude::*};
    /// let inbox = FileSource::csv::<(u64, String)>("inbox").poll_interval(Duration::from_secs(10));
    /// assert!(!Source::bounded(&inbox));
    /// ```
    pub fn poll_interval(mut self, every: Duration) -> Self {
        self.follow = Some(every);
        self
    }

    /// Lets several subtasks read ranges of the same plain file. Each newline ends a record then.
    ///
    /// The default is `true` for lines and JSON lines. It is `false` for CSV, where quoted fields may contain newlines.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("rows.csv");
    /// std::fs::write(&path, "id,name\n1,ann\n2,bob\n3,cid\n")?;
    ///
    /// let rows = FileSource::csv::<(u32, String)>(&path).splittable(true).range_bytes(10);
    /// let output = testing::run(2, |env| env.source("rows", rows).map(|(id, _)| id))?;
    /// assert_eq!(output.sorted(), [1, 2, 3]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn splittable(mut self, splittable: bool) -> Self {
        self.splittable = Some(splittable);
        self
    }

    /// Sets the size of the ranges of a [splittable](FileSource::splittable) file. The default is 8 MiB.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("primes");
    /// std::fs::write(&path, "2\n3\n5\n7\n")?;
    ///
    /// let primes = FileSource::json_lines::<u32>(&path).range_bytes(4);
    /// let output = testing::run(2, |env| env.source("primes", primes))?;
    /// assert_eq!(output.result.subtasks[0].records_out, 2, "each subtask reads one range");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn range_bytes(mut self, bytes: u64) -> Self {
        self.range_bytes = bytes.max(1);
        self
    }

    /// Sets the size of the blocks that the reading thread hands over. The default is 128 KiB.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("lines");
    /// std::fs::write(&path, "a line that is longer than a block\n")?;
    ///
    /// let lines = FileSource::lines(&path).block_bytes(16);
    /// let output = testing::run(1, |env| env.source("lines", lines))?;
    /// assert_eq!(output.len(), 1);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn block_bytes(mut self, bytes: usize) -> Self {
        self.block_bytes = bytes.max(16);
        self
    }

    /// Sets the size of the longest good record; a longer one is a bad record. The default is 1 MiB.
    ///
    /// It also limits how far the closing quote of a CSV field with newlines may be away.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("names");
    /// std::fs::write(&path, "ann\nmaximilian\nbob\n")?;
    ///
    /// let names = FileSource::lines(&path).max_record_bytes(5).on_error(OnError::Skip);
    /// let output = testing::run(1, |env| env.source("names", names))?;
    /// assert_eq!(output.values(), ["ann", "bob"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn max_record_bytes(mut self, bytes: usize) -> Self {
        self.max_record_bytes = bytes.max(1);
        self
    }

    /// Sets the encoding of the text, such as `windows-1252`, `shift_jis` or `utf-16le`. The default is UTF-8.
    ///
    /// Files that begin with a byte order mark are read in its encoding. One subtask reads such a file.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("towns.txt");
    /// std::fs::write(&path, b"K\xf6ln\n")?;
    ///
    /// let towns = FileSource::lines(&path).encoding("windows-1252");
    /// let output = testing::run(1, |env| env.source("towns", towns))?;
    /// assert_eq!(output.values(), ["Köln"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn encoding(mut self, name: impl Into<String>) -> Self {
        self.encoding = Some(name.into());
        self
    }

    /// Sets the policy for records that can't be read. By default, the first one fails the job.
    ///
    /// A file without any good record fails the job with every policy, unless files are followed.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("ages.csv");
    /// std::fs::write(&path, "name,age\nann,41\nbob,unknown\n")?;
    ///
    /// let ages = FileSource::csv::<(String, u8)>(&path).on_error(OnError::Skip);
    /// let output = testing::run(1, |env| env.source("ages", ages))?;
    /// assert_eq!((output.len(), output.result.dead_letters()), (1, 1));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn on_error(mut self, policy: impl Into<OnError>) -> Self {
        self.on_error = policy.into();
        self
    }
}
