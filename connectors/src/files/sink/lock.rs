//! An advisory lock on a hidden file, so that a folder or file has one writer. The system releases it when the process
//! dies.
//!
//! The file names its owners, one JSON line each. Runs of one job with checkpoints share the lock: the newest run takes
//! over, and the older one fails at its next checkpoint.

use super::part_files::{file_error, is_at};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::LockContext;

/// A sink that holds or requests a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Owner {
    run: u64,
    checkpoints: Option<String>,
    job_id: Option<String>,
    job: String,
    sink: String,
    uid: String,
    process: u32,
}

impl Owner {
    fn new(context: &LockContext<'_>) -> Self {
        Owner {
            run: context.run().id,
            checkpoints: context.run().checkpoints.clone(),
            job_id: context.run().job_id.clone(),
            job: context.job().to_owned(),
            sink: context.name().to_owned(),
            uid: context.uid(),
            process: std::process::id(),
        }
    }

    /// Returns `true` if `self` belongs to another run of the same job.
    fn can_take_over(&self, from: &Owner) -> bool {
        let same_job = match (&self.job_id, &from.job_id) {
            (Some(id), Some(other)) => id == other,
            // Earlier versions know only the location.
            _ => self.checkpoints.is_some() && self.checkpoints == from.checkpoints,
        };
        same_job && self.run != from.run
    }
}

/// A lock that is held until it is dropped.
#[derive(Debug)]
pub(super) struct FileLock {
    file: File,
    path: PathBuf,
    /// `true` if an older run of the job held it and may still write.
    pub(super) taken_over: bool,
}

/// The outcome of one try.
enum Try {
    Held {
        taken_over: bool,
    },
    HeldBy(Owner),
    /// Another process changed the lock at the same time.
    Again,
}

impl FileLock {
    /// Locks `output` by the file at `path`; `None` where the file system has no locks.
    pub(super) fn acquire(
        path: PathBuf,
        output: &Path,
        context: &LockContext<'_>,
    ) -> Result<Option<Self>> {
        let requester = Owner::new(context);
        loop {
            let mut file = File::options()
                .read(true)
                .append(true)
                .create(true)
                .open(&path)
                .map_err(|error| file_error("create", &path, &error))?;

            match try_share(&mut file, &path, &requester) {
                Ok(Try::Held { taken_over }) => {
                    return Ok(Some(FileLock { file, path, taken_over }));
                }
                Ok(Try::HeldBy(owner)) => return Err(refused(output, &owner, &requester)),
                Ok(Try::Again) => {}
                Err(error) => {
                    tracing::warn!(
                        "could not lock {}: {error}; make sure that no other job writes there",
                        output.display()
                    );
                    return Ok(None);
                }
            }
        }
    }
}

/// Deletes the lock file, unless another run shares the lock.
impl Drop for FileLock {
    fn drop(&mut self) {
        // Only the last holder gets the exclusive lock.
        let alone = self.file.unlock().is_ok() && self.file.try_lock().is_ok();
        if alone && is_at(&self.file, &self.path) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Shares the lock with the other runs of the job. The lock is only exclusive while a run writes the first line or
/// deletes the file.
fn try_share(file: &mut File, path: &Path, requester: &Owner) -> io::Result<Try> {
    if locked(file.try_lock())? {
        // The lock was free: the file is new, or a killed run left it behind.
        file.set_len(0)?;
        write_owner(file, requester)?;
        // Another run may take the lock now, so the owners are read again below.
        file.unlock()?;
    }

    // A lock on a deleted file protects nothing, because the next run creates a new file.
    if !locked(file.try_lock_shared())? || !is_at(file, path) {
        return Ok(Try::Again);
    }

    let mut text = String::new();
    file.rewind()?;
    file.read_to_string(&mut text)?;
    // A damaged line counts as an unknown owner, from which no run may take over.
    let owners: Vec<Owner> =
        text.lines().map(|line| serde_json::from_str(line).unwrap_or_default()).collect();

    if owners.contains(requester) {
        return Ok(Try::Held { taken_over: false });
    }
    if let Some(other) = owners.iter().rfind(|owner| !requester.can_take_over(owner)) {
        return Ok(Try::HeldBy(other.clone()));
    }
    if owners.is_empty() {
        return Ok(Try::Again);
    }

    // All owners are other runs of this job.
    write_owner(file, requester)?;
    Ok(Try::Held { taken_over: true })
}

fn write_owner(file: &mut File, owner: &Owner) -> io::Result<()> {
    let mut line = serde_json::to_vec(owner)?;
    line.push(b'\n');
    file.write_all(&line)
}

fn locked(tried: Result<(), TryLockError>) -> io::Result<bool> {
    match tried {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cold]
fn refused(output: &Path, owner: &Owner, requester: &Owner) -> Error {
    let output = output.display();
    let Owner { sink, job, process, .. } = owner;
    if owner.run == requester.run {
        return Error::user(format_args!(
            "could not write to {output}: the sink '{sink}' of this job writes there too; give each sink a path of \
             its own"
        ));
    }
    Error::external(format_args!(
        "could not write to {output}: the sink '{sink}' of the job '{job}' (process {process}) writes there; wait until \
         that job has ended, or name another path"
    ))
}
