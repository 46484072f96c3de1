//! Logs with a limited size.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The size at which a log is rotated. One older file is kept.
pub(crate) const MAX_LOG_BYTES: u64 = 32 << 20;

/// The copy of this process's log, if its stderr is no file or not for people.
static OWN_COPY: OnceLock<PathBuf> = OnceLock::new();

/// Appends to a log that is rotated at this size, and removes all other permissions than these from its file.
pub(crate) fn append(path: &Path, mode: u32, text: &[u8], max_bytes: u64) -> io::Result<()> {
    // The file is opened each time, because another thread may have rotated it.
    let open = || OpenOptions::new().create(true).append(true).mode(mode).open(path);
    let mut log = open()?;

    let found = log.metadata()?;
    if found.mode() & 0o777 & !mode != 0 {
        // An earlier version created readable logs. Some file systems can't change permissions, so an error is ignored.
        let _ = log.set_permissions(Permissions::from_mode(found.mode() & mode));
    }
    if found.len() > max_bytes {
        fs::rename(path, path.with_extension("log.1"))?;
        log = open()?;
    }

    log.write_all(text)
}

/// Appends to the copy of the log of a JobManager or TaskManager.
pub fn append_to_own_copy(path: &Path, text: &[u8]) -> io::Result<()> {
    let path = OWN_COPY.get_or_init(|| path.to_owned());
    append(path, 0o600, text, MAX_LOG_BYTES)
}

/// Returns the log of this process: the copy of its messages, or the file to which stderr is redirected.
pub fn own_file() -> Option<PathBuf> {
    let redirected = || fs::read_link("/proc/self/fd/2").ok().filter(|file| file.is_file());
    OWN_COPY.get().cloned().or_else(redirected)
}

/// Returns the last bytes of this process's own log.
pub(crate) fn read_own_end(max_bytes: u64) -> String {
    match own_file() {
        Some(file) => read_end(&file, max_bytes),
        None => "this process keeps no log\n".to_owned(),
    }
}

/// Returns the last lines of a log, which are empty if the log can't be read.
pub(crate) fn read_end(path: &Path, max_bytes: u64) -> String {
    let length = fs::metadata(path).map_or(0, |found| found.len());
    let begin = length.saturating_sub(max_bytes);
    let text = read_from(path, begin, max_bytes).unwrap_or_default();

    // The text may start in the middle of a line.
    match text.split_once('\n') {
        Some((_, whole)) if begin > 0 => whole.to_owned(),
        _ => text,
    }
}

/// Returns at most this many bytes of a log as text.
pub(crate) fn read_from(path: &Path, begin: u64, max_bytes: u64) -> io::Result<String> {
    let mut log = File::open(path)?;
    log.seek(SeekFrom::Start(begin))?;
    let mut text = Vec::new();
    log.take(max_bytes).read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}
