//! Logs skipped records: the first reason of each input, such as a file, and their number at its end.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tidegate_engine::sync::Mutex;

/// The inputs in which the subtasks of this process skip records. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct SkippedInputs(Arc<Mutex<HashMap<String, Weak<SkippedInput>>>>);

impl SkippedInputs {
    /// Returns the input of this name, which other subtasks may read too.
    pub(super) fn enter(&self, name: &str) -> Arc<SkippedInput> {
        let mut inputs = self.0.lock();
        if let Some(input) = inputs.get(name).and_then(Weak::upgrade) {
            return input;
        }

        inputs.retain(|_, input| input.strong_count() > 0);
        let input = Arc::new(SkippedInput { name: name.to_owned(), count: AtomicU64::new(0) });
        inputs.insert(name.to_owned(), Arc::downgrade(&input));
        input
    }
}

/// An input with skipped records. Their number is logged when the last subtask has left the input.
#[derive(Debug)]
pub(super) struct SkippedInput {
    name: String,
    count: AtomicU64,
}

impl SkippedInput {
    /// Counts a record, and logs the reason for the first one.
    pub(super) fn add(&self, reason: &str, position: impl FnOnce() -> String) {
        if self.count.fetch_add(1, Relaxed) == 0 {
            let position = position();
            let name = &self.name;
            tracing::warn!("skipping a bad record of {name}: {reason} (on {position})");
        }
    }
}

impl Drop for SkippedInput {
    fn drop(&mut self) {
        let count = *self.count.get_mut();
        let name = &self.name;
        let records = if count == 1 { "record" } else { "records" };
        tracing::warn!("skipped {count} bad {records} of {name}");
    }
}
