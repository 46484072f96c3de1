//! Runs code that may block or panic, such as that of sources and sinks.

use tidegate_engine::error::{Error, Result, catch};

/// Runs `work` on a separate thread, and returns its result. A panic is returned as an error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(move || catch(work))
        .await
        .unwrap_or_else(|error| Err(Error::internal(error)))
}
