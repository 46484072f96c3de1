//! Copies a checkpoint into the storage of this region, and deletes older copies.
//!
//! Files never change, except that those of logs grow, and the metadata comes last. So a copy fetches what is missing or
//! damaged, and an interrupted one resumes.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_actors::checkpoint_storage::Storage;
use tidegate_actors::cluster_client::{CheckpointEntry, FetchTask};
use tidegate_actors::failpoints;
use tidegate_actors::pause::pause;
use tidegate_engine::checkpoint::retention::{self, Retention, StorageRegistry};
use tidegate_engine::checkpoint::storage::{
    CLAIMS, LARGEST_METADATA, METADATA, Put, checkpoint_folder, checkpoints, has_content, join,
    read_metadata,
};
use tidegate_engine::checkpoint::verification::{
    ExpectedFile, FileVerifier, VerifiedBytes, expected_files, request_from,
};
use tidegate_engine::checkpoint::{BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata};
use tidegate_engine::clock::Clock;
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;

/// The whole copies of a job that stay.
const KEPT_COPIES: usize = 2;

/// The bytes that are received at a time.
const RECEIVED_BYTES: usize = 64 << 10;

/// The bytes of a stored file that are verified at a time.
const VERIFIED_BYTES: u64 = 4 << 20;

/// The time after which a file is verified again. A failing disk changes it without a trace.
const VERIFICATION_INTERVAL: Duration = Duration::from_secs(3600);

/// The time that one copy may spend on that. Its checkpoint is deleted if the copy asks for nothing for a minute.
const MAX_VERIFICATION_TIME: Duration = Duration::from_secs(10);

/// The longest time for which a copy that was slower than its rate may be faster.
const MAX_BURST_TIME: Duration = Duration::from_millis(100);

/// The reasons for which a copy fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The job's region doesn't send the checkpoint.
    #[error("could not fetch it: {0}")]
    Fetch(String),
    /// The storage of this region has failed, or a file is damaged.
    #[error(transparent)]
    Storage(#[from] CheckpointError),
    /// Another process has changed or deleted a file at this location.
    #[error("{0} has changed during the copy")]
    Changed(String),
    /// The log at this location is in a storage that regions share, so only the job may write it.
    #[error(
        "the log {0} is missing, short or damaged here; if the mount doesn't just lag, check it with `tidegate checkpoint verify`"
    )]
    SharedLog(String),
    /// The order was withdrawn.
    #[error("it was cancelled")]
    Cancelled,
}

/// The master of a job, which has the checkpoint.
pub(crate) trait Origin {
    /// Returns the metadata file.
    fn metadata(&self) -> Result<Box<dyn Read>, CopyError>;

    /// Returns these files in their order: of each its length as 8 bytes, the highest first, and then its content from
    /// the [requested offset](request_from) on.
    fn files(&self, paths: &[&str]) -> Result<Box<dyn Read>, CopyError>;
}

/// The state that a copy shares with the thread that reports it.
#[derive(Default)]
pub(crate) struct Progress {
    pub fetched_bytes: AtomicU64,
    pub missing_bytes: AtomicU64,
    /// The highest rate in bytes per second; 0 for none.
    pub rate: AtomicU64,
    pub is_cancelled: AtomicBool,
}

/// The files of a folder whose checksum was right. Otherwise each copy of an incremental checkpoint would read all of the
/// state again.
#[derive(Default)]
pub(crate) struct Verified(Mutex<BTreeMap<String, Check>>);

/// A comparison that has found a stored file intact.
#[derive(Clone)]
struct Check {
    bytes: VerifiedBytes,
    /// The time at which the first bytes were compared.
    at: Instant,
    /// The time of the file's last change; `None` if it was fetched since the last listing.
    changed: Option<Timestamp>,
}

impl Check {
    fn begin() -> Self {
        Check { bytes: VerifiedBytes::default(), at: Instant::now(), changed: None }
    }

    /// Returns `true` if the compared bytes are still those of a file that has last changed at this time.
    fn holds_for(&self, file: &ExpectedFile, changed: Timestamp) -> bool {
        // In a storage that both regions share, the job appends to its logs meanwhile.
        file.grows || self.changed.is_none_or(|then| then == changed)
    }
}

/// A file, and its beginning that is known to be intact in this region.
type Partial<'f> = (&'f ExpectedFile, Check);

/// One copy of a checkpoint.
pub(crate) struct CheckpointCopy<'a> {
    pub task: &'a FetchTask,
    /// The job's folder in this region.
    pub storage: &'a Storage,
    pub progress: &'a Progress,
    pub verified: &'a Verified,
}

