//! Frames on the connections of a job's processes, and the task that writes them.
//!
//! A frame is `length u32 | message`, in little-endian order. The length is checked before anything is allocated. Between
//! workers, the segments of a batch follow its message: see `received_frame.rs`.

use super::protocol::{ToWorker, WireOrder, encode_control};
use crate::protocol::Order;
use std::io::{self, IoSlice};
use tidegate_engine::channel::{FRAME_BYTES, FrameBuffer, LONGEST_RECORD};
use tidegate_engine::graph::TaskId;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::AbortHandle;
use tokio_util::codec::LengthDelimitedCodec;

/// The size of the longest frame: a batch with one very long record.
pub(crate) const MAX_FRAME_BYTES: usize = FRAME_BYTES + LONGEST_RECORD + (1 << 16);

/// The number of frames that may be written together.
const MAX_FRAMES_PER_WRITE: usize = 64;

/// Returns the decoder that splits a stream of bytes into frames.
pub(crate) fn codec() -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder()
        .little_endian()
        .length_field_length(4)
        .max_frame_length(MAX_FRAME_BYTES)
        .new_codec()
}

/// A frame that waits to be written.
#[derive(Debug)]
pub(crate) struct Frame {
    /// The message, with its length.
    message: Vec<u8>,
    records: Option<FrameBuffer>,
}

impl Frame {
    /// Returns the bytes of the frame, in their order.
    pub fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let segments = self.records.iter().flat_map(FrameBuffer::segments);
        std::iter::once(&self.message[..]).chain(segments)
    }

    fn len(&self) -> usize {
        self.message.len() + self.records.as_ref().map_or(0, FrameBuffer::len)
    }
}

/// The sending end of a connection. Frames that are sent after the connection has closed are dropped: its reader
/// notices the end, and fails the attempt.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    frames: UnboundedSender<Frame>,
    /// The task that writes; `None` without a connection.
    writer: Option<AbortHandle>,
}

impl Link {
    /// Returns a link without a connection, and the receiver of its frames.
    pub(crate) fn without_connection() -> (Self, UnboundedReceiver<Frame>) {
        let (frames, sent) = unbounded_channel();
        (Link { frames, writer: None }, sent)
    }

    /// Closes the connection without sending the frames that still wait: if the other end no longer reads, that would
    /// take forever.
    pub fn abort(&self) {
        if let Some(writer) = &self.writer {
            writer.abort();
        }
    }

    /// Sends a message whose first four bytes are free for its length.
    pub fn send(&self, message: Vec<u8>) {
        self.send_with(message, None);
    }

    /// Sends such a message, and the records that follow it.
    pub fn send_with(&self, mut message: Vec<u8>, records: Option<FrameBuffer>) {
        let length = (message.len() - 4) as u32;
        message[..4].copy_from_slice(&length.to_le_bytes());
        let _ = self.frames.send(Frame { message, records });
    }

    /// Returns a link that sends over `connection`, in a task of this thread.
    pub fn over(mut connection: Box<dyn AsyncWrite + Unpin>) -> Self {
        let (sender, frames) = unbounded_channel();
        let writer = actix_rt::spawn(async move {
            // The reader of the same connection reports errors.
            let _ = write_frames(frames, &mut connection).await;
            let _ = connection.shutdown().await;
        });
        Link { frames: sender, writer: Some(writer.abort_handle()) }
    }
}

/// Writes frames in their order: all that wait with one vectored call, as far as the connection takes them.
async fn write_frames(
    mut frames: UnboundedReceiver<Frame>,
    to: &mut Box<dyn AsyncWrite + Unpin>,
) -> io::Result<()> {
    let mut waiting = Vec::new();
    while frames.recv_many(&mut waiting, MAX_FRAMES_PER_WRITE).await > 0 {
        let mut written = 0;
        while !waiting.is_empty() {
            let mut parts: Vec<IoSlice<'_>> =
                waiting.iter().flat_map(Frame::parts).map(IoSlice::new).collect();
            let mut rest = &mut parts[..];
            IoSlice::advance_slices(&mut rest, written);
            match to.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => written += count,
            }

            // The receiver may release a frame now, so its segments must be free for the next one.
            let mut complete = 0;
            while let Some(frame) = waiting.get(complete).filter(|frame| frame.len() <= written) {
                written -= frame.len();
                complete += 1;
            }
            waiting.drain(..complete);
        }

        // TLS may still buffer the last bytes.
        to.flush().await?;
    }
    Ok(())
}

/// A subtask of another process.
#[derive(Clone, Debug)]
pub struct RemoteSubtask {
    pub(crate) link: Link,
    pub(crate) attempt: u32,
    pub(crate) task: TaskId,
    pub(crate) number: u32,
}

impl RemoteSubtask {
    /// Sends an order to the subtask, through its worker.
    pub(crate) fn order(&self, order: Order) {
        let order = ToWorker::Order {
            attempt: self.attempt,
            task: self.task.0,
            subtask: self.number,
            order: WireOrder::from(order),
        };
        match encode_control(&order) {
            Ok(frame) => self.link.send(frame),
            Err(error) => tracing::error!("could not send an order to a worker: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tokio_util::bytes::BytesMut;
    use tokio_util::codec::Decoder;

    proptest! {
        #[test]
        fn any_bytes_are_frames_or_errors(bytes: Vec<u8>) {
            let mut buffer = BytesMut::from(&bytes[..]);
            let mut codec = codec();
            while let Ok(Some(_)) = codec.decode(&mut buffer) {}
            prop_assert!(buffer.capacity() <= MAX_FRAME_BYTES + bytes.len() + 64);
        }
    }

    #[test]
    fn a_length_beyond_the_limit_is_rejected_before_anything_is_allocated() {
        let mut buffer = BytesMut::from(&u32::MAX.to_le_bytes()[..]);
        assert!(codec().decode(&mut buffer).is_err());
        assert!(buffer.capacity() < 1024);
    }
}
