//! The border between a subtask and those of other processes. Messages are encoded and decoded on the subtask's thread.

use super::frame::RemoteSubtask;
use super::network_memory::{NetworkMemory, SegmentWindow};
use super::received_frame::{Content, Header, Received, ReceivedFrame};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate_engine::channel::{AnyBatch, EdgeId, EncodedBatch, FRAME_BYTES, FrameBuffer, Message};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::job::Job;

/// Encodes the messages that a subtask sends to other processes, and decodes those that it receives.
pub(crate) struct Border {
    job: Arc<Job>,
    network: NetworkMemory,
    /// The windows of the channels that have sent a batch, by edge and consumer.
    windows: BTreeMap<(EdgeId, u32), SegmentWindow>,
    /// The first message that could not be sent.
    failed: Option<Error>,
}

/// A message that is ready to be sent.
struct Encoded {
    from: u32,
    content: Content,
    records: Option<FrameBuffer>,
    /// The batch, with the records that did not fit.
    rest: Option<AnyBatch>,
}

impl Border {
    pub fn new(job: Arc<Job>, network: NetworkMemory) -> Self {
        Border { job, network, windows: BTreeMap::new(), failed: None }
    }

    /// Returns `false` while the window of a channel to another process is full.
    pub fn can_send(&self, edge: EdgeId, to: u32) -> bool {
        self.windows.get(&(edge, to)).is_none_or(|window| window.max_frame_bytes() > 0)
    }

    /// Sends a message to subtask `to` at the other end of `edge`. Returns the batch, with the records that did not fit
    /// into one frame. An error is kept for [`Border::take_error`], because a chain can't fail in the middle of its turn.
    pub fn send(
        &mut self,
        remote: &RemoteSubtask,
        edge: EdgeId,
        to: u32,
        message: Message,
    ) -> Option<AnyBatch> {
        let sent = self.try_send(remote, edge, to, message);
        self.keep_error(sent).flatten()
    }

    /// Returns the reason why a message could not be sent.
    pub fn take_error(&mut self) -> Result {
        self.failed.take().map_or(Ok(()), Err)
    }

    fn keep_error<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.failed.get_or_insert(error)).ok()
    }

    fn try_send(
        &mut self,
        remote: &RemoteSubtask,
        edge: EdgeId,
        to: u32,
        message: Message,
    ) -> Result<Option<AnyBatch>> {
        let is_batch = matches!(message, Message::Batch { .. });
        let mut window = is_batch.then(|| self.windows.entry((edge, to)).or_default());
        let max_bytes = window.as_ref().map_or(0, |window| window.max_frame_bytes());
        let mut encoded = encode(&self.job, &self.network, edge, message, max_bytes)?;

        // The batch counts against its window, and tells the consumer how many segments to release after it.
        if let (Content::Batch { releases, .. }, Some(window), Some(records)) =
            (&mut encoded.content, &mut window, &encoded.records)
        {
            *releases = window.send(records.segments().len() as u32);
        }

        let header = Header {
            attempt: remote.attempt,
            edge,
            from: encoded.from,
            to,
            content: encoded.content,
        };
        header.send(&remote.link, encoded.records)?;
        Ok(encoded.rest)
    }

    /// Reads a message; `None` if it only has released segments. The records of a batch stay encoded.
    pub fn receive(
        &mut self,
        ReceivedFrame { header, records }: ReceivedFrame,
    ) -> Result<Option<Message>> {
        let Header { edge, from, .. } = header;
        Ok(Some(match header.content {
            Content::Batch { .. } => {
                let records = records.ok_or_else(|| Error::internal("a batch without bytes"))?;
                let (batch, barrier) = EncodedBatch::open(records)?;
                Message::Batch { from, batch: Box::new(batch), barrier }
            }
            Content::Barrier(barrier) => Message::Barrier { from, barrier: barrier.into() },
            Content::Credit { records, window } => {
                Message::Credit { from, records, window, buffers: Vec::new() }
            }
            Content::Release { segments, window } => {
                let size = window.min(self.network.channel_segments());
                if let Some(window) = self.windows.get_mut(&(edge, from)) {
                    window.release(segments, size);
                }
                return Ok(None);
            }
        }))
    }

    /// Encodes and decodes a message, as if it went to another process. Returns the batch, too, as [`Border::send`] does.
    pub fn there_and_back(
        &mut self,
        edge: EdgeId,
        to: u32,
        message: Message,
    ) -> (Option<Message>, Option<AnyBatch>) {
        let encoded = encode(&self.job, &self.network, edge, message, FRAME_BYTES);
        let received = encoded.and_then(|encoded| {
            let header =
                Header { attempt: 0, edge, from: encoded.from, to, content: encoded.content };
            let records = encoded.records.map(Received::from);
            Ok((self.receive(ReceivedFrame { header, records })?, encoded.rest))
        });
        self.keep_error(received).unwrap_or_default()
    }
}

/// Encodes a message. Of a batch, it takes the records that fit into `max_bytes`.
fn encode(
    job: &Job,
    network: &NetworkMemory,
    edge: EdgeId,
    message: Message,
    max_bytes: usize,
) -> Result<Encoded> {
    let (from, content, records, rest) = match message {
        Message::Batch { from, mut batch, .. } => {
            let mut frame = network.frame();
            job.wire(edge)?.encode(&mut batch, &mut frame, max_bytes)?;
            // `try_send` sets `releases`, from the window of the channel.
            let content = Content::Batch { bytes: frame.len() as u32, releases: 0 };
            (from, content, Some(frame), Some(batch))
        }
        // The other process fills its own batches, so it needs no empty ones.
        Message::Credit { from, records, window, .. } => {
            (from, Content::Credit { records, window }, None, None)
        }
        Message::Barrier { from, barrier } => (from, Content::Barrier(barrier.into()), None, None),
    };
    Ok(Encoded { from, content, records, rest })
}
