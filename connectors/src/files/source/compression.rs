//! Finds the compression of a file.

use super::read_options::ReadOptions;
use super::source_file::SourceFile;
use crate::format::compression::Compression;
use crate::mapping::names::warn_once;
use std::io::{self, Read, Seek};
use std::path::Path;
use tidegate_engine::error::{Error, Result};

/// The length of the longest mark.
const MARK_BYTES: u64 = 10;

impl Compression {
    /// Returns the compression of an open file. Leaves the file at its beginning.
    pub(crate) fn of_file(file: &mut SourceFile) -> io::Result<Option<Self>> {
        if file.size()?.is_none() {
            // Bytes that are read from a pipe can't be put back.
            return Ok(None);
        }

        let mut start = Vec::new();
        file.take(MARK_BYTES).read_to_end(&mut start)?;
        file.rewind()?;
        Ok(Compression::of(&start))
    }
}

/// Fails if a file of text has a compression that can't be read.
pub(crate) fn check_readable(file: &mut SourceFile, path: &Path, options: ReadOptions) -> Result {
    let Ok(Some(other @ Compression::Other(_))) = Compression::of_file(file) else {
        return Ok(());
    };
    let message = format!(
        "could not read {}: {}; save it as plain text, or with gzip or zstd",
        path.display(),
        other.refuse()
    );

    // An archive among followed logs is only bad input, which must not stop a job that tolerates it.
    if options.is_followed && options.tolerates_bad_records {
        warn_once(Some(message));
        return Ok(());
    }
    Err(Error::user(message))
}
