//! Opens a Parquet file, and tells an unfinished one from a damaged one.

use super::chunks::Chunks;
use super::footer::Footer;
use crate::files::source::objects::{Version, is_object};
use crate::files::source::plan::{Split, no_longer_readable};
use crate::files::source::source_file::SourceFile;
use crate::kit::advice::SKIP_FILE;
use crate::mapping::names::warn_once;
use parquet::file::reader::{ChunkReader, Length};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;
use tidegate_engine::error::{Error, Result, catch};

/// A whole file begins and ends with these bytes.
const MAGIC: [u8; 4] = *b"PAR1";

/// After this time without a change, the log names a file that the source waits for.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the size of a file, and notes it in the split. A file that is replaced later is then refused.
pub(super) fn pin_size(file: &mut Split) -> Result<u64> {
    let size = file.size().ok_or_else(|| {
        Error::user(format_args!(
            "could not read {} as Parquet: it is not a regular file",
            file.path.display()
        ))
    })?;
    file.version.get_or_insert(Version { size, etag: None });
    Ok(size)
}

/// Calls `read` with the file of a split whose size is pinned. Its errors get the name of the file.
pub(super) fn with_file<R>(
    split: &Split,
    read: impl FnOnce(&Footer, &Chunks) -> Result<R>,
) -> Result<R> {
    let path = split.path.display();
    let failed = |error| no_longer_readable(&split.path, &error);
    let file = SourceFile::open(split).map_err(failed)?;
    let size = split.version.as_ref().map_or(0, |version| version.size);
    if file.size().map_err(failed)? != Some(size) {
        return Err(Error::user(format_args!(
            "{path} has changed since the job found it with {size} bytes; put it back, or {SKIP_FILE}"
        )));
    }

    // The library panics on some damaged files.
    let chunks = Chunks::new(file, size);
    let outcome = catch(|| {
        let footer = Footer::read(&chunks)
            .map_err(|error| Error::user(format_args!("{error}{}", cause_of_damage(&chunks))))?;
        read(&footer, &chunks)
    });
    outcome.map_err(|error| match chunks.take_error() {
        Some(error) => failed(error),
        None => Error::user(format_args!(
            "could not read {path} as Parquet: {}; check its format, or {SKIP_FILE}",
            error.message()
        )),
    })
}

/// Returns what the ends of a file tell about the reason why it has no footer.
fn cause_of_damage(chunks: &Chunks) -> &'static str {
    if chunks.has_failed() {
        return "";
    }

    let bytes_at = |offset| chunks.get_bytes(offset, MAGIC.len()).unwrap_or_default();
    match &bytes_at(0)[..] {
        [0x1f, 0x8b, ..] => " (the whole file is compressed with gzip)",
        start
            if start == MAGIC && (chunks.len() < 8 || bytes_at(chunks.len() - 4)[..] != MAGIC) =>
        {
            " (it may be unfinished)"
        }
        _ => "",
    }
}

/// Returns `false` for a local file that is still being written. pyarrow and others do that under its final name.
pub(super) fn is_finished(file: &Split) -> bool {
    // Other errors are reported when the file is read.
    let is_too_early = |error: io::Error| error.kind() == ErrorKind::NotFound;
    is_object(&file.path) || !lacks_end(&file.path).unwrap_or_else(is_too_early)
}

fn lacks_end(path: &Path) -> io::Result<bool> {
    // Opening a pipe would block.
    let meta = path.metadata()?;
    if !meta.is_file() {
        return Ok(false);
    }

    let file = File::open(path)?;
    let has_magic_at = |offset| {
        let mut bytes = [0; MAGIC.len()];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes == MAGIC)
    };
    let lacks_end = meta.len() < 8 || has_magic_at(0)? && !has_magic_at(meta.len() - 4)?;

    if lacks_end && meta.modified()?.elapsed().is_ok_and(|idle| idle > PATIENCE) {
        warn_once(Some(format!(
            "{} is unfinished, and has not grown for a minute; it is read once it has its footer",
            path.display()
        )));
    }
    Ok(lacks_end)
}
