//! The part files of a subtask: hidden while they are written, and renamed once they are complete.

use crate::kit::failpoints::failpoint;
use crate::kit::writer_thread::BlockingWriter;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tidegate_engine::durable;
pub(crate) use tidegate_engine::durable::folder_of;
use tidegate_engine::error::{Error, Result};

/// The output of one subtask.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    /// Part files in a folder.
    PartFiles { folder: PathBuf, subtask: u32 },
    /// One file.
    Single(PathBuf),
}

/// Writes one part after the other.
pub(crate) struct PartFiles {
    target: Target,
    sync: bool,
    next: u64,
    open: Option<PartFile>,
}

/// A file that is being written, under its hidden name.
pub(crate) struct PartFile {
    file: File,
    hidden: PathBuf,
    whole: PathBuf,
    pub(crate) length: u64,
}

impl PartFile {
    pub(crate) fn create(whole: PathBuf) -> Result<Self> {
        PartFile::open(whole, File::options().write(true).create(true).truncate(true))
    }

    /// Creates a part. Fails if its hidden file exists.
    pub(crate) fn create_new(whole: PathBuf) -> Result<Self> {
        PartFile::open(whole, File::options().write(true).create_new(true))
    }

    fn open(whole: PathBuf, options: &OpenOptions) -> Result<Self> {
        let hidden = hidden(&whole);
        failpoint!("file_sink::before_create");
        let file = options.open(&hidden).map_err(|error| file_error("create", &hidden, &error))?;
        failpoint!("file_sink::after_create");
        Ok(PartFile { file, hidden, whole, length: 0 })
    }

    /// Opens the hidden file of a part to append to it. `length` is its present length.
    pub(crate) fn go_on(whole: PathBuf, length: u64) -> Result<Self> {
        let hidden = hidden(&whole);
        let file = File::options()
            .append(true)
            .open(&hidden)
            .map_err(|error| file_error("continue", &hidden, &error))?;
        Ok(PartFile { file, hidden, whole, length })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result {
        failpoint!("file_sink::before_write");
        self.file.write_all(bytes).map_err(|error| file_error("write to", &self.hidden, &error))?;
        self.length += bytes.len() as u64;
        failpoint!("file_sink::after_write");
        Ok(())
    }

    /// Makes the content survive a power failure.
    pub(crate) fn sync(&self) -> Result {
        failpoint!("file_sink::before_sync");
        self.file.sync_all().map_err(|error| file_error("sync", &self.hidden, &error))?;
        failpoint!("file_sink::after_sync");
        Ok(())
    }

    /// Deletes the hidden file, unless a newer run has replaced it.
    pub(crate) fn remove(&self) {
        if is_at(&self.file, &self.hidden) {
            let _ = fs::remove_file(&self.hidden);
        }
    }

    /// Returns the hidden and the final name.
    pub(crate) fn names(&self) -> (String, String) {
        let name =
            |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        (name(&self.hidden), name(&self.whole))
    }
}

/// Returns `true` if the open file is still the one at `path`.
pub(crate) fn is_at(file: &File, path: &Path) -> bool {
    let identity = |meta: fs::Metadata| (meta.dev(), meta.ino());
    let open = file.metadata().map(identity);
    let named = fs::metadata(path).map(identity);
    matches!((open, named), (Ok(open), Ok(named)) if open == named)
}

/// Makes new and changed names in a folder survive a power failure.
pub(crate) fn sync_folder(folder: &Path) -> Result {
    failpoint!("file_sink::before_sync_folder");
    durable::sync_folder(folder).map_err(|error| file_error("sync", folder, &error))?;
    failpoint!("file_sink::after_sync_folder");
    Ok(())
}

/// Deletes a file, unless it is gone already.
pub(crate) fn remove(path: &Path) -> Result {
    failpoint!("file_sink::before_remove");
    match fs::remove_file(path) {
        // The older run of a takeover deletes its unfinished parts, too.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        removed => removed.map_err(|error| file_error("remove", path, &error))?,
    }
    failpoint!("file_sink::after_remove");
    Ok(())
}

impl PartFiles {
    pub(crate) fn new(target: Target, sync: bool) -> Self {
        PartFiles { target, sync, next: 0, open: None }
    }

