//! The command `tidegate checkpoint`: lists, shows and verifies stored checkpoints.

mod inspect;
mod sweep;
mod unknown_types;
mod verify;

use crate::table::{Table, bytes};
use clap::{Args, Subcommand};
use inspect::kind_name;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use sweep::Sweep;
use tidegate::actors::checkpoint_storage::{Storage, folders, is_checkpoint, of_checkpoint, open};
use tidegate::engine::checkpoint::storage::{
    Listed, METADATA, checkpoints, join, parse_folder, read_metadata,
};
use tidegate::engine::checkpoint::{
    BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata, Stopped, stopped,
};
use tidegate::engine::time::Timestamp;
use verify::verify;

/// The subcommands of `tidegate checkpoint`.
#[derive(Subcommand)]
pub enum CheckpointCommand {
    /// List the checkpoints and savepoints
    List(LocationArgs),
    /// Show the contents of a checkpoint, or of the newest complete one in a job's folder
    Inspect(LocationArgs),
    /// Check the length and checksums of every file, and list fields of unknown type: a program that has
    /// changed the type of one would misread it
    Verify(LocationArgs),
    /// Delete orphans: files of crashed processes that belong to no checkpoint. Jobs also do this when they
    /// start. Savepoints are never deleted
    Sweep(Sweep),
}

/// The folder that a command reads, and the format of its output.
#[derive(Args)]
pub struct LocationArgs {
    /// Folder of a checkpoint or savepoint, of a job, or of several jobs; or s3://BUCKET/FOLDER
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The output of a command.
pub struct Report {
    /// The text.
    pub text: String,
    /// `true` if no problem was found.
    pub good: bool,
}

/// A checkpoint's folder and the storage that contains it.
pub struct Found {
    /// The job's folder, as a storage.
    pub storage: Storage,
    /// The checkpoint's folder there.
    pub listed: Listed,
}

impl Found {
    /// Returns the path or address of the checkpoint's folder.
    pub(crate) fn location(&self) -> String {
        self.storage.location(&self.listed.folder)
    }

