//! The sinks of a job that write into PostgreSQL. Foreign keys may connect their tables, and nothing orders their
//! commits.

use super::server::Server;
use super::transactions::{Input, Target};
use tidegate_engine::sync::Mutex;

/// The sinks of all jobs that this process leads.
static SINKS: Mutex<Vec<Sibling>> = Mutex::new(Vec::new());

/// A sink of a run.
#[derive(Clone)]
pub(super) struct Sibling {
    pub(super) run: u64,
    pub(super) uid: String,
    pub(super) server: Server,
    pub(super) target: Target,
    pub(super) input: Input,
}

/// Lists a sink until it is dropped.
pub(super) struct Entry {
    run: u64,
    uid: String,
}

impl Sibling {
    /// Lists the sink for the others of its run.
    pub(super) fn enter(self) -> Entry {
        let run = self.run;
        let uid = self.uid.clone();
        SINKS.lock().push(self);
        Entry { run, uid }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        SINKS.lock().retain(|sink| (sink.run, &sink.uid) != (self.run, &self.uid));
    }
}

/// Returns the other sinks of a run.
pub(super) fn siblings_of(run: u64, uid: &str) -> Vec<Sibling> {
    SINKS.lock().iter().filter(|sink| sink.run == run && sink.uid != uid).cloned().collect()
}
