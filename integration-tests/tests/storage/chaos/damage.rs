//! Deletes, shortens and changes the files of a job.

use crate::job::{Job, files_below};
use fastrand::Rng;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use tidegate::engine::checkpoint::storage::{METADATA, checkpoint_folder, join, read_metadata};
use tidegate::engine::checkpoint::verification::expected_files;
use tidegate::engine::checkpoint::{CheckpointId, CheckpointStorage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    Delete,
    CutShort,
    ChangeByte,
    DeleteFolder,
}

impl Harm {
    fn choose(dice: &mut Rng) -> Self {
        let harms = [Harm::Delete, Harm::CutShort, Harm::ChangeByte, Harm::DeleteFolder];
        dice.choice(harms).expect("there are some")
    }

    /// Cuts the content of a file short, or changes one of its bytes.
    fn spoil(self, mut bytes: Vec<u8>, dice: &mut Rng) -> Vec<u8> {
        match dice.choice(0..bytes.len()) {
            Some(at) if self == Harm::CutShort => bytes.truncate(at),
            Some(at) => bytes[at] ^= 1 << dice.u8(..8),
            None => {}
        }
        bytes
    }
}

/// A harm to a file or folder of a job's checkpoints.
#[derive(Debug)]
pub struct Damage {
    pub harm: Harm,
    /// The path in the job's storage.
    pub path: String,
    /// The folder of the checkpoint that was the newest.
    newest: String,
}

impl Damage {
    /// Chooses a damage, mostly to the newest checkpoint.
    pub fn choose(job: &Job, dice: &mut Rng) -> Self {
        let storage = job.storage();
        let id = job.complete_checkpoints().pop().expect("the job has a checkpoint");
        let newest = checkpoint_folder(CheckpointId(id));

        let mut files: Vec<String> = if dice.u8(..4) == 0 {
            storage.list("").expect("it lists").into_iter().map(|file| file.path).collect()
        } else {
            let metadata = read_metadata(&*storage, &newest).expect("it is intact");
            expected_files(&metadata, &newest).into_iter().map(|file| file.path).collect()
        };
        files.push(join(&newest, METADATA));
        files.sort();

        let harm = Harm::choose(dice);
        let mut path = dice.choice(files).expect("there are some");
        if harm == Harm::DeleteFolder {
            let folder = path.rsplit_once('/').filter(|_| dice.bool());
            path = folder.map_or("", |(folder, _)| folder).to_owned();
        }
        Damage { harm, path, newest }
    }

    /// Returns `true` if the folder then looks as if the checkpoint before had been the last.
    fn hides_newest(&self) -> bool {
        self.path == self.newest
            || self.harm == Harm::Delete && self.path == join(&self.newest, METADATA)
    }

    /// Returns `true` if an error names the damaged file, or the checkpoint that has gone with it.
    pub fn is_named_in(&self, error: &str, storage: &dyn CheckpointStorage) -> bool {
        let named = if self.hides_newest() { &self.newest } else { &self.path };
        // A new process knows of that checkpoint only by its output.
        let names_output = ["a later one has committed", "an earlier run has committed"]
            .iter()
            .any(|words| error.contains(words));
        error.contains(&storage.location(named)) || self.hides_newest() && names_output
    }

    /// Does the damage. A running job may just have deleted the file itself.
    pub fn apply(&self, job: &Job, dice: &mut Rng) {
        let storage = job.storage();
        match self.harm {
            Harm::Delete => drop(storage.delete(&self.path)),
            Harm::DeleteFolder => {
                let files = storage.list(&self.path).expect("it lists");
                files.iter().for_each(|file| drop(storage.delete(&file.path)));
                let _ = fs::remove_dir_all(storage.location(&self.path));
            }
            Harm::CutShort | Harm::ChangeByte => self.rewrite(&*storage, dice),
        }
    }

    fn rewrite(&self, storage: &dyn CheckpointStorage, dice: &mut Rng) {
        let Ok(bytes) = storage.read(&self.path, u64::MAX) else { return };
        let bytes = self.harm.spoil(bytes, dice);

        let location = storage.location(&self.path);
        if Path::new(&location).is_absolute() {
            overwrite(location.as_ref(), &bytes);
        } else {
            storage.write(&self.path, &[&bytes]).expect("the bucket is ours");
        }
    }
}

/// Harms a file or folder below the job's `--state-dir`, or deletes all of that. Returns what it has done.
pub fn damage_local_state(job: &Job, dice: &mut Rng) -> String {
    let state = job.path("state");
    let mut files = files_below(&state);
    // RocksDB never reads most of its other files.
    if dice.u8(..4) > 0 {
        let names = [".sst", "MANIFEST-", "state-log-"];
        files.retain(|file| names.iter().any(|name| file.to_string_lossy().contains(name)));
    }
    let mut path = dice.choice(files).unwrap_or_else(|| state.clone());

    // The job may add and delete files meanwhile.
    let harm = Harm::choose(dice);
    match harm {
        Harm::Delete => drop(fs::remove_file(&path)),
        Harm::DeleteFolder => {
            let folders = path.ancestors().skip(1).filter(|folder| folder.starts_with(&state));
            path = dice.choice(folders.collect::<Vec<_>>()).unwrap_or(&state).to_owned();
            drop(fs::remove_dir_all(&path));
        }
        Harm::CutShort | Harm::ChangeByte => {
            let bytes = harm.spoil(fs::read(&path).unwrap_or_default(), dice);
            overwrite(&path, &bytes);
        }
    }
    format!("{harm:?} of {}", path.display())
}

/// Changes a file in its place, so that all of its names and readers see that.
fn overwrite(path: &Path, bytes: &[u8]) {
    if let Ok(file) = File::options().write(true).open(path) {
        file.write_all_at(bytes, 0).expect("it is ours");
        file.set_len(bytes.len() as u64).expect("it is ours");
    }
}
