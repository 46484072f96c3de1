//! Reads or writes several files of a storage at a time.

use super::progress::{self, Listening};
use super::storage::CheckpointStorage;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// Returns the results of `transfer` for all `files`, in their order. If the storage's requests mostly wait, up to `at_once`
/// calls run at a time. After an error, no further one begins.
pub fn transfer_all<F: Sync, R: Send + Sync, E: Send + Sync>(
    storage: &dyn CheckpointStorage,
    files: &[F],
    at_once: usize,
    transfer: impl Fn(&F) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let results: Vec<OnceLock<_>> = files.iter().map(|_| OnceLock::new()).collect();
    let next = AtomicUsize::new(0);
    let has_failed = AtomicBool::new(false);
    let listener = progress::listener();

    storage.run_requests(files.len().min(at_once), &|_| {
        let _listening = Listening::start(listener.clone());
        while !has_failed.load(Relaxed) {
            let number = next.fetch_add(1, Relaxed);
            let Some(file) = files.get(number) else {
                return;
            };
            let result = results[number].get_or_init(|| transfer(file));
            has_failed.fetch_or(result.is_err(), Relaxed);
        }
    });

    // A file has no result only if another one has an error.
    results.into_iter().filter_map(OnceLock::into_inner).collect()
}
