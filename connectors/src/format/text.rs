//! Formats that decode records from bytes, and encodings that write them.

mod csv;
mod csv_out;
mod infer;
mod json;
mod json_times;
mod lines;
mod local_time;
mod notation;
mod row;
mod row_error;
mod separator;
mod split;
mod time_rules;
mod zone;

pub use self::csv::Csv;
#[doc(hidden)]
pub use self::csv::columns::{CsvColumns, CsvLines};
pub use csv_out::CsvOut;
pub use json::{JsonLines, JsonLinesOut};
pub use lines::{Lines, LinesOut};
pub(crate) use separator::split_declaration;
pub(crate) use split::Dialect;
#[doc(hidden)]
pub use {notation::Numbers, separator::declared_separator, separator::most_used_separator};

use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::Result;
use tidegate_engine::observe::RecordTap;

/// The rule that separates records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Each newline ends a record.
    Lines,
    /// Each newline outside quoted fields ends a record.
    Quoted {
        /// The character between two fields.
        delimiter: u8,
    },
}

/// The reason why a record can't be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bad {
    /// This record is invalid; the next one may be valid.
    Record(String),
    /// The file is invalid: none of its records can be read.
    File(String),
}

/// Decodes records of one type from the bytes of a file.
///
/// ```
/// use tidegate::connectors::files::{Format, format::Bad};
/// use tidegate::{prelude::*, testing};
///
/// /// One hexadecimal number per line.
/// #[derive(Clone)]
/// struct Hex;
///
/// impl Format for Hex {
///     type Item = u32;
///
///     fn decode(&mut self, record: &[u8]) -> Result<Option<u32>, Bad> {
///         let text = str::from_utf8(record).unwrap_or_default();
///         let number = u32::from_str_radix(text, 16);
///         number.map(Some).map_err(|error| Bad::Record(error.to_string()))
///     }
/// }
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let path = folder.path().join("colours");
/// std::fs::write(&path, "ff8800\n00ff00\n")?;
/// let output = testing::run(1, |env| env.source("colours", FileSource::with_format(Hex, &path)))?;
/// assert_eq!(output.values(), [0xff8800, 0x00ff00]);
/// # Ok::<(), Error>(())
/// ```
pub trait Format: Clone + Send + Sync + 'static {
    /// The type of the records.
    type Item: 'static;

    /// Returns the rule that separates records.
    fn framing(&self) -> Framing {
        Framing::Lines
    }

    /// Returns `true` if the first record of each file is its header.
    fn has_header(&self) -> bool {
        false
    }

    /// Returns the columns if only some files have a header: those whose first record names most of them.
    #[doc(hidden)]
    fn optional_header(&self) -> Option<&'static [&'static str]> {
        None
    }

    /// Returns the number of lines above the header of each file. Blank lines there are skipped, too. By default, the first
    /// line is the header, even if it is blank.
    fn skip_lines(&self) -> Option<u64> {
        None
    }

    /// Returns the function that finds the separator of the columns in the header of each file. `None` if all files have
    /// the same one.
    fn separator_finder(&self) -> Option<fn(&[u8]) -> u8> {
        None
    }

    /// Returns `true` if a first line such as `sep=;` is passed on before the header, with its newline.
    fn reads_separator_line(&self) -> bool {
        false
    }

    /// Returns the settings that a job must keep to continue its files.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::default()
    }

    /// Returns `true` if several subtasks may read ranges of the same plain file. Every newline must end a record then.
    fn splittable(&self) -> bool {
        self.framing() == Framing::Lines
    }

    /// Checks the settings of the format before the job starts. An error ends the job.
    fn check_settings(&self) -> Result<(), String> {
        Ok(())
    }

    /// Prepares for the records of a file: of a new one, or of one that is continued after another file.
    ///
    /// `_header` is empty if the format has no headers.
    fn begin(&mut self, _header: &[u8]) -> Result<(), Bad> {
        Ok(())
    }

    /// Decodes one record without its newline. Returns `None` for a line without a record, such as a blank one.
    fn decode(&mut self, record: &[u8]) -> Result<Option<Self::Item>, Bad>;

    /// Decodes at most `limit` lines from the start of `bytes` as one record. No quote there opens a field. After `None`, they
    /// are decoded one by one.
    #[doc(hidden)]
    fn decode_together(&mut self, _bytes: &[u8], _limit: usize) -> Option<Together<Self::Item>> {
        None
    }
}

/// One record that stands for several lines.
#[doc(hidden)]
pub struct Together<T> {
    pub record: T,
    pub lines: usize,
    pub bytes: usize,
}

/// Encodes records of one type for a file.
///
/// ```
/// use tidegate::{connectors::files::Encode, prelude::*};
///
/// /// Writes `key=value` lines.
/// #[derive(Clone)]
/// struct Properties;
///
/// impl Encode<(&'static str, u32)> for Properties {
///     fn encode(&mut self, (key, value): &(&str, u32), out: &mut Vec<u8>) -> Result<(), String> {
///         out.extend(format!("{key}={value}\n").bytes());
///         Ok(())
///     }
/// }
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let path = folder.path().join("limits.properties");
/// let env = StreamEnv::with_parallelism(1);
/// let sink = FileSink::with_encoding(Properties, &path).single_file();
/// env.source("limits", Values::new([("users", 10)])).sink("file", sink);
/// env.execute("limits")?;
/// assert_eq!(std::fs::read_to_string(path)?, "users=10\n");
/// # Ok::<(), Error>(())
/// ```
pub trait Encode<T>: Clone + Send + Sync + 'static {
    /// Returns the data that all subtasks need, such as a schema. It runs once in each attempt, and may block.
    fn begin_attempt(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    /// Prepares the clone of a subtask with the result of [`Encode::begin_attempt`].
    fn open_writer(&mut self, _begun: &[u8]) -> Result {
        Ok(())
    }

    /// Prepares for a new file.
    fn begin(&mut self) {}

    /// Prepares to continue a file of an earlier attempt, which already has its header.
    fn go_on(&mut self) {}

    /// Appends one record with its newline.
    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String>;

    /// Returns a record as the dashboard shows it, if the bytes that [`Encode::encode`] appends are not readable.
    fn sample_text(&self, _value: &T) -> Option<String> {
        None
    }

    /// Appends the records that the encoding has held back: at each checkpoint, and before [`Encode::end`].
    fn flush_records(&mut self, _out: &mut Vec<u8>) {}

    /// Appends the last bytes of a file, such as a footer. For partitions and buckets, it is called on a clone at each
    /// checkpoint, because a recovery may end the file there.
    fn end(&mut self, _out: &mut Vec<u8>) {}
}

/// Offers the dashboard a record for which `encode` has appended these bytes.
#[inline]
pub(crate) fn offer_encoded<T>(tap: &RecordTap, encode: &impl Encode<T>, record: &T, bytes: &[u8]) {
    if tap.is_wanted() {
        let text = encode.sample_text(record);
        tap.show(text.as_ref().map_or(bytes, String::as_bytes), None);
    }
}

/// Returns the bytes as text, or the reason why they are not text.
fn utf8(bytes: &[u8]) -> Result<&str, Bad> {
    // The quick check doesn't tell where the text is invalid.
    simdutf8::basic::from_utf8(bytes).or_else(|_| str::from_utf8(bytes)).map_err(|error| {
        Bad::Record(format!(
            "it is not UTF-8 text (byte {} of the record)",
            error.valid_up_to() + 1
        ))
    })
}
