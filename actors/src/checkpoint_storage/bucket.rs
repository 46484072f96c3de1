//! Opens a folder in a bucket as a storage for checkpoints.

#[cfg(test)]
pub(super) mod tests;

use super::ObjectStorage;
use crate::system::dns::CachingResolver;
use std::sync::Arc;
use tidegate_engine::checkpoint::CheckpointError;
use tidegate_engine::location::without_login;
use tidegate_object_storage::{Clients, OpenError, environment};

/// Opens the storage of `SCHEME://BUCKET/FOLDER`.
pub fn open(location: &str) -> Result<ObjectStorage, CheckpointError> {
    open_with(location, &environment())
}

fn open_with(
    location: &str,
    variables: &[(String, String)],
) -> Result<ObjectStorage, CheckpointError> {
    let opened = tidegate_object_storage::open(location, variables, Arc::new(CachingResolver));
    let Clients { requests, uploads, url, hints } = opened.map_err(|error| match error {
        OpenError::NoBucket => CheckpointError::BadPath {
            path: without_login(location.as_ref()),
            reason: OpenError::NO_BUCKET,
        },
        OpenError::Settings { url, reason, advice } => {
            CheckpointError::Failed { action: "open", path: url, reason, advice }
        }
    })?;

    let folder = location[url.len()..].trim_matches('/');
    let storage = ObjectStorage::with_uploads(requests, uploads, url, hints)?;
    Ok(if folder.is_empty() { storage } else { storage.below(folder) })
}
