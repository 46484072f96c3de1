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

        let harms = [Harm::Delete, Harm::CutShort, Harm::ChangeByte, Harm::DeleteFolder];
        let harm = dice.choice(harms).expect("there are some");
        let mut path = dice.choice(files).expect("there are some");
        if harm == Harm::DeleteFolder {
            let folder = path.rsplit_once('/').filter(|_| dice.bool());
            path = folder.map_or("", |(folder, _)| folder).to_owned();
        }
        Damage { harm, path, newest }
    }

    /// Returns `true` if the folder then looks as if the checkpoint before had been the last.
    pub fn hides_newest(&self) -> bool {
        self.path == self.newest
            || self.harm == Harm::Delete && self.path == join(&self.newest, METADATA)
    }

    /// Returns `true` if an error names the damaged file, or the checkpoint that has gone with it.
    pub fn is_named_in(&self, error: &str, storage: &dyn CheckpointStorage) -> bool {
        let named = if self.hides_newest() { &self.newest } else { &self.path };
        error.contains(&storage.location(named))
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
        let mut bytes = storage.read(&self.path, u64::MAX).unwrap_or_default();
        if bytes.is_empty() {
            return;
        }

        let at = dice.usize(..bytes.len());
        match self.harm {
            Harm::CutShort => bytes.truncate(at),
            _ => bytes[at] ^= 1 << dice.u8(..8),
        }

        let location = storage.location(&self.path);
        if !Path::new(&location).is_absolute() {
            storage.write(&self.path, &[&bytes]).expect("the bucket is ours");
        } else if let Ok(file) = File::options().write(true).open(location) {
            file.write_all_at(&bytes, 0).expect("it is ours");
            file.set_len(bytes.len() as u64).expect("it is ours");
        }
    }
}

/// Deletes a file or folder below the job's `--state-dir`, or all of that. Returns its path.
pub fn delete_local_state(job: &Job, dice: &mut Rng) -> String {
    let state = job.path("state");
    let file = dice.choice(files_below(&state)).unwrap_or_else(|| state.clone());
    let candidates: Vec<_> = file.ancestors().filter(|path| path.starts_with(&state)).collect();
    let path = dice.choice(candidates).expect("there is one");

    // The job may add and delete files meanwhile.
    let _ = fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
    path.display().to_string()
}
