//! Two-phase commit for files. Before a checkpoint is complete, its output is on the disk under a hidden name. The
//! commit renames it; repeating a commit is harmless.

use super::sink::part_files::{PartFile, file_error, folder_of, hidden, remove, sync_folder};
use crate::kit::failpoints::failpoint;
use crate::kit::writer_thread::BlockingWriter;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use tidegate_engine::checkpoint::codec;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::hash::random;

/// The output of a subtask that a checkpoint covers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Committable {
    /// Complete parts: the hidden name and the final name of each.
    PartFiles(Vec<(String, String)>),
    /// The form of [`Committable::File`] in older checkpoints.
    Single { length: u64, ended: bool },
    /// A single file: its length at the checkpoint, `true` at the end of the input, and its last bytes to recognize it.
    File { length: u64, ended: bool, tail: Vec<u8> },
}

/// The longest tail of a [`Committable::File`].
const MAX_TAIL: u64 = 64;

impl Committable {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(match codec::decode(bytes)? {
            Committable::Single { length, ended } => {
                Committable::File { length, ended, tail: Vec::new() }
            }
            committable => committable,
        })
    }
}

/// Gives parts their final names.
pub(crate) fn commit_part_files(
    folder: &Path,
    part_files: &[(String, String)],
    sync: bool,
) -> Result {
    failpoint!("file_sink::before_commit");
    for (hidden, whole) in part_files {
        show(&folder.join(hidden), &folder.join(whole))?;
    }
    failpoint!("file_sink::after_commit");
    if sync { sync_folder(folder) } else { Ok(()) }
}

/// Gives a file its final name, unless it has that already.
fn show(hidden: &Path, whole: &Path) -> Result {
    failpoint!("file_sink::before_rename");
    match fs::rename(hidden, whole) {
        Ok(()) => {
            failpoint!("file_sink::after_rename");
            Ok(())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound && whole.exists() => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(lost(hidden, whole)),
        Err(error) => Err(file_error("rename", hidden, &error)),
    }
}

/// Returns the last bytes before position `length` of a file.
fn read_tail(path: &Path, length: u64) -> io::Result<Vec<u8>> {
    let begin = length.saturating_sub(MAX_TAIL);
    let mut tail = vec![0; (length - begin) as usize];
    File::open(path)?.read_exact_at(&mut tail, begin)?;
    Ok(tail)
}

/// Fails if a file is shorter than the `length` bytes that a checkpoint covers, or if these don't end with `tail`.
fn check_content(path: &Path, length: u64, tail: &[u8]) -> Result {
    let problem = match read_tail(path, length) {
        // An older checkpoint has no tail.
        Ok(found) if tail.is_empty() || found == tail => return Ok(()),
        Ok(_) => "was written by another job since".to_owned(),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            format!("is shorter than the {length} bytes that the checkpoint covers")
        }
        Err(error) => return Err(file_error("read", path, &error)),
    };
    Err(Error::external(format_args!(
        "{} {problem}; put back the file that it was, or start without the checkpoint",
        path.display()
    )))
}

#[cold]
fn lost(hidden: &Path, whole: &Path) -> Error {
    Error::external(format_args!(
        "output that a checkpoint covers is gone: there is neither {} nor {}; put it back, start \
         without the checkpoint, or give the sink another uid if it has another folder now",
        hidden.display(),
        whole.display()
    ))
}

/// Writes the parts of one subtask.
pub(crate) struct StagedParts {
    folder: PathBuf,
    /// The beginning of the names of this attempt's parts.
    prefix: String,
    /// A random number at the end of the names, so that no other writer can use the same names.
    writer: u32,
    next: u64,
    sync: bool,
    open: Option<PartFile>,
    /// Complete parts that are in no committable yet.
    whole: Vec<(String, String)>,
}

impl StagedParts {
    pub(crate) fn new(folder: PathBuf, prefix: String, sync: bool) -> Self {
        StagedParts {
            folder,
            prefix,
            writer: random() as u32,
            next: 0,
            sync,
            open: None,
            whole: Vec::new(),
        }
    }
}

