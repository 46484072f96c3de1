//! Files in buckets. Without the feature `s3`, their URLs are recognized and refused.

#[cfg(feature = "s3")]
mod reading;
#[cfg(feature = "s3")]
mod search;

#[cfg(feature = "s3")]
pub(crate) use {reading::ObjectFile, search::find};

use serde::{Deserialize, Serialize};
use std::path::Path;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::{bucket_scheme, local_path, split_url, without_login};

/// The content of a file that never changes, as the job has found it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub size: u64,
    /// `None` for a local file.
    pub etag: Option<String>,
}

/// Returns `true` for a path in a bucket.
pub(crate) fn is_object(path: &Path) -> bool {
    split_url(path).is_some_and(|(scheme, _)| bucket_scheme(&scheme).is_some())
}

/// Fails for a URL.
pub(crate) fn expect_local(path: &Path) -> Result {
    if !is_object(path) {
        return local_path(path).map(drop).map_err(Error::user);
    }

    let advice = if cfg!(feature = "s3") {
        "a source reads either local files or buckets; create one for each, and join them with .union(..)"
    } else {
        "this program was built without buckets; enable tidegate's feature `s3`"
    };
    Err(Error::user(format_args!("could not use {}: {advice}", without_login(path))))
}
