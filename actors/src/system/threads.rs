//! The threads on which subtasks run. Each has its own name, which `top -H`, debuggers and flame graphs show.

use crate::system::memory_use::ControlGroups;
use actix::Arbiter;
use std::ffi::CString;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The number of threads that all jobs of this process have started so far. It makes their names unique.
static STARTED: AtomicUsize = AtomicUsize::new(0);

/// Returns the cores that this process may use, at least one.
///
/// ```
/// let cores = tidegate::actors::threads::available_cores();
/// assert!(cores >= 1);
/// ```
pub fn available_cores() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // The standard library misses the quota of a container that sees the path of its host's control group.
    let quota = ControlGroups::of_process().cores();
    quota.map_or(cores, |quota| cores.min((quota as usize).max(1)))
}

/// The names of the threads that run a job's subtasks. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SubtaskThreads(Arc<OnceLock<Vec<String>>>);

impl SubtaskThreads {
    /// Starts `count` threads.
    pub(crate) fn start(&self, count: usize) -> Vec<Arbiter> {
        let first = STARTED.fetch_add(count, Relaxed);
        let names = self.0.get_or_init(|| {
            (first..first + count).map(|number| format!("subtasks-{number}")).collect()
        });

        names
            .iter()
            .map(|name| {
                let arbiter = Arbiter::new();
                let name = CString::new(name.as_str()).unwrap_or_default();
                // A thread without a name works too.
                arbiter.spawn_fn(move || {
                    let _ = rustix::thread::set_name(&name);
                });
                arbiter
            })
            .collect()
    }

    /// Returns the name of the thread that runs the subtasks with this number; `None` if none runs in this process.
    pub(crate) fn name_of(&self, subtask: u32) -> Option<&str> {
        let names = self.0.get().filter(|names| !names.is_empty())?;
        Some(&names[subtask as usize % names.len()])
    }
}
