//! Overlaps calls that mostly wait, such as the syncs of several files.

use std::panic::resume_unwind;
use std::thread;

/// Calls `aside` with each item on a separate thread, and `main` on this one. Returns all results.
pub(crate) fn overlap<T: Sync, A: Send, M>(
    items: &[T],
    aside: impl Fn(&T) -> A + Sync,
    main: impl FnOnce() -> M,
) -> (Vec<A>, M) {
    thread::scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| thread::Builder::new().spawn_scoped(scope, || aside(item)))
            .collect();
        let main_result = main();

        let results = threads.into_iter().zip(items).map(|(thread, item)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // A process at its limit of threads only takes longer.
            Err(_) => aside(item),
        });
        (results.collect(), main_result)
    })
}