    /// Reads the checkpoint's metadata.
    pub(crate) fn metadata(&self) -> Result<CheckpointMetadata, CheckpointError> {
        read_metadata(&*self.storage, &self.listed.folder)
    }
}

/// Runs a command.
pub(crate) fn run(command: &CheckpointCommand) -> Result<Report, CheckpointError> {
    match command {
        CheckpointCommand::List(args) => list(&find(&args.folder)?, args.json),
        CheckpointCommand::Inspect(args) => inspect(args),
        CheckpointCommand::Verify(args) => verify(&find(&args.folder)?, args.json),
        CheckpointCommand::Sweep(order) => sweep::run(order),
    }
}

/// Returns the checkpoints in and below a folder, by job and number.
fn find(folder: &Path) -> Result<Vec<Found>, CheckpointError> {
    let (parent, name) = of_checkpoint(folder)?;
    if is_checkpoint(&*parent, &name)? {
        return Ok(vec![complete(parent, name)?]);
    }

    // With such a name, the parent is the folder of a job. Another parent may contain anything.
    if (name.starts_with("chk-") || name.starts_with("savepoint-"))
        && let Some(found) =
            of_storage(&parent)?.into_iter().find(|found| found.listed.folder == name)
    {
        return Ok(vec![found]);
    }

    let mut all = of_storage(&open(folder)?)?;
    if all.is_empty() {
        for job in folders(folder)? {
            all.extend(of_storage(&job)?);
        }
    }
    if all.is_empty() {
        return Err(CheckpointError::NoCheckpoint { location: folder.display().to_string() });
    }
    Ok(all)
}

/// Returns the checkpoint in a folder, or the newest complete one below it.
pub(crate) fn newest(folder: &Path) -> Result<Found, CheckpointError> {
    let complete = find(folder)?.into_iter().rfind(|found| found.listed.complete);
    complete.ok_or_else(|| CheckpointError::NoCheckpoint { location: folder.display().to_string() })
}

fn of_storage(storage: &Storage) -> Result<Vec<Found>, CheckpointError> {
    let mut found: Vec<Found> = checkpoints(&**storage)?
        .into_iter()
        .map(|listed| Found { storage: storage.clone(), listed })
        .collect();

    // The savepoint that stopped a job may be in another folder. `verify` reports it if it was deleted.
    for id in stopped::recorded(&**storage)? {
        let stopped = Stopped::read(&**storage, id)?;
        let (other, folder) = match (stopped.folder, stopped.location) {
            (Some(folder), _) => (storage.clone(), folder),
            (None, location) => storage.open_location(&location.unwrap_or_default())?,
        };

        let home = other.permanent_location("");
        let is_listed = found.iter().any(|known| {
            known.storage.permanent_location("") == home && known.listed.folder == folder
        });
        if !is_listed {
            found.push(stored(other, folder, id, BarrierKind::Stop)?);
        }
    }

    found.sort_by_key(|found| found.listed.id);
    Ok(found)
}

/// Describes a complete checkpoint by its files.
fn stored(
    storage: Storage,
    folder: String,
    id: CheckpointId,
    kind: BarrierKind,
) -> Result<Found, CheckpointError> {
    let stored = storage.list(&folder)?;
    let files = stored.iter().filter(|file| file.path != join(&folder, METADATA));
    let listed = Listed {
        id,
        kind,
        complete: true,
        files: files.clone().count(),
        bytes: files.map(|file| file.length).sum(),
        modified: stored.iter().map(|file| file.modified).max().unwrap_or(Timestamp(0)),
        folder,
    };
    Ok(Found { storage, listed })
}

/// Returns the checkpoint or savepoint in a folder with metadata. The folder may have any name.
fn complete(storage: Storage, folder: String) -> Result<Found, CheckpointError> {
    // If the metadata is damaged, the folder's name has the number.
    let (id, kind) = match (read_metadata(&*storage, &folder), parse_folder(&folder)) {
        (Ok(metadata), _) => (metadata.id, metadata.kind),
        (Err(_), Some(named)) => named,
        (Err(error), None) => return Err(error),
    };
    stored(storage, folder, id, kind)
}

/// Returns a JSON value as indented text that ends with a line break.
pub(crate) fn pretty(value: &Value) -> String {
    format!("{value:#}\n")
}

fn list(all: &[Found], as_json: bool) -> Result<Report, CheckpointError> {
    let mut table = Table::new(&[">id", "kind", "time", ">size", ">files", "complete", "folder"]);
    let mut values = Vec::new();
    for found in all {
        let listed = &found.listed;
        // Damaged metadata must not keep the other checkpoints from being listed. `verify` reports the damage.
        let metadata = found.metadata().ok();
        let kind = metadata.as_ref().map_or(listed.kind, |m| m.kind);
        let time = metadata.as_ref().map_or(listed.modified, |m| m.created);
        let complete = match (listed.complete, &metadata) {
            (false, _) => "no",
            (true, None) => "unreadable",
            (true, Some(_)) => "yes",
        };

        // Unlike a savepoint, a checkpoint has files outside of its folder, and inside its metadata.
        let (files, size) = match metadata.as_ref().filter(|m| m.kind == BarrierKind::Checkpoint) {
            Some(m) if m.base.is_some() || !m.shared.is_empty() || m.has_embedded() => {
                (m.file_count(), m.bytes())
            }
            _ => (listed.files, listed.bytes),
        };

        table.row([
            listed.id.to_string(),
            kind_name(kind).to_owned(),
            time.to_string(),
            bytes(size),
            files.to_string(),
            complete.to_owned(),
            found.location(),
        ]);
        values.push(json!({
            "id": listed.id, "kind": kind_name(kind), "time": time, "bytes": size,
            "files": files, "complete": complete == "yes", "folder": found.location(),
            "job": metadata.map(|m| m.job),
        }));
    }

    let text = if as_json { pretty(&Value::Array(values)) } else { table.render() };
    Ok(Report { text, good: true })
}

fn inspect(args: &LocationArgs) -> Result<Report, CheckpointError> {
    let found = newest(&args.folder)?;

    let metadata = found.metadata()?;
    let text = if args.json {
        pretty(&json!({ "folder": found.location(), "metadata": inspect::to_json(&metadata) }))
    } else {
        inspect::render(&found.location(), &metadata)
    };
    Ok(Report { text, good: true })
}
