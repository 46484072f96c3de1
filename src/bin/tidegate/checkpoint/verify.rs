//! The command `tidegate checkpoint verify`. The job may keep running meanwhile.

use super::unknown_types::{self, UnknownTypes};
use super::{Found, Report, pretty};
use crate::table::bytes;
use serde_json::{Value, json};
use tidegate::engine::checkpoint::incremental::verify_shared;
use tidegate::engine::checkpoint::load::read_snapshot;
use tidegate::engine::checkpoint::storage::{METADATA, join};
use tidegate::engine::checkpoint::verification::{NamedFile, named_files};
use tidegate::engine::checkpoint::{BarrierKind, CheckpointError};

/// The result of the check of one file.
struct Verified {
    location: String,
    length: u64,
    problem: Option<CheckpointError>,
}

#[derive(Default)]
struct Findings {
    files: Vec<Verified>,
    unknown: Vec<UnknownTypes>,
    incomplete: Vec<String>,
}

impl Findings {
    /// Checks the newest checkpoint first: it is the last to be deleted, and its logs contain those of the others.
    fn collect(all: &[Found]) -> Self {
        let mut findings = Findings::default();
        all.iter().rev().for_each(|found| findings.add_older(found));
        findings
    }

    fn add_older(&mut self, found: &Found) {
        if !found.listed.complete {
            return self.incomplete.insert(0, found.location());
        }

        let known = self.files.len();
        let unknown = verify_checkpoint(found, &mut self.files);
        let (missing, damaged): (Vec<_>, Vec<_>) = self.files[known..]
            .iter()
            .filter_map(|file| file.problem.as_ref())
            .partition(|problem| matches!(problem, CheckpointError::Missing { .. }));
        if damaged.is_empty() && !missing.is_empty() && was_deleted(found) {
            self.files.truncate(known);
            return self.incomplete.insert(0, found.location());
        }

        self.files.rotate_left(known);
        self.unknown.splice(..0, unknown);
    }
}

/// Returns `true` if the job has deleted a checkpoint since it was listed. That begins with the metadata.
fn was_deleted(found: &Found) -> bool {
    found.listed.kind == BarrierKind::Checkpoint
        && matches!(found.metadata(), Err(CheckpointError::Missing { .. }))
}

pub(super) fn verify(all: &[Found], as_json: bool) -> Result<Report, CheckpointError> {
    let Findings { files, unknown, incomplete } = Findings::collect(all);
    let without_parameters = without_parameters(all);
    let damaged: Vec<&Verified> = files.iter().filter(|file| file.problem.is_some()).collect();
    let complete = all.len() - incomplete.len();
    let has_lost_all = complete == 0 && all.iter().any(|found| found.listed.complete);
    let good = damaged.is_empty() && !has_lost_all;

    let text = if as_json {
        let files: Vec<Value> = files
            .iter()
            .map(|file| {
                let problem = file.problem.as_ref().map(ToString::to_string);
                json!({ "file": file.location, "bytes": file.length, "problem": problem })
            })
            .collect();
        let unknown: Vec<Value> = unknown.iter().map(UnknownTypes::to_json).collect();
        pretty(&json!({
            "good": good, "complete": complete, "incomplete": incomplete, "files": files,
            "unknown_types": unknown, "all_deleted": has_lost_all,
            "without_parameters": without_parameters,
        }))
    } else {
        let mut text = String::new();
        for file in &files {
            match &file.problem {
                None => text += &format!("ok       {} ({})\n", file.location, bytes(file.length)),
                Some(problem) => text += &format!("DAMAGED  {}: {problem}\n", file.location),
            }
        }
        for location in &incomplete {
            text += &format!(
                "ignored  {location}: it was never completed or is being deleted, so no job resumes from it\n"
            );
        }
        for location in &without_parameters {
            text += &format!("older    {location}: {LACKS_PARAMETERS}\n");
        }
        text += &unknown_types::render(&unknown);

        let names: Vec<&str> = damaged.iter().map(|file| file.location.as_str()).collect();
        let count = files.len();
        let sum = files.iter().map(|file| file.length).sum();
        text += &match names.as_slice() {
            [] if has_lost_all => ALL_DELETED.to_owned(),
            [] => format!("intact: {complete} checkpoints, {count} files, {}\n", bytes(sum)),
            names => format!("damaged: {} of {count} files: {}\n", names.len(), names.join(", ")),
        };
        text
    };

    Ok(Report { text, good })
}

