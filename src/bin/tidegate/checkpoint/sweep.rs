//! The command `tidegate checkpoint sweep`: deletes orphans, the files that belong to no checkpoint.

use crate::checkpoint::{Report, pretty};
use crate::table::{Table, bytes};
use clap::Args;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidegate::actors::checkpoint_storage::{Storage, folders, open};
use tidegate::engine::checkpoint::CheckpointError;
use tidegate::engine::checkpoint::retention::{Retention, StorageRegistry, delete_orphans};
use tidegate::engine::checkpoint::storage::checkpoints;
use tidegate::engine::clock::Clock;

/// The options of the command.
#[derive(Args)]
pub struct Sweep {
    /// Folder with the checkpoints of one job or of several; or s3://BUCKET/FOLDER
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Show what would be deleted, and delete nothing
    #[arg(long)]
    dry_run: bool,
    /// Keep files that are younger, because no metadata names the files of a running checkpoint yet
    #[arg(long, value_name = "HOURS", default_value_t = 24)]
    older_than: u64,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Deletes the orphans, or only lists them.
pub(crate) fn run(order: &Sweep) -> Result<Report, CheckpointError> {
    let retention = Retention {
        orphan_age: Duration::from_secs(order.older_than.saturating_mul(3600)),
        ..Retention::default()
    };
    let now = Clock::System.now();

    let mut files = Vec::new();
    for storage in jobs(&order.folder)? {
        let registry = StorageRegistry::new(storage.clone());
        let swept = delete_orphans(&*storage, &registry, &retention, now, order.dry_run)?;
        files.extend(swept.files.into_iter().map(|file| (storage.location(&file.path), file)));
    }

    let sum = files.iter().map(|(_, file)| file.length).sum();
    let text = if order.json {
        let files: Vec<_> = files
            .iter()
            .map(|(location, file)| {
                json!({ "file": location, "bytes": file.length, "modified": file.modified })
            })
            .collect();
        pretty(&json!({ "deleted": !order.dry_run, "bytes": sum, "files": files }))
    } else {
        let mut table = Table::new(&["modified", ">size", "file"]);
        for (location, file) in &files {
            table.row([file.modified.to_string(), bytes(file.length), location.clone()]);
        }

        let count = files.len();
        let action = if order.dry_run { "would delete" } else { "deleted" };
        let table = if count > 0 { table.render() } else { String::new() };
        let noun = if count == 1 { "file" } else { "files" };
        let older = order.older_than;
        format!(
            "{table}{action}: {count} {noun}, {}, older than {older} h and part of no checkpoint\n",
            bytes(sum)
        )
    };

    Ok(Report { text, good: true })
}

/// Returns the storages of the jobs below a folder, or the folder itself if it contains checkpoints.
fn jobs(folder: &Path) -> Result<Vec<Storage>, CheckpointError> {
    let storage = open(folder)?;
    if !checkpoints(&*storage)?.is_empty() {
        return Ok(vec![storage]);
    }

    let mut found = Vec::new();
    for job in folders(folder)? {
        if !checkpoints(&*job)?.is_empty() {
            found.push(job);
        }
    }
    if found.is_empty() {
        return Err(CheckpointError::NoCheckpoint { location: folder.display().to_string() });
    }
    Ok(found)
}
