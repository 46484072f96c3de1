//! Writes dead letters to part files, and keeps those of earlier runs.

use super::EARLIER;
use super::stored::LetterOut;
use crate::files::{FileSink, FileWriter};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::channel::Record;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::operators::DeadLetter;
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};

/// Longest time for which letters of a job without checkpoints stay invisible.
const ROLL_INTERVAL: Duration = Duration::from_secs(1);

/// Writes dead letters to part files.
pub(super) struct LetterSink {
    files: FileSink<LetterOut>,
    folder: PathBuf,
    is_in_all_regions: bool,
}

impl LetterSink {
    pub(super) fn new(folder: &Path, is_in_all_regions: bool) -> Self {
        // The marks and the letters of earlier runs are next to the part files.
        let files =
            FileSink::with_encoding(LetterOut, folder).overwrite(true).roll_every(ROLL_INTERVAL);
        LetterSink { files, folder: folder.to_owned(), is_in_all_regions }
    }

    /// Moves the letters of earlier runs away, which the sink of files would delete.
    fn keep_earlier(&self) -> io::Result<()> {
        let mut kept = None;
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            let name = entry.file_name();
            if !name.to_string_lossy().starts_with("part-") {
                continue;
            }

            let folder = match &kept {
                Some(folder) => folder,
                None => kept.insert(next_folder(&self.folder.join(EARLIER))?),
            };
            fs::rename(entry.path(), folder.join(name))?;
        }
        Ok(())
    }
}

/// Creates the first folder `N` that isn't there.
fn next_folder(within: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(within)?;
    let mut number = 1;
    loop {
        let folder = within.join(number.to_string());
        match fs::create_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            other => return other.map(|()| folder),
        }
    }
}

impl<T: Record> Sink<DeadLetter<T>> for LetterSink {
    type Writer = FileWriter<LetterOut>;

    fn check(&self) -> Result {
        Sink::<DeadLetter<T>>::check(&self.files)
    }

    fn keeps_dead_letters(&self) -> bool {
        true
    }

    fn is_region_bound(&self) -> bool {
        !self.is_in_all_regions
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        // A start without a checkpoint loses no letter here: it moves them aside.
        Sink::<DeadLetter<T>>::lock(&self.files, &context.missing_checkpoint(false))
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        if committables.is_none() && self.folder.exists() {
            self.keep_earlier().map_err(|error| {
                let folder = self.folder.display();
                let why = format_args!(
                    "can't keep the dead letters of earlier runs in {folder}: {error}"
                );
                Error::file(&error, why)
            })?;
        }

        Sink::<DeadLetter<T>>::recover_in(&self.files, context, committables)
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<FileWriter<LetterOut>> {
        Sink::<DeadLetter<T>>::open(&self.files, context)
    }

    fn state_parameters(&self) -> StateParameters {
        Sink::<DeadLetter<T>>::state_parameters(&self.files)
    }
}
