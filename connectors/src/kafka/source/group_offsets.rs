//! Offsets for the consumer group. They are committed after the checkpoint that covers them, and only for tools that
//! show the group's lag.

use super::split::Split;
use crate::kit::advice::GROUP_ID;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{Offset, TopicPartitionList};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tidegate_engine::checkpoint::CheckpointId;

/// Access to the source's consumer group, which a client may lack. Clones share it, so the log has a missing right once.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupAccess {
    name: Arc<str>,
    is_denied: Arc<AtomicBool>,
}

impl GroupAccess {
    pub(super) fn new(name: &str) -> Self {
        GroupAccess { name: name.into(), is_denied: Arc::default() }
    }

    /// Returns the name of the group.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns `true` if brokers have refused this client access to the group.
    pub(super) fn is_denied(&self) -> bool {
        self.is_denied.load(SeqCst)
    }

    /// Records that brokers refuse access. Returns `true` for the first refusal, which is logged.
    pub(super) fn deny(&self) -> bool {
        let is_first = !self.is_denied.swap(true, SeqCst);
        if is_first {
            tracing::warn!(
                group = self.name(),
                "could not use the consumer group: this client has no right to it; reading continues, but tools can't \
                 show the lag; grant READ on the group, or name another one with {GROUP_ID}"
            );
        }
        is_first
    }

    /// Records the result of a commit. Without access, every commit fails.
    pub(super) fn committed(&self, result: Result<(), KafkaError>) {
        match result {
            Ok(()) => self.is_denied.store(false, SeqCst),
            Err(error)
                if error.rdkafka_error_code()
                    == Some(RDKafkaErrorCode::GroupAuthorizationFailed) =>
            {
                self.deny();
            }
            Err(error) if !self.is_denied() => {
                tracing::warn!(%error, "could not commit offsets to the consumer group; checkpoints are not affected");
            }
            Err(_) => {}
        }
    }
}

/// The offsets of one subtask.
pub(super) struct GroupOffsets {
    /// `true` if the user has named a group.
    is_enabled: bool,
    /// The offsets that each checkpoint covers, oldest first.
    covered: VecDeque<(CheckpointId, TopicPartitionList)>,
}

impl GroupOffsets {
    pub(super) fn new(is_enabled: bool) -> Self {
        GroupOffsets { is_enabled, covered: VecDeque::new() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Keeps the read positions until this checkpoint is complete.
    pub(super) fn cover<'a>(
        &mut self,
        checkpoint: CheckpointId,
        splits: impl Iterator<Item = &'a Split>,
    ) {
        let offsets = self.offsets_of(splits);
        self.covered.extend(offsets.map(|offsets| (checkpoint, offsets)));
    }

    fn offsets_of<'a>(
        &self,
        splits: impl Iterator<Item = &'a Split>,
    ) -> Option<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        for split in splits.filter(|split| split.next >= 0) {
            let offset = Offset::Offset(split.next);
            list.add_partition_offset(&split.topic, split.partition, offset).ok()?;
        }
        (list.count() > 0).then_some(list)
    }

    /// Removes the offsets that a complete checkpoint covers, and returns the latest of them.
    pub(super) fn take_covered(&mut self, completed: CheckpointId) -> Option<TopicPartitionList> {
        let mut latest = None;
        while let Some((_, offsets)) = self.covered.pop_front_if(|(id, _)| *id <= completed) {
            latest = Some(offsets);
        }
        latest
    }
}
