//! Reads the frames of another worker.

use super::peers::PeerHello;
use super::send;
use crate::network::frame::Link;
use crate::network::network_memory::NetworkMemory;
use crate::network::protocol::ToMaster;
use crate::network::received_frame::{Content, ReceivedFrame};
use crate::remote::connection::{Frames, Greeting};
use crate::subtask::addresses::SubtaskAddresses;
use std::cell::RefCell;
use std::io::Cursor;
use std::rc::Rc;
use std::sync::Arc;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::Job;
use tokio::io::{AsyncReadExt, BufReader};

/// Delivers the frames of another worker to the subtasks of this one.
pub(super) struct PeerReader {
    pub job: Arc<Job>,
    pub subtasks: SubtaskAddresses,
    /// The latest attempt of each task.
    pub attempts: Rc<RefCell<Vec<u32>>>,
    pub network: NetworkMemory,
    /// The connection back to the other worker.
    pub link: Link,
    pub master: Link,
    pub attempt: u32,
    /// The number of the other worker.
    pub worker: u32,
}

impl PeerReader {
    /// Delivers frames until the connection breaks, and reports that to the master.
    pub async fn run(self, frames: Frames) {
        // The reader of the greeting may have read the first frames, too.
        let frames = frames.into_parts();
        let bytes = Cursor::new(frames.read_buf).chain(frames.io);
        let mut bytes = BufReader::with_capacity(PeerHello::READ_BUFFER_BYTES, bytes);

        let reason = loop {
            let frame = ReceivedFrame::read(&mut bytes, &self.network, &self.link).await;
            if let Err(error) = frame.and_then(|frame| self.deliver(frame)) {
                break error;
            }
        };

        // The master ignores the report if this attempt has ended.
        let worker = self.worker;
        let error =
            Error::external(format_args!("the connection to worker {worker} broke: {reason}"));
        send(&self.master, &ToMaster::Failed { attempt: self.attempt, error });
    }

    fn deliver(&self, frame: ReceivedFrame) -> Result {
        let header = frame.header;
        // A damaged frame may name an unknown edge, for which `tasks_of` would panic.
        if header.edge.0 as usize >= self.job.edges.len() {
            return Err(Error::internal("damaged frame: the job has no such edge"));
        }

        let (producers, consumers) = self.job.tasks_of(header.edge);
        let task = match header.content {
            Content::Batch { .. } | Content::Barrier(_) => consumers,
            Content::Credit { .. } | Content::Release { .. } => producers,
        };
        // The frame was in flight when its pipelined region restarted.
        if self.attempts.borrow().get(task.0 as usize) != Some(&header.attempt) {
            return Ok(());
        }

        // The reader never waits: windows bound what can be in the subtask's mailbox.
        match self.subtasks.local(task, header.to) {
            Some(subtask) => {
                subtask.do_send(frame);
                Ok(())
            }
            None => Err(Error::internal("damaged frame: the subtask is not in this process")),
        }
    }
}
