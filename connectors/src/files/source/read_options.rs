//! The options of a source and its format, as the reading thread needs them.

use super::text::cutter::Rules;
use encoding_rs::Encoding;

/// The options for reading files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadOptions {
    /// Until a file is open, its lines are assumed to end with newlines.
    pub(crate) rules: Rules,
    pub(crate) has_header: bool,
    /// See [`Format::optional_header`](crate::files::Format::optional_header).
    pub(crate) optional_header: Option<&'static [&'static str]>,
    /// The number of lines above the header, if blank ones are skipped, too.
    pub(crate) skip_lines: Option<u64>,
    /// Finds the separator in the header; `None` if it doesn't decide.
    pub(crate) find_separator: Option<fn(&[u8]) -> u8>,
    /// `true` if the format gets a first line such as `sep=;`.
    pub(crate) reads_separator_line: bool,
    pub(crate) block_bytes: usize,
    /// `true` if the files may grow while they are read.
    pub(crate) is_followed: bool,
    pub(crate) tolerates_bad_records: bool,
    /// The encoding of files without a byte order mark.
    pub(crate) encoding: Option<&'static Encoding>,
    /// Returns `true` for the JSON of a record; `None` if the files are not JSON.
    pub(crate) is_record: Option<fn(&[u8]) -> bool>,
}
