//! Limits a batch by its bytes. Rows may share a long text or a large collection, of which a formula makes a copy for each.

use super::{Formula, Numbered, Output, Program};
use crate::functions::typed::references::{MAX_BATCH_BYTES, bytes_of};
use crate::row::Value;

impl Program {
    /// Estimates the bytes that the computed results of a row may take.
    pub fn result_bytes(&self, row: &[Value]) -> usize {
        let of_output = |output: &Output| match output {
            Output::Compute(formula) => formula.copied_bytes(row),
            _ => 0,
        };
        self.outputs.iter().map(of_output).sum()
    }
}

impl Formula {
    /// Estimates the bytes that it copies for a row.
    pub(super) fn copied_bytes(&self, row: &[Value]) -> usize {
        self.copied.iter().map(|path| bytes_of(path.read(row))).sum()
    }

    /// Returns the number of first rows that it can compute together, which is at least one.
    pub(super) fn count_fitting(&self, rows: &[&Numbered]) -> usize {
        if self.copied.is_empty() {
            return rows.len();
        }

        let mut bytes = 0;
        let is_last = |(_, row): &&Numbered| {
            bytes += self.copied_bytes(row);
            bytes > MAX_BATCH_BYTES
        };
        rows.iter().position(is_last).map_or(rows.len(), |last| last + 1)
    }
}
