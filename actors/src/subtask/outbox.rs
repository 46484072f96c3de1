//! Sends the messages of a subtask to others, in this process or in other workers.

use crate::network::border::Border;
use crate::network::network_memory::NetworkMemory;
use crate::protocol::Deliver;
use crate::subtask::addresses::{Mailbox, Mailboxes, SubtaskAddresses};
use std::cell::OnceCell;
use std::sync::Arc;
use tidegate_engine::channel::{AnyBatch, EdgeId, Message as EdgeMessage, Outbox};
use tidegate_engine::graph::TaskId;
use tidegate_engine::job::Job;

/// Sends the messages of a chain to other subtasks.
pub(super) struct ActorOutbox {
    directory: SubtaskAddresses,
    /// The addresses in `directory` at the first message. The subtask keeps them for its whole life.
    mailboxes: OnceCell<Arc<Mailboxes>>,
    /// Tasks of the producers and the consumers, for each edge.
    ends: Vec<(TaskId, TaskId)>,
    pub border: Border,
    /// `true` if every message is encoded and decoded on its way, as if it went to another process; for tests.
    checks_wire: bool,
}

impl ActorOutbox {
    pub fn new(job: &Arc<Job>, directory: SubtaskAddresses, network: NetworkMemory) -> Self {
        let edges = 0..job.edges.len() as u32;
        ActorOutbox {
            directory,
            mailboxes: OnceCell::new(),
            ends: edges.map(|edge| job.tasks_of(EdgeId(edge))).collect(),
            border: Border::new(job.clone(), network),
            checks_wire: job.settings.channels.check_wire,
        }
    }
}

impl Outbox for ActorOutbox {
    fn send(&mut self, edge: EdgeId, to: u32, message: EdgeMessage) -> Option<AnyBatch> {
        let (producers, consumers) = self.ends[edge.0 as usize];
        let task = match message {
            EdgeMessage::Batch { .. } | EdgeMessage::Barrier { .. } => consumers,
            EdgeMessage::Credit { .. } => producers,
        };

        // `do_send` ignores the mailbox's limit, as credit bounds the records in it. It also ignores that a receiver
        // has ended: the supervisor then stops this subtask too.
        let mailboxes = self.mailboxes.get_or_init(|| self.directory.now());
        match &mailboxes[task.0 as usize][to as usize] {
            Mailbox::Here(subtask) if self.checks_wire => {
                let (message, rest) = self.border.there_and_back(edge, to, message);
                if let Some(message) = message {
                    subtask.do_send(Deliver { edge, message });
                }
                rest
            }
            Mailbox::Here(subtask) => {
                subtask.do_send(Deliver { edge, message });
                None
            }
            Mailbox::There(subtask) => self.border.send(subtask, edge, to, message),
        }
    }

    fn can_send(&mut self, edge: EdgeId, to: u32) -> bool {
        self.border.can_send(edge, to)
    }
}
