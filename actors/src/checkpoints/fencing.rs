//! Fencing tokens. They decide which process owns a job's checkpoints if several run the job, such as one that was
//! considered dead.
//!
//! A process acquires a token before it reads the newest checkpoint: the file `claims/<number>`, which only one
//! process can write. It checks for higher numbers before it publishes a checkpoint, and again before it reports the
//! checkpoint as complete.
//!
//! So once a newer process has its token, an older one publishes at most the checkpoint that was in progress. At least
//! one file of that checkpoint was written before the token, so the newer process gives its own checkpoints higher
//! numbers, and marks incomplete ones as aborted. The output of the older checkpoint is committed only if the newer
//! process has started from it.

use std::sync::Arc;
use tidegate_engine::checkpoint::storage::{CLAIMS, join};
use tidegate_engine::checkpoint::{CheckpointError, CheckpointStorage, retention};
use tidegate_engine::error::Error;

/// A process's right to write the checkpoints of a job.
pub(crate) struct FencingToken {
    storage: Arc<dyn CheckpointStorage>,
    number: u64,
}

impl FencingToken {
    /// Acquires a new token. All older ones become invalid.
    pub fn acquire(storage: Arc<dyn CheckpointStorage>) -> Result<Self, CheckpointError> {
        // The random name identifies this process: in containers, many processes have the same id.
        let process = std::process::id();
        let content = format!("process {process} {}\n", storage.fresh_name());

        loop {
            let claims = numbers(&*storage)?;
            let number = claims.iter().max().map_or(1, |newest| newest + 1);
            match publish(&*storage, &path(number), content.as_bytes()) {
                // Another process was faster. The later token needs a higher number.
                Err(CheckpointError::Exists { .. }) => continue,
                published => published?,
            }

            if let Err(error) = retention::abort_incomplete(&*storage) {
                tracing::warn!("could not mark incomplete checkpoints as aborted: {error}");
            }

            // Only the highest number counts.
            for old in claims {
                drop(storage.delete(&path(old)));
            }
            return Ok(FencingToken { storage, number });
        }
    }

    /// Returns `true` if another process has acquired a newer token.
    pub fn is_fenced(&self) -> Result<bool, CheckpointError> {
        let claims = numbers(&*self.storage)?;
        Ok(claims.iter().any(|number| *number > self.number))
    }

    /// Fails if another process has acquired a newer token.
    pub fn verify(&self) -> Result<(), Error> {
        if self.is_fenced().map_err(Error::external)? {
            return Err(taken_over());
        }
        Ok(())
    }
}

/// Returns the error that ends a job after another process has taken it over.
pub(crate) fn taken_over() -> Error {
    Error::fenced(
        "another run of this job has begun, and only its checkpoints count; this one stops",
    )
}

/// Returns the number of the newest token; 0 if no process has acquired one.
pub(crate) fn newest(storage: &dyn CheckpointStorage) -> Result<u64, CheckpointError> {
    Ok(numbers(storage)?.into_iter().max().unwrap_or(0))
}

/// Publishes a token. If the answer of the storage is lost, reads back whether the token was stored.
fn publish(
    storage: &dyn CheckpointStorage,
    path: &str,
    content: &[u8],
) -> Result<(), CheckpointError> {
    let Err(error) = storage.publish(path, content) else {
        return Ok(());
    };
    if storage.resolve_publication(path, content)? { Ok(()) } else { Err(error) }
}

fn path(number: u64) -> String {
    join(CLAIMS, &number.to_string())
}

fn numbers(storage: &dyn CheckpointStorage) -> Result<Vec<u64>, CheckpointError> {
    let claims = storage.list(CLAIMS)?;
    Ok(claims.iter().filter_map(|claim| claim.path.rsplit('/').next()?.parse().ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_engine::testing::MemoryStorage;

    #[test]
    fn only_the_newest_token_is_valid() {
        let storage: Arc<dyn CheckpointStorage> = Arc::new(MemoryStorage::default());
        let claim = || FencingToken::acquire(storage.clone()).expect("it can be claimed");
        let first = claim();
        assert!(!first.is_fenced().expect("it can be looked up"));
        let second = claim();
        let third = claim();
        assert_eq!((first.number, second.number, third.number), (1, 2, 3));
        assert!(first.is_fenced().expect("it can be looked up"));
        assert!(second.is_fenced().expect("it can be looked up"));
        assert!(!third.is_fenced().expect("it can be looked up"));
        assert_eq!(numbers(&*storage).expect("they can be listed"), [3]);
    }

    /// Two containers that start at the same time see no token. In both, the process has the same number.
    #[cfg(feature = "s3")]
    #[test]
    fn one_token_belongs_to_one_process() {
        use crate::checkpoint_storage::{open_mock, s3_mock};
        let server = s3_mock::MockS3::start();
        let acquire = || FencingToken::acquire(Arc::new(open_mock(&server))).expect("a token");
        let first = acquire();
        server.react("GET", "", 1, s3_mock::Reaction::Empty);
        let second = acquire();
        assert_eq!((first.number, second.number), (1, 2));
        assert!(first.is_fenced().expect("it can be looked up"));
        assert!(!second.is_fenced().expect("it can be looked up"));
    }
}
