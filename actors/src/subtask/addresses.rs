//! The addresses of an attempt's subtasks.

use crate::network::frame::RemoteSubtask;
use crate::protocol::{CheckpointEvent, Exited, Opened, Order};
use crate::subtask::SubtaskActor;
use actix::prelude::*;
use parking_lot::RwLock;
use std::sync::Arc;
use tidegate_engine::graph::TaskId;

/// The address of a subtask.
#[derive(Clone)]
pub enum Mailbox {
    /// An actor of this process.
    Here(Addr<SubtaskActor>),
    /// A subtask of another process.
    There(RemoteSubtask),
}

impl Mailbox {
    /// Sends an order. Orders to a subtask that has ended are dropped: the supervisor handles its end.
    pub(crate) fn order(&self, order: Order) {
        match self {
            Mailbox::Here(subtask) => subtask.do_send(order),
            Mailbox::There(subtask) => subtask.order(order),
        }
    }
}

/// The addresses of subtasks, by task and number.
pub(crate) type Mailboxes = Vec<Vec<Mailbox>>;

/// The addresses of an attempt's subtasks. Clones share them. It is empty until all subtasks exist.
#[derive(Clone, Default)]
pub struct SubtaskAddresses(Arc<RwLock<Arc<Mailboxes>>>);

impl SubtaskAddresses {
    /// Sets the addresses of the subtasks of some tasks. Must be called before any of them starts.
    pub(crate) fn set(&self, tasks: impl IntoIterator<Item = (TaskId, Vec<Mailbox>)>) {
        let mut mailboxes = self.0.write();
        let changed = Arc::make_mut(&mut mailboxes);
        for (TaskId(task), subtasks) in tasks {
            let task = task as usize;
            changed.resize_with(changed.len().max(task + 1), Vec::new);
            changed[task] = subtasks;
        }
    }

    /// Returns the current addresses. Those of a subtask's own pipelined region don't change while it runs.
    pub(crate) fn now(&self) -> Arc<Mailboxes> {
        self.0.read().clone()
    }

    /// Returns the actor of a subtask in this process. `None` for subtasks of other processes, and before they exist.
    pub(crate) fn local(&self, TaskId(task): TaskId, number: u32) -> Option<Addr<SubtaskActor>> {
        match self.now().get(task as usize)?.get(number as usize)? {
            Mailbox::Here(subtask) => Some(subtask.clone()),
            Mailbox::There(_) => None,
        }
    }

    /// Sends an order to all subtasks that exist.
    pub(crate) fn order_all(&self, order: &Order) {
        for subtask in self.now().iter().flatten() {
            subtask.order(order.clone());
        }
    }

    /// Sends an order to the first `max` subtasks of a task.
    pub(crate) fn order(&self, TaskId(task): TaskId, max: usize, order: &Order) {
        for subtask in self.now().get(task as usize).into_iter().flatten().take(max) {
            subtask.order(order.clone());
        }
    }
}

/// The receivers of a subtask's reports. They may forward them to another process.
#[derive(Clone)]
pub struct Reports {
    /// Receives the report that the subtask is ready.
    pub opened: Recipient<Opened>,
    /// Receives the report that the subtask has ended.
    pub exited: Recipient<Exited>,
    /// Receives checkpoint events; `None` if the job takes no checkpoints.
    pub checkpoint: Option<Recipient<CheckpointEvent>>,
}