const ALL_DELETED: &str = "unknown: the job has deleted each checkpoint before all of it was read; try again, or verify a \
    savepoint\n";

const LACKS_PARAMETERS: &str = "it lacks the parameters of its operators, such as sizes of windows, so a change of them \
    goes unnoticed; resume with the same ones, and the next checkpoint records them";

/// Returns the locations of the checkpoints that earlier versions took.
fn without_parameters(all: &[Found]) -> Vec<String> {
    all.iter()
        .filter(|found| found.metadata().is_ok_and(|metadata| metadata.parameters.is_none()))
        .map(Found::location)
        .collect()
}

/// Checks the files of a checkpoint. Returns its states with unknown types.
fn verify_checkpoint(found: &Found, into: &mut Vec<Verified>) -> Vec<UnknownTypes> {
    let storage = &found.storage;
    let folder = &found.listed.folder;
    let path = join(folder, METADATA);
    let stored = storage.list(folder).unwrap_or_default();
    let length = stored.iter().find(|file| file.path == path).map_or(0, |file| file.length);

    let (metadata, problem) = match found.metadata() {
        Ok(metadata) => (Some(metadata), None),
        Err(error) => (None, Some(error)),
    };
    into.push(Verified { location: storage.location(&path), length, problem });
    let Some(metadata) = metadata else {
        return Vec::new();
    };

    for named in named_files(&metadata, folder) {
        match named {
            NamedFile::Subtask(folder, subtask) => into.push(Verified {
                location: storage.location(&join(&folder, &subtask.file.path)),
                length: subtask.file.length,
                problem: read_snapshot(&**storage, &folder, subtask).err(),
            }),
            NamedFile::Shared(path, file) => {
                // Several checkpoints may refer to the same file, or to the beginning of the same log.
                let location = storage.location(&path);
                let covers =
                    |known: &Verified| known.location == location && known.length >= file.length;
                if !into.iter().any(covers) {
                    let problem = verify_shared(&**storage, &path, file).err();
                    into.push(Verified { location, length: file.length, problem });
                }
            }
        }
    }

    UnknownTypes::find(&found.location(), &metadata)
}

#[cfg(test)]
mod tests {
    use super::super::find;
    use super::*;
    use tidegate::checkpoint::LocalStorage;
    use tidegate::engine::checkpoint::{
        CheckpointId, CheckpointMetadata, CheckpointStorage, Checksum, FileRef, publish,
    };

    #[test]
    fn a_log_counts_once_and_a_checkpoint_that_its_job_deletes_is_no_damage() {
        const LOG: &str = "shared/1-a.changes";
        let folder = tempfile::tempdir().unwrap();
        let storage = LocalStorage::new(folder.path());
        storage.write(LOG, &[b"abc"]).unwrap();
        for id in 1..=3 {
            let checksum = Checksum::of(&b"abc"[..id as usize]);
            let mut metadata =
                CheckpointMetadata::new(CheckpointId(id), BarrierKind::Checkpoint, "job");
            metadata.shared.push(FileRef { path: LOG.to_owned(), length: id, checksum });
            publish(&storage, &metadata).unwrap();
        }

        let listed = find(folder.path()).unwrap();
        storage.delete("chk-1/_metadata").unwrap();
        let text = verify(&listed, false).unwrap().text;
        assert!(text.contains("intact: 2 checkpoints, 3 files"), "{text}");

        storage.delete(LOG).unwrap();
        let text = verify(&listed, false).unwrap().text;
        assert!(text.contains("damaged: 1 of 3 files"), "{text}");

        storage.delete("chk-2/_metadata").unwrap();
        storage.delete("chk-3/_metadata").unwrap();
        let report = verify(&listed, false).unwrap();
        assert!(!report.good && report.text.ends_with(ALL_DELETED), "{}", report.text);
    }
}
