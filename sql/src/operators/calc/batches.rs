//! The way of a batch through a [`Calc`]. In any doubt, its rows go one by one, so only that way knows what becomes of bad ones.

use super::Calc;
use crate::row::arrays::from_array;
use crate::row::read_rows::{BATCH_SIZES, ReadRows, kept};
use crate::row::{RowChange, time};
use arrow::array::Array;
use tidegate::operator::Operator;
use tidegate::prelude::*;

impl Calc {
    #[inline(never)]
    pub(super) fn process_batch<C: Collector<RowChange>>(
        &mut self,
        mut rows: ReadRows,
        out: &mut C,
    ) -> Result {
        let may_compute = self.suits_columns && self.doubtful.is_none();
        if may_compute {
            self.emit_gathered(out)?;
        }
        if !(may_compute && self.compute_batch(&mut rows)) {
            return rows.for_each(true, |at, row| self.process(at, row, out));
        }

        let passes = self.are_fit(&rows);
        let stays_whole = self.keeps_batches
            && rows.batch.rows >= *BATCH_SIZES.start()
            && self.fine_times.is_none()
            && !self.tap.is_wanted();
        if !(passes && stays_whole) {
            let needs_origins = self.keeps_origins || !passes;
            return rows.for_each(needs_origins, |at, row| self.emit(at, row, out));
        }

        if let Some(time) = &self.time {
            let values = from_array(&rows.batch.columns[time.column]);
            rows.labels
                .iter_mut()
                .zip(&values)
                .for_each(|(label, value)| label.at = time.of(value));
        }
        self.rejects.log.accept(rows.batch.rows as u64);
        // Watermarks follow the highest time.
        let highest = rows.labels.iter().map(|label| label.at).max();
        out.collect(highest.unwrap_or(Timestamp::MIN), RowChange::insert_all(rows))
    }

    /// Replaces the rows with their results. Returns `false`, and leaves them as they are, if one of them fails.
    fn compute_batch(&mut self, rows: &mut ReadRows) -> bool {
        let mut labels: Option<Vec<_>> = None;
        let results = self.program.run_on_columns(&rows.batch, &self.columns, |verdicts| {
            labels = Some(kept(labels.as_ref().unwrap_or(&rows.labels), verdicts));
        });
        let Some(results) = results else { return false };

        if self.fails_in_filter {
            self.rejects.log.accept((rows.batch.rows - results.rows) as u64);
        }
        rows.batch = results;
        if let Some(labels) = labels {
            rows.labels = labels;
        }
        true
    }

    /// Returns `true` if [`Calc::emit`] would reject or drop none of these results.
    fn are_fit(&self, ReadRows { batch, .. }: &ReadRows) -> bool {
        let mut required =
            self.required.iter().map(|(column, _)| *column).chain(self.time_column());
        required.all(|column| batch.columns[column].logical_null_count() == 0)
            && self.dated.iter().all(|(index, column)| {
                let values = from_array(&batch.columns[*index]);
                values.iter().all(|value| time::check_all(value, column.data_type()).is_ok())
            })
    }
}
