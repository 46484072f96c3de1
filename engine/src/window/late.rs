//! Late records: those that arrive after all their windows were dropped.

use crate::build::OpenContext;
use crate::observe::SubtaskStats;
use crate::side::{SideBuffer, SideOutput};
use crate::time::Timestamp;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Counts an operator's late records, and sends them to a side output if there is one.
pub(crate) struct LateRecords<T> {
    output: Option<SideOutput<T>>,
    buffer: SideBuffer<T>,
    stats: Arc<SubtaskStats>,
}

impl<T> Clone for LateRecords<T> {
    fn clone(&self) -> Self {
        LateRecords::new(self.output.clone())
    }
}

impl<T> LateRecords<T> {
    /// Sends late records to `output` once the operator is open.
    pub(crate) fn new(output: Option<SideOutput<T>>) -> Self {
        LateRecords { output, buffer: SideBuffer::default(), stats: Arc::default() }
    }

    /// Connects the side output and the counter of the subtask.
    pub(crate) fn open(&mut self, context: &OpenContext<'_>)
    where
        T: 'static,
    {
        self.stats = context.stats();
        if let Some(output) = &self.output {
            self.buffer = context.side_output(output);
        }
    }

    pub(crate) fn has_output(&self) -> bool {
        self.output.is_some()
    }

    /// Counts a late record that the operator still uses.
    #[cold]
    pub(crate) fn count(&self) {
        self.stats.late.fetch_add(1, Relaxed);
    }

    /// Counts a late record and emits it.
    #[cold]
    pub(crate) fn emit(&mut self, at: Timestamp, value: T) {
        self.count();
        self.buffer.collect(at, value);
    }
}
