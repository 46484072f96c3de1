//! Applies the policy for bad records on a thread that may wait for their file.

use super::{BadRecords, OnError};
use crate::kit::advice::SET_ON_ERROR;
use crate::kit::client::Client;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::observe::SubtaskStats;

/// The thread that writes the file is shared, and wakes no other.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(crate) struct BlockingBadRecords {
    records: BadRecords,
    stats: Arc<SubtaskStats>,
    /// Completes the sentence "could not ..".
    action: &'static str,
    has_unwritten: bool,
}

impl BlockingBadRecords {
    pub fn open(policy: &OnError, action: &'static str, context: &OpenContext<'_>) -> Result<Self> {
        let records = policy.open_in(context)?;
        Ok(BlockingBadRecords { records, stats: context.stats(), action, has_unwritten: false })
    }

    /// Opens the policy of a sink before it has subtasks.
    pub fn for_recovery(policy: &OnError, action: &'static str, sink: &str) -> Result<Self> {
        Ok(BlockingBadRecords {
            records: policy.open(sink)?,
            stats: Arc::default(),
            action,
            has_unwritten: false,
        })
    }

    pub fn add(&mut self, reason: &str, raw: &[u8], position: &str) -> Result {
        if matches!(self.records.policy, OnError::Fail) {
            return Err(Error::user(format_args!(
                "could not {}: {reason}; to continue without such records, {SET_ON_ERROR}",
                self.action
            )));
        }

        self.has_unwritten = true;
        self.stats.dead_letters.fetch_add(1, Relaxed);
        self.records.add(reason, raw, raw.len() as u64, || position.to_owned())
    }

    /// Waits until all letters are in their file, so that a checkpoint may cover their records.
    pub fn flush(&mut self, client: &Client) -> Result {
        if std::mem::take(&mut self.has_unwritten) {
            self.records.flush()?;
            while !self.records.flushed()? {
                client.pause(POLL_INTERVAL)?;
            }
        }
        Ok(())
    }
}
