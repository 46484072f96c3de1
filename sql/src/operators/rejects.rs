//! The fate of a row on which an expression fails.

use crate::calc::Failure;
use crate::row::Origin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tidegate::job::SubtaskStats;
use tidegate::prelude::*;
use tidegate_connectors::dead_letters::RejectedRow;
use tidegate_engine::observe::RejectionLog;

/// Fails the job with such a row, or makes it a dead letter.
#[derive(Clone, Default)]
pub struct Rejects {
    /// Without it, such a row fails the job.
    pub output: Option<SideOutput<RejectedRow>>,
    buffer: SideBuffer<RejectedRow>,
    stats: Arc<SubtaskStats>,
    pub log: RejectionLog,
    operator: String,
}

impl Rejects {
    pub fn open(&mut self, context: &OpenContext<'_>) {
        self.stats = context.stats();
        self.log = context.rejection_log();
        self.operator = context.name().to_owned();
        if let Some(output) = &self.output {
            self.buffer = context.side_output(output);
        }
    }

    pub fn add(
        &self,
        Failure { row, shown, reason, .. }: Failure,
        origin: Option<&Origin>,
    ) -> Result {
        let position = origin.and_then(Origin::describe);
        if self.output.is_none() {
            let error = Error::user(format_args!(
                "{reason}; to continue without such rows, SET 'table.exec.on-error' = 'dead-letters'"
            ));
            // A query without a table has no row to show.
            if position.is_none() && row.is_empty() {
                return Err(error.without_record());
            }
            return Err(error.on_record(|| {
                position
                    .unwrap_or_else(|| format!("the row {row:.200}").replace(char::is_control, " "))
            }));
        }

        self.stats.dead_letters.fetch_add(1, Relaxed);
        self.log.add(&reason, Some(shown.as_bytes()), || position.clone());
        self.buffer.collect(
            Timestamp::MIN,
            RejectedRow { row, reason, position: position.unwrap_or(self.operator.clone()) },
        );
        Ok(())
    }
}
