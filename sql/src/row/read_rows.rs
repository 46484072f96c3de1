//! A batch on its way from a source, with the time and the position of each row.

use super::batch::Batch;
use super::{Origin, RowChange};
use arrow::array::{Array, BooleanArray};
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use tidegate::prelude::*;
use tidegate_engine::origin::KeptOrigin;

/// The most rows that are computed together.
pub const BATCH_ROWS: usize = 1024;

/// The numbers of rows that travel together. Fewer would cost more than single rows.
///
/// Tests compare both ways. Their variable names the most rows, so 0 turns batches off.
pub static BATCH_SIZES: LazyLock<RangeInclusive<usize>> = LazyLock::new(|| {
    let chosen = std::env::var("TIDEGATE_SQL_BATCH_ROWS").ok().and_then(|rows| rows.parse().ok());
    chosen.map_or(32..=BATCH_ROWS, |rows: usize| 1..=rows.min(BATCH_ROWS))
});

/// New rows of one input.
#[derive(Clone)]
pub struct ReadRows {
    pub batch: Batch,
    pub input: Arc<KeptOrigin>,
    pub labels: Vec<Label>,
}

/// The facts that a single row has beside its values.
#[derive(Clone, Copy)]
pub struct Label {
    pub at: Timestamp,
    pub position: [u64; 2],
}

impl ReadRows {
    /// Passes on each row alone.
    #[inline]
    pub fn for_each(
        self,
        has_origins: bool,
        mut take: impl FnMut(Timestamp, RowChange) -> Result,
    ) -> Result {
        for (row, Label { at, position }) in self.batch.to_rows().zip(self.labels) {
            let origin = has_origins.then(|| Origin { input: self.input.clone(), position });
            take(at, RowChange { origin, ..RowChange::insert(row) })?;
        }
        Ok(())
    }
}

/// Returns the items for which a mask is true.
pub fn kept<T: Copy>(items: &[T], mask: &BooleanArray) -> Vec<T> {
    let passing = mask.nulls().map_or(mask.values().clone(), |nulls| mask.values() & nulls.inner());
    let mut kept = Vec::with_capacity(passing.count_set_bits());
    kept.extend(passing.set_indices().map(|index| items[index]));
    kept
}