    fn part_file(&mut self) -> Result<&mut PartFile> {
        let part_file = match self.open.take() {
            Some(part_file) => part_file,
            None => self.create()?,
        };
        Ok(self.open.insert(part_file))
    }

    fn create(&mut self) -> Result<PartFile> {
        let whole = match &self.target {
            Target::PartFiles { folder, subtask } => {
                folder.join(format!("part-{subtask}-{}", self.next))
            }
            Target::Single(path) => path.clone(),
        };
        self.next += 1;
        PartFile::create(whole)
    }
}

impl BlockingWriter for PartFiles {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        self.part_file()?.write(bytes)
    }

    fn roll(&mut self) -> Result {
        let Some(part_file) = self.open.take() else {
            return Ok(());
        };

        // The content must be on the disk before the name shows that it is whole.
        if self.sync {
            part_file.sync()?;
        }

        failpoint!("file_sink::before_rename");
        fs::rename(&part_file.hidden, &part_file.whole)
            .map_err(|error| file_error("rename", &part_file.hidden, &error))?;
        failpoint!("file_sink::after_rename");

        if self.sync {
            sync_folder(folder_of(&part_file.whole))?;
        }
        Ok(())
    }

    fn end(&mut self) -> Result {
        if matches!(self.target, Target::Single(_)) {
            // Without any records, there must be an empty file.
            self.part_file()?;
        }
        self.roll()
    }
}

/// Deletes the part that was not finished.
impl Drop for PartFiles {
    fn drop(&mut self) {
        if let Some(part_file) = self.open.take() {
            let _ = fs::remove_file(part_file.hidden);
        }
    }
}

/// Returns the hidden path of a file that is being written.
pub(crate) fn hidden(whole: &Path) -> PathBuf {
    let name = whole.file_name().unwrap_or_default().to_string_lossy();
    whole.with_file_name(format!(".{name}.inprogress"))
}

/// Returns `true` for the names of parts, finished or not. They contain two numbers; in a job with checkpoints, three
/// numbers and a random one.
pub(crate) fn is_part_name(name: &str) -> bool {
    let in_progress = name.strip_prefix('.').and_then(|n| n.strip_suffix(".inprogress"));
    let part_file = in_progress.unwrap_or(name);
    let Some(numbers) = part_file.strip_prefix("part-") else {
        return false;
    };

    let is_number = |n: &&str| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit());
    match numbers.split('-').collect::<Vec<_>>()[..] {
        [subtask, n] => [subtask, n].iter().all(is_number),
        // Older versions had no random number.
        [subtask, checkpoint, n] => [subtask, checkpoint, n].iter().all(is_number),
        [subtask, checkpoint, n, random] => {
            let random = random.len() == 8 && random.bytes().all(|b| b.is_ascii_hexdigit());
            random && [subtask, checkpoint, n].iter().all(is_number)
        }
        _ => false,
    }
}

/// Returns `true` if a job with checkpoints wrote the part of this name. No checkpoint covers any other part.
pub(crate) fn is_checkpointed(name: &str) -> bool {
    name.split('-').count() > 3
}

/// Returns `true` if the part of this name was not finished.
pub(crate) fn is_hidden(name: &str) -> bool {
    name.starts_with('.')
}

#[cold]
pub(crate) fn file_error(what: &str, path: &Path, error: &std::io::Error) -> Error {
    let hint = match error.kind() {
        std::io::ErrorKind::StorageFull => "; make room on this disk",
        std::io::ErrorKind::NotFound => "; create the folder that it is in",
        std::io::ErrorKind::PermissionDenied => "; let this user write there",
        _ => "",
    };
    let message = format_args!("can't {what} {}: {error}{hint}", path.display());
    Error::file(error, message)
}
