//! Lets threads wait for the answers of a store.

use std::io;
use tokio::runtime::{Builder, Handle, Runtime};

/// Starts a thread that drives connections while callers wait for their answers.
pub fn start_runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(1).thread_name("tidegate-store").enable_all().build()
}

/// Waits for an answer, on any thread. Fails only if it needs another thread, and gets none.
pub fn block_on<T: Send>(
    runtime: &Runtime,
    answer: impl Future<Output = T> + Send,
) -> io::Result<T> {
    let wait = || runtime.block_on(answer);
    if Handle::try_current().is_err() {
        return Ok(wait());
    }

    // A subtask reads its restored state on the thread of its arbiter, where waiting for another runtime panics.
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, wait)?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
