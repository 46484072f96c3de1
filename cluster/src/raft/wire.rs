//! Messages and log entries in our own format. The library's decoder has no limits, so it must not read input from other
//! processes.

#[cfg(test)]
use raft::eraftpb;
use serde::{Deserialize, Serialize};

/// An entry of the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireEntry {
    kind: u8,
    term: u64,
    index: u64,
    data: Vec<u8>,
    context: Vec<u8>,
}

/// The voters and learners of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireConf {
    voters: Vec<u64>,
    learners: Vec<u64>,
    voters_outgoing: Vec<u64>,
    learners_next: Vec<u64>,
    auto_leave: bool,
}

/// A snapshot of the cluster state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireSnapshot {
    data: Vec<u8>,
    index: u64,
    term: u64,
    conf: WireConf,
}

/// A message between two members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireMessage {
    kind: u8,
    /// The number of the receiver.
    pub to: u64,
    /// The number of the sender.
    pub from: u64,
    term: u64,
    log_term: u64,
    index: u64,
    entries: Vec<WireEntry>,
    commit: u64,
    commit_term: u64,
    snapshot: Option<WireSnapshot>,
    request_snapshot: u64,
    reject: bool,
    reject_hint: u64,
    context: Vec<u8>,
    priority: i64,
}

/// Conversions between the library's types and ours.
mod protobuf_free {
    use super::{WireConf, WireEntry, WireMessage, WireSnapshot};
    use raft::eraftpb::{
        ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
    };

    const ENTRY_KINDS: [EntryType; 3] =
        [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];

    /// The kinds of messages that members send each other.
    const MESSAGE_KINDS: [MessageType; 12] = [
        MessageType::MsgAppend,
        MessageType::MsgAppendResponse,
        MessageType::MsgRequestVote,
        MessageType::MsgRequestVoteResponse,
        MessageType::MsgSnapshot,
        MessageType::MsgHeartbeat,
        MessageType::MsgHeartbeatResponse,
        MessageType::MsgTimeoutNow,
        MessageType::MsgReadIndex,
        MessageType::MsgReadIndexResp,
        MessageType::MsgRequestPreVote,
        MessageType::MsgRequestPreVoteResponse,
    ];

    impl From<Entry> for WireEntry {
        fn from(mut entry: Entry) -> Self {
            WireEntry {
                kind: entry.get_entry_type() as u8,
                term: entry.term,
                index: entry.index,
                data: entry.take_data().to_vec(),
                context: entry.take_context().to_vec(),
            }
        }
    }

    impl From<WireEntry> for Entry {
        fn from(wire: WireEntry) -> Self {
            let mut entry = Entry::default();
            let kind = ENTRY_KINDS.get(wire.kind as usize).copied();
            entry.set_entry_type(kind.unwrap_or(EntryType::EntryNormal));
            entry.term = wire.term;
            entry.index = wire.index;
            entry.set_data(wire.data.into());
            entry.set_context(wire.context.into());
            entry
        }
    }

    impl From<&ConfState> for WireConf {
        fn from(conf: &ConfState) -> Self {
            WireConf {
                voters: conf.get_voters().to_vec(),
                learners: conf.get_learners().to_vec(),
                voters_outgoing: conf.get_voters_outgoing().to_vec(),
                learners_next: conf.get_learners_next().to_vec(),
                auto_leave: conf.get_auto_leave(),
            }
        }
    }

    impl From<WireConf> for ConfState {
        fn from(wire: WireConf) -> Self {
            let mut conf = ConfState::default();
            conf.set_voters(wire.voters);
            conf.set_learners(wire.learners);
            conf.set_voters_outgoing(wire.voters_outgoing);
            conf.set_learners_next(wire.learners_next);
            conf.set_auto_leave(wire.auto_leave);
            conf
        }
    }

    impl From<&Snapshot> for WireSnapshot {
        fn from(snapshot: &Snapshot) -> Self {
            let metadata = snapshot.get_metadata();
            WireSnapshot {
                data: snapshot.get_data().to_vec(),
                index: metadata.index,
                term: metadata.term,
                conf: metadata.get_conf_state().into(),
            }
        }
    }

    impl From<WireSnapshot> for Snapshot {
        fn from(wire: WireSnapshot) -> Self {
            let mut metadata = SnapshotMetadata::default();
            metadata.set_index(wire.index);
            metadata.set_term(wire.term);
            metadata.set_conf_state(wire.conf.into());

            let mut snapshot = Snapshot::default();
            snapshot.set_data(wire.data.into());
            snapshot.set_metadata(metadata);
            snapshot
        }
    }

    impl From<Message> for WireMessage {
        fn from(mut message: Message) -> Self {
            let kind = message.get_msg_type();
            let kind = MESSAGE_KINDS.iter().position(|known| *known == kind);
            let snapshot = message.has_snapshot().then(|| message.get_snapshot().into());
            let entries = message.take_entries().into_iter();

            WireMessage {
                // Other kinds never leave a member. If one did, the receiver would drop it.
                kind: kind.map_or(u8::MAX, |kind| kind as u8),
                to: message.to,
                from: message.from,
                term: message.term,
                log_term: message.log_term,
                index: message.index,
                entries: entries.map(WireEntry::from).collect(),
                commit: message.commit,
                commit_term: message.commit_term,
                snapshot,
                request_snapshot: message.request_snapshot,
                reject: message.reject,
                reject_hint: message.reject_hint,
                context: message.take_context().to_vec(),
                priority: message.priority,
            }
        }
    }

    impl WireMessage {
        /// Returns the library's message; `None` for a kind that members don't send.
        pub(in crate::raft) fn into_message(self) -> Option<Message> {
            let mut message = Message::default();
            message.set_msg_type(*MESSAGE_KINDS.get(self.kind as usize)?);
            message.to = self.to;
            message.from = self.from;
            message.term = self.term;
            message.log_term = self.log_term;
            message.index = self.index;
            message.commit = self.commit;
            message.commit_term = self.commit_term;

            let entries: Vec<Entry> = self.entries.into_iter().map(Entry::from).collect();
            message.set_entries(entries.into());
            if let Some(snapshot) = self.snapshot {
                message.set_snapshot(snapshot.into());
            }

            message.request_snapshot = self.request_snapshot;
            message.reject = self.reject;
            message.reject_hint = self.reject_hint;
            message.set_context(self.context.into());
            message.priority = self.priority;
            Some(message)
        }

        /// Returns `true` if the message holds a snapshot.
        pub fn has_snapshot(&self) -> bool {
            self.snapshot.is_some()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_encoding() {
        let mut entry = eraftpb::Entry::default();
        (entry.term, entry.index) = (3, 7);
        entry.set_data(b"change".to_vec().into());
        let mut message = eraftpb::Message::default();
        message.set_msg_type(eraftpb::MessageType::MsgAppend);
        (message.to, message.from, message.commit, message.reject_hint) = (2, 1, 6, 9);
        message.set_entries(vec![entry].into());
        let wire = WireMessage::from(message.clone());
        assert_eq!(wire.into_message(), Some(message));
    }

    #[test]
    fn messages_that_members_do_not_send_are_rejected() {
        let mut message = eraftpb::Message::default();
        message.set_msg_type(eraftpb::MessageType::MsgPropose);
        assert_eq!(WireMessage::from(message).into_message(), None);
    }
}