impl CheckpointCopy<'_> {
    /// Makes the copy whole, and returns its entry for the cluster state.
    pub fn run(&self, origin: &dyn Origin) -> Result<CheckpointEntry, CopyError> {
        let id = CheckpointId(self.task.checkpoint);
        let folder = checkpoint_folder(id);
        let (metadata, bytes) = fetch_metadata(origin, id)?;
        failpoints::reach("copier::after_metadata");

        let is_shared = has_master(self.storage)?;
        if !is_shared {
            self.delete_unfinished(id)?;
        }

        let files = expected_files(&metadata, &folder);
        let missing = self.find_missing(&files, is_shared)?;
        if !missing.is_empty() {
            self.fetch_files(origin, missing)?;
        }
        self.remember(&files)?;

        // The metadata makes the copy whole, so it is written after all other files.
        failpoints::reach("copier::before_publish");
        self.publish(&join(&folder, METADATA), &bytes)?;
        failpoints::reach("copier::after_publish");

        if !is_shared && let Err(error) = self.delete_older() {
            tracing::warn!(job = self.task.job, "could not delete older copies: {error}");
        }

        Ok(CheckpointEntry {
            run: self.task.run,
            id: id.0,
            location: self.storage.location(&folder),
            created: metadata.created.0,
        })
    }

    fn check_cancelled(&self) -> Result<(), CopyError> {
        if self.progress.is_cancelled.load(Relaxed) {
            return Err(CopyError::Cancelled);
        }
        Ok(())
    }

    /// Deletes the files of earlier copies that never became whole. They could fill the storage.
    fn delete_unfinished(&self, id: CheckpointId) -> Result<(), CheckpointError> {
        let storage = &**self.storage;
        let (whole, others): (Vec<_>, Vec<_>) = checkpoints(storage)?
            .into_iter()
            .filter(|listed| listed.kind == BarrierKind::Checkpoint)
            .partition(|listed| listed.complete);

        // The copy of a handover's pause needs files in the folders of its bases, which have no metadata here.
        let bases: Vec<CheckpointId> = whole
            .iter()
            .filter_map(|listed| read_metadata(storage, &listed.folder).ok()?.base)
            .flat_map(|base| base.subtasks)
            .map(|file| file.index.barrier.id)
            .collect();

        others
            .iter()
            .filter(|listed| listed.id < id && !bases.contains(&listed.id))
            .try_for_each(|listed| retention::discard(storage, &listed.folder))
    }

    /// Returns the length and the time of the last change of all stored files.
    fn list(&self) -> Result<BTreeMap<String, (u64, Timestamp)>, CheckpointError> {
        let stored = self.storage.list("")?;
        Ok(stored.into_iter().map(|file| (file.path, (file.length, file.modified))).collect())
    }

    /// Returns the files that this region lacks, wholly or in part, or has with other content.
    fn find_missing<'f>(
        &self,
        files: &'f [ExpectedFile],
        is_shared: bool,
    ) -> Result<Vec<Partial<'f>>, CopyError> {
        let stored = self.list()?;
        let appends = !is_shared && self.storage.can_append();
        let mut missing = Vec::new();
        let mut due = Vec::new();
        for file in files {
            let Some(&(length, changed)) = stored.get(&file.path) else {
                missing.push((file, Check::begin()));
                continue;
            };

            let known = self.verified.0.lock().get(&file.path).cloned().filter(|check| {
                check.holds_for(file, changed) && check.bytes.length <= length.min(file.length)
            });
            let is_whole = length == file.length || file.grows && length > file.length;
            match known {
                Some(check) if check.bytes.length == file.length && is_whole => {
                    if check.at.elapsed() >= VERIFICATION_INTERVAL {
                        due.push((Some(check.at), (file, Check::begin())));
                    }
                }
                Some(check) if file.grows && is_whole => due.push((None, (file, check))),
                Some(check) if file.grows && appends => missing.push((file, check)),
                _ if is_whole => due.push((None, (file, Check::begin()))),
                _ => missing.push((file, Check::begin())),
            }
        }

        // Files without any check can't wait. The others take turns over many copies, if they are large.
        due.sort_by_key(|(checked, _)| *checked);
        let began = Instant::now();
        for (checked, (file, check)) in due {
            if checked.is_some() && began.elapsed() > MAX_VERIFICATION_TIME {
                break;
            }

            let changed = stored.get(&file.path).map(|(_, changed)| *changed);
            if !self.verify(file, Check { changed, ..check })? {
                let path = self.storage.location(&file.path);
                tracing::warn!("the copy {path} is damaged");
                missing.push((file, Check::begin()));
            } else if file.grows && appends {
                // An earlier copy may have died between its write and its sync.
                self.storage.append(&file.path, file.length, &mut |_| Ok(()))?;
            }
        }

        // A mount may lag behind, and a new file would cut off what later checkpoints have appended.
        if is_shared
            && self.storage.can_append()
            && let Some((log, _)) = missing.iter().find(|(file, _)| file.grows)
        {
            return Err(CopyError::SharedLog(self.storage.location(&log.path)));
        }

        let lacking = missing.iter().map(|(file, check)| file.length - check.bytes.length);
        self.progress.missing_bytes.store(lacking.fold(0, u64::saturating_add), Relaxed);
        Ok(missing)
    }

    /// Continues the check of a stored file to its end. Returns `false` if the file is damaged.
    fn verify(&self, file: &ExpectedFile, check: Check) -> Result<bool, CopyError> {
        let mut verifier = FileVerifier::after(file, check.bytes.clone());
        for offset in (check.bytes.length..file.length).step_by(VERIFIED_BYTES as usize) {
            self.check_cancelled()?;
            let length = VERIFIED_BYTES.min(file.length - offset);
            match self.storage.read_range(&file.path, offset, length) {
                Ok(chunk) => verifier.update(&chunk),
                Err(CheckpointError::Missing { .. }) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }

        let Some(bytes) = verifier.finish() else { return Ok(false) };
        self.verified.0.lock().insert(file.path.clone(), Check { bytes, ..check });
        Ok(true)
    }

    /// Forgets all files but those of this checkpoint. Fails if one of them has changed since its check.
    fn remember(&self, files: &[ExpectedFile]) -> Result<(), CopyError> {
        let stored = self.list()?;
        let mut verified = self.verified.0.lock();
        let mut known = std::mem::take(&mut *verified);

        let mut result = Ok(());
        for file in files {
            match known.remove(&file.path).zip(stored.get(&file.path)) {
                Some((check, &(_, changed))) if check.holds_for(file, changed) => {
                    verified.insert(file.path.clone(), Check { changed: Some(changed), ..check });
                }
                _ => result = Err(CopyError::Changed(self.storage.location(&file.path))),
            }
        }
        result
    }

    fn fetch_files(&self, origin: &dyn Origin, files: Vec<Partial<'_>>) -> Result<(), CopyError> {
        let requests: Vec<String> = files
            .iter()
            .map(|(file, check)| request_from(&file.path, check.bytes.length))
            .collect();
        let paths: Vec<&str> = requests.iter().map(String::as_str).collect();
        let mut download = Download {
            response: origin.files(&paths)?,
            buffer: vec![0; RECEIVED_BYTES],
            due: Instant::now(),
        };

        let mut fetched = Vec::new();
        for (file, check) in files {
            // After an error, the file may have any content.
            self.verified.0.lock().remove(&file.path);
            let bytes = self.store(&mut download, file, &check.bytes)?;
            fetched.push((file.path.clone(), Check { bytes, at: check.at, changed: None }));
            failpoints::reach("copier::after_file");
        }

        self.verified.0.lock().extend(fetched);

        // Only a response that was read to its end leaves its connection to the next copy.
        let _ = download.response.read(&mut download.buffer);
        Ok(())
    }

    /// Stores the next file of a response, after the bytes that are `present` already.
    fn store(
        &self,
        download: &mut Download,
        file: &ExpectedFile,
        present: &VerifiedBytes,
    ) -> Result<VerifiedBytes, CopyError> {
        let mut received = Ok(VerifiedBytes::default());
        let mut make = |put: &mut Put<'_>| {
            received = self.receive(download, file, present.clone(), put);
            // The storage accepts only its own errors. It gets a placeholder, and the caller the cause.
            let placeholder = |_| CheckpointError::Missing { path: file.path.clone() };
            received.as_ref().map(drop).map_err(placeholder)
        };

        let stored = match present.length {
            0 => self.storage.write_stream(&file.path, &mut make),
            offset => self.storage.append(&file.path, offset, &mut make),
        };
        let received = received?;
        stored?;
        Ok(received)
    }

    /// Hands the next file of a response to `put`. Fails if it differs from what the metadata says.
    fn receive(
        &self,
        download: &mut Download,
        file: &ExpectedFile,
        present: VerifiedBytes,
        put: &mut Put<'_>,
    ) -> Result<VerifiedBytes, CopyError> {
        let path = &file.path;
        let broken = |error: io::Error| {
            CopyError::Fetch(format!("the transfer of {path} broke off: {error}"))
        };
        let damaged = || CopyError::Fetch(format!("{path} differs from its metadata"));

        let mut length = [0; 8];
        download.response.read_exact(&mut length).map_err(broken)?;
        if u64::from_be_bytes(length) != file.length {
            return Err(damaged());
        }

        let mut left = file.length - present.length;
        let mut verifier = FileVerifier::after(file, present);
        while left > 0 {
            self.check_cancelled()?;
            let length = left.min(RECEIVED_BYTES as u64);
            let chunk = &mut download.buffer[..length as usize];
            download.response.read_exact(chunk).map_err(broken)?;
            verifier.update(chunk);
            put(chunk)?;

            left -= length;
            self.progress.fetched_bytes.fetch_add(length, Relaxed);
            self.progress.missing_bytes.fetch_sub(length, Relaxed);
            download.throttle(length, self.progress.rate.load(Relaxed));
        }

        verifier.finish().ok_or_else(damaged)
    }

    /// Publishes the metadata, unless an earlier copy or the storage's own replication has.
    fn publish(&self, path: &str, bytes: &[u8]) -> Result<(), CopyError> {
        self.check_cancelled()?;
        match has_content(&**self.storage, path, bytes) {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(CheckpointError::Exists { .. }) => self.storage.delete(path)?,
            Err(error) => return Err(error.into()),
        }
        Ok(self.storage.publish(path, bytes)?)
    }

    /// Deletes all but the last whole copies, and those that the cluster state may name.
    fn delete_older(&self) -> Result<(), CheckpointError> {
        let storage = &**self.storage;
        let now = Clock::System.now();
        let registry = StorageRegistry::new(self.storage.clone());
        let kept: Vec<CheckpointId> = self.task.kept.iter().copied().map(CheckpointId).collect();

        let retention =
            Retention { retain: KEPT_COPIES, grace: Duration::ZERO, ..Retention::default() };
        retention::delete_subsumed_except(storage, &registry, &retention, Timestamp::MAX, &kept)?;
        retention::delete_orphans(storage, &registry, &retention, now, false).map(drop)
    }
}