impl BlockingWriter for StagedParts {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        let part_file = match self.open.take() {
            Some(part_file) => part_file,
            None => {
                let name = format!("{}-{}-{:08x}", self.prefix, self.next, self.writer);
                self.next += 1;
                PartFile::create(self.folder.join(name))?
            }
        };
        self.open.insert(part_file).write(bytes)
    }

    fn roll(&mut self) -> Result {
        let Some(part_file) = &self.open else {
            return Ok(());
        };

        if self.sync {
            part_file.sync()?;
        }
        let names = part_file.names();
        self.open = None;
        self.whole.push(names);
        Ok(())
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        failpoint!("file_sink::before_prepare");
        self.roll()?;
        if self.whole.is_empty() {
            return Ok(Vec::new());
        }

        // After a power failure, the commit must still find the hidden names.
        if self.sync {
            sync_folder(&self.folder)?;
        }
        failpoint!("file_sink::after_prepare");
        codec::encode(&Committable::PartFiles(std::mem::take(&mut self.whole)))
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        match Committable::decode(&committable)? {
            Committable::PartFiles(part_files) => {
                commit_part_files(&self.folder, &part_files, self.sync)
            }
            _ => Err(wrong_output_kind()),
        }
    }

    fn end(&mut self) -> Result {
        self.roll()
    }
}

/// Deletes parts that no checkpoint can cover any more.
impl Drop for StagedParts {
    fn drop(&mut self) {
        let open = self.open.take().map(|part_file| part_file.names());
        for (hidden, _) in self.whole.drain(..).chain(open) {
            let _ = fs::remove_file(self.folder.join(hidden));
        }
    }
}

#[cold]
pub(crate) fn wrong_output_kind() -> Error {
    Error::user(
        "the checkpoint was taken when the sink wrote something else, a folder of parts or a single \
         file; set .single_file() as it was, or start without the checkpoint",
    )
}

/// The state of a single file at the start of an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SingleFileState {
    /// No file.
    #[default]
    New,
    /// A hidden file of this length.
    GoesOn(u64),
    /// The complete file of this length, under its final name.
    Finished(u64),
}

impl SingleFileState {
    /// Truncates the hidden file to the length in the newest committable. `taken_over` is `true` if an older run may
    /// still append to the file.
    pub(crate) fn recover(
        path: &Path,
        newest: Option<&[u8]>,
        taken_over: bool,
    ) -> Result<SingleFileState> {
        let hidden = hidden(path);
        let Some(newest) = newest else {
            if hidden.exists() {
                remove(&hidden)?;
            }
            return Ok(SingleFileState::New);
        };
        let Committable::File { length, ended, tail } = Committable::decode(newest)? else {
            return Err(wrong_output_kind());
        };

        if taken_over && hidden.exists() {
            replace_by_copy(&hidden)?;
        }
        let file = match File::options().write(true).open(&hidden) {
            Ok(file) => file,
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(file_error("write to", &hidden, &error));
            }
            // The process may have died after the last commit, before it could report that.
            Err(_) if ended && path.is_file() => {
                check_content(path, length, &tail)?;
                sync_folder(folder_of(path))?;
                return Ok(SingleFileState::Finished(length));
            }
            Err(_) => return Err(lost(&hidden, path)),
        };

        // The check comes before the truncation, because the file may belong to another job.
        check_content(&hidden, length, &tail)?;
        let failed = |error: io::Error| file_error("truncate", &hidden, &error);
        failpoint!("file_sink::before_truncate");
        file.set_len(length).map_err(failed)?;
        failpoint!("file_sink::after_truncate");
        file.sync_all().map_err(failed)?;
        Ok(SingleFileState::GoesOn(length))
    }
}

/// Replaces a file by a copy. A process that has the old file open can't change the copy.
fn replace_by_copy(path: &Path) -> Result {
    let copy = path.with_extension("copy");
    fs::copy(path, &copy)
        .and_then(|_| File::open(&copy)?.sync_all())
        .and_then(|()| fs::rename(&copy, path))
        .map_err(|error| file_error("copy", path, &error))?;

    // Later checkpoints need the bytes that are appended to the copy.
    sync_folder(folder_of(path))
}

/// Writes a single file.
pub(crate) struct StagedFile {
    path: PathBuf,
    sync: bool,
    begun: SingleFileState,
    open: Option<PartFile>,
    ended: bool,
    /// `true` if a checkpoint may need the hidden file.
    prepared: bool,
    /// `true` if no checkpoint follows that could commit the complete file.
    shows_at_end: bool,
}

