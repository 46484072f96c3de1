//! Creates objects that must not exist yet, and remembers the requests whose outcome is unknown.

use super::{ObjectStorage, status};
use object_store::path::Path as ObjectPath;
use object_store::{Error as StoreError, ObjectStore, PutMode, PutPayload};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tidegate_engine::checkpoint::storage::has_content;
use tidegate_engine::checkpoint::{CheckpointError, CheckpointStorage};
use tidegate_engine::sync::Mutex;

/// Conflicts with other requests after which a publication fails.
const MAX_CONFLICTS: u32 = 10;
/// The delay before a request is repeated after a conflict.
const CONFLICT_DELAY: Duration = Duration::from_millis(100);

/// The conditional requests of a storage.
#[derive(Default)]
pub(super) struct Publications {
    /// Objects that the store may still create, although the request has failed.
    unanswered: Mutex<BTreeSet<ObjectPath>>,
    /// `true` once it is known whether the store supports conditions.
    is_probed: AtomicBool,
    /// `true` if the store ignores conditions and overwrites objects.
    overwrites: AtomicBool,
}

impl Publications {
    /// Returns `true` if the store may still create this object.
    pub fn is_unanswered(&self, object: &ObjectPath) -> bool {
        self.unanswered.lock().contains(object)
    }
}

impl ObjectStorage {
    /// Creates an object with these bytes. Succeeds if it exists with the same bytes already: the answer to an earlier
    /// request may have been lost, and no other process writes the same bytes.
    pub(super) fn create(
        &self,
        path: &str,
        object: &ObjectPath,
        bytes: &[u8],
    ) -> Result<(), CheckpointError> {
        let publications = &self.shared.publications;
        // A store that ignores the condition would overwrite an existing object, so check for one first.
        if publications.overwrites.load(SeqCst) && has_content(self, path, bytes)? {
            return Ok(());
        }

        let payload = PutPayload::from(bytes.to_vec());
        for _ in 0..MAX_CONFLICTS {
            match self.put_new(object, &payload) {
                Ok(()) => {
                    publications.unanswered.lock().remove(object);
                    self.probe(object, &payload);
                    return Ok(());
                }
                Err(StoreError::AlreadyExists { .. }) if has_content(self, path, bytes)? => {
                    publications.unanswered.lock().remove(object);
                    return Ok(());
                }
                // S3 reports a conflict with a concurrent request in the same way, and expects a retry.
                Err(StoreError::AlreadyExists { .. }) => {
                    // The timer needs the context of the runtime.
                    let delay = async { tokio::time::sleep(CONFLICT_DELAY).await };
                    self.runtime().block_on(delay);
                }
                Err(error) => {
                    if !is_rejection(&error) {
                        publications.unanswered.lock().insert(object.clone());
                    }
                    return Err(self.failed("write", path, &error));
                }
            }
        }

        Err(CheckpointError::Failed {
            action: "write",
            path: self.location(path),
            reason: "the store reports conflicts with other requests".to_owned(),
            advice: "check if another program writes there",
        })
    }

    fn put_new(&self, object: &ObjectPath, payload: &PutPayload) -> object_store::Result<()> {
        let store = &self.shared.store;
        let put = store.put_opts(object, payload.clone(), PutMode::Create.into());
        self.runtime().block_on(put).map(drop)
    }

    /// Creates the first object of this process a second time, which the store must reject. This needs no further
    /// permissions, and changes nothing if the store overwrites the object.
    fn probe(&self, object: &ObjectPath, payload: &PutPayload) {
        let publications = &self.shared.publications;
        if publications.is_probed.swap(true, SeqCst) || self.put_new(object, payload).is_err() {
            return;
        }

        publications.overwrites.store(true, SeqCst);
        tracing::warn!(
            "{} ignores conditions such as If-None-Match, so two runs of one job can overwrite each other's checkpoints; \
             never start a job twice, or use a store with conditional puts",
            self.shared.name
        );
    }
}

/// Returns `true` if the store has rejected a request. After any other error, the store may have executed the request, or
/// may do so later.
fn is_rejection(error: &StoreError) -> bool {
    let StoreError::Generic { .. } = error else {
        return true;
    };
    matches!(status(error), Some(400..=499 | 501 | 507))
}