/// A response with files.
struct Download {
    response: Box<dyn Read>,
    buffer: Vec<u8>,
    /// The time before which the rate allows no more bytes.
    due: Instant,
}

impl Download {
    /// Waits for as long as these bytes take at a rate; 0 means unlimited.
    fn throttle(&mut self, bytes: u64, rate: u64) {
        if rate > 0 {
            let now = Instant::now();
            let earliest = now.checked_sub(MAX_BURST_TIME).unwrap_or(now);
            self.due = self.due.max(earliest) + Duration::from_secs_f64(bytes as f64 / rate as f64);
            pause(self.due.saturating_duration_since(now));
        }
    }
}

/// Returns the verified metadata of a checkpoint, and its file.
fn fetch_metadata(
    origin: &dyn Origin,
    id: CheckpointId,
) -> Result<(CheckpointMetadata, Vec<u8>), CopyError> {
    let mut bytes = Vec::new();
    origin
        .metadata()?
        .take(LARGEST_METADATA)
        .read_to_end(&mut bytes)
        .map_err(|error| CopyError::Fetch(error.to_string()))?;

    let metadata = CheckpointMetadata::decode("the metadata that the job's master sent", &bytes)?;
    if (metadata.id, metadata.kind) != (id, BarrierKind::Checkpoint) {
        let reason = "the job's master sent the metadata of another checkpoint";
        return Err(CopyError::Fetch(reason.to_owned()));
    }
    Ok((metadata, bytes))
}

/// Returns `true` if a master has written to this folder: the regions share their storage, or it replicates itself. Then only
/// the job may delete anything.
fn has_master(storage: &Storage) -> Result<bool, CheckpointError> {
    Ok(!storage.list(CLAIMS)?.is_empty())
}

/// Deletes all checkpoints in a job's folder. With `only_copies`, it keeps those that the job has written itself.
pub(crate) fn delete_folder(storage: &Storage, only_copies: bool) -> Result<(), CheckpointError> {
    if only_copies && has_master(storage)? {
        return Ok(());
    }
    retention::discard_all(&**storage)
}

#[cfg(test)]
mod tests;