impl StagedFile {
    pub(crate) fn new(path: PathBuf, begun: SingleFileState, sync: bool) -> Self {
        StagedFile {
            path,
            sync,
            begun,
            open: None,
            ended: false,
            prepared: begun != SingleFileState::New,
            shows_at_end: false,
        }
    }

    /// Commits the file at the end of the input, for a job that restored a checkpoint and takes none itself.
    pub(crate) fn shown_at_end(mut self) -> Self {
        self.shows_at_end = true;
        self
    }

    /// Notes that the complete file has its final name, and makes that name survive a power failure.
    fn finish(&mut self, length: u64) -> Result {
        self.open = None;
        self.begun = SingleFileState::Finished(length);
        if self.sync {
            sync_folder(folder_of(&self.path))?;
        }
        Ok(())
    }

    /// Returns the hidden file; `None` if the file is committed.
    fn part_file(&mut self) -> Result<Option<&mut PartFile>> {
        if self.open.is_none() {
            self.open = match self.begun {
                // `recover` has deleted any old hidden file, so one that exists now has another writer.
                SingleFileState::New => Some(PartFile::create_new(self.path.clone())?),
                SingleFileState::GoesOn(length) => {
                    Some(PartFile::go_on(self.path.clone(), length)?)
                }
                SingleFileState::Finished(_) => None,
            };
        }
        Ok(self.open.as_mut())
    }
}

impl BlockingWriter for StagedFile {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        match self.part_file()? {
            Some(part_file) => part_file.write(bytes),
            None => {
                Err(Error::internal("records came for a file that a checkpoint says is complete"))
            }
        }
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        let sync = self.sync;
        let is_first = !self.prepared;
        let finished = match self.begun {
            SingleFileState::Finished(length) => Some(length),
            SingleFileState::New | SingleFileState::GoesOn(_) => None,
        };
        let length = match self.part_file()? {
            Some(part_file) => {
                if sync {
                    part_file.sync()?;
                }
                part_file.length
            }
            None => finished.unwrap_or(0),
        };

        // The hidden name never changes, so one sync of the folder is enough.
        if sync && is_first {
            sync_folder(folder_of(&self.path))?;
        }
        self.prepared = true;

        let ended = self.ended || finished.is_some();
        let path = match self.begun {
            SingleFileState::Finished(_) => self.path.clone(),
            SingleFileState::New | SingleFileState::GoesOn(_) => hidden(&self.path),
        };
        let tail = read_tail(&path, length).map_err(|error| file_error("read", &path, &error))?;
        codec::encode(&Committable::File { length, ended, tail })
    }

    fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        let Committable::File { length, ended, tail } = Committable::decode(&committable)? else {
            return Err(wrong_output_kind());
        };
        if !(last && ended) {
            // Readers must only see a complete file. A job that restores this checkpoint continues it.
            return Ok(());
        }

        show(&hidden(&self.path), &self.path)?;
        // The file at this path may be older than this job.
        check_content(&self.path, length, &tail)?;
        self.finish(length)
    }

    fn end(&mut self) -> Result {
        self.ended = true;
        let shows_at_end = self.shows_at_end;
        let sync = self.sync;

        // Without any records, this creates the empty file.
        let Some(part_file) = self.part_file()? else {
            return Ok(());
        };
        if !shows_at_end {
            return Ok(());
        }

        if sync {
            part_file.sync()?;
        }
        let length = part_file.length;
        show(&hidden(&self.path), &self.path)?;
        self.finish(length)
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if !self.prepared
            && let Some(part_file) = &self.open
        {
            part_file.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_file_is_restored_from_a_checkpoint_of_an_older_version() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("out");
        fs::write(hidden(&path), "1\n2\n3").unwrap();
        let older = codec::encode(&Committable::Single { length: 4, ended: false });
        let begun = SingleFileState::recover(&path, Some(&older.unwrap()), false).unwrap();
        assert_eq!(begun, SingleFileState::GoesOn(4));
        assert_eq!(fs::read_to_string(hidden(&path)).unwrap(), "1\n2\n");
    }
}
