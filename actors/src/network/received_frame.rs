//! The messages between subtasks of two workers, and the reader that puts their records into segments.

use super::frame::{Link, MAX_FRAME_BYTES};
use super::network_memory::NetworkMemory;
use super::protocol::{decode_control, encode_control};
use actix::Message;
use serde::{Deserialize, Serialize};
use std::io;
use tidegate_engine::channel::{EdgeId, FrameBuffer, WireBarrier};
use tidegate_engine::error::{Error, Result};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of the longest encoded [`Header`].
const MAX_HEADER_BYTES: usize = 128;

/// The message of a frame between workers.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The attempt of the subtask that sent it.
    pub attempt: u32,
    pub edge: EdgeId,
    /// The subtask that sent it.
    pub from: u32,
    /// The subtask that receives it.
    pub to: u32,
    pub content: Content,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Content {
    /// Records, watermarks and barriers, whose `bytes` follow. After it has processed them, the consumer releases
    /// `releases` segments: those of this frame and of earlier ones.
    Batch { bytes: u32, releases: u32 },
    /// A barrier that overtakes batches.
    Barrier(WireBarrier),
    /// Credit for more records, and the channel's window.
    Credit { records: u32, window: u32 },
    /// Segments that are free again, and the number that the consumer's worker has for each channel.
    Release { segments: u32, window: u32 },
}

impl Header {
    /// Sends this message, and the records that it announces.
    pub fn send(&self, link: &Link, records: Option<FrameBuffer>) -> Result {
        link.send_with(encode_control(self)?, records);
        Ok(())
    }
}

/// A frame that has arrived for a subtask of this process. The subtask decodes it on its thread.
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[repr(align(64))]
pub struct ReceivedFrame {
    pub(crate) header: Header,
    /// The records of a batch.
    pub(crate) records: Option<Received>,
}

impl ReceivedFrame {
    /// Reads the next frame. `link` leads back to its sender.
    pub(crate) async fn read(
        from: &mut (impl AsyncRead + Unpin),
        network: &NetworkMemory,
        link: &Link,
    ) -> Result<Self> {
        let mut header = [0; MAX_HEADER_BYTES];
        let length = from.read_u32_le().await.map_err(read_error)?;
        let header = header.get_mut(..length as usize).ok_or_else(too_long)?;
        from.read_exact(header).await.map_err(read_error)?;
        let header: Header = decode_control(header)?;

        let Content::Batch { bytes, releases } = header.content else {
            return Ok(ReceivedFrame { header, records: None });
        };
        let frame = read_records(from, bytes as usize, network).await?;

        // This message goes back to the producer when the subtask drops the records.
        let release = Header {
            from: header.to,
            to: header.from,
            content: Content::Release { segments: releases, window: network.channel_segments() },
            ..header
        };
        let _release = (releases > 0).then(|| Release(release, link.clone()));
        Ok(ReceivedFrame { header, records: Some(Received { frame, _release }) })
    }

    /// Returns the edge of the two subtasks.
    pub(crate) fn edge(&self) -> EdgeId {
        self.header.edge
    }
}

/// Reads the records of a batch directly into segments.
async fn read_records(
    from: &mut (impl AsyncRead + Unpin),
    bytes: usize,
    network: &NetworkMemory,
) -> Result<FrameBuffer> {
    if bytes > MAX_FRAME_BYTES {
        return Err(too_long());
    }

    let mut frame = network.frame();
    while frame.len() < bytes {
        let missing = bytes - frame.len();
        let room = frame.room();
        let count = missing.min(room.len());
        from.read_exact(&mut room[..count]).await.map_err(read_error)?;
        frame.advance(count);
    }
    Ok(frame)
}

fn too_long() -> Error {
    Error::internal("damaged frame: it is too long")
}

fn read_error(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::external("it was closed"),
        _ => Error::external(error),
    }
}

/// The records of a batch that has arrived. Dropping them tells the producer that their segments are free.
#[derive(Debug)]
pub(crate) struct Received {
    frame: FrameBuffer,
    /// Declared after the frame, so that the segments are back in the pool before the producer sends more.
    _release: Option<Release>,
}

impl From<FrameBuffer> for Received {
    fn from(frame: FrameBuffer) -> Self {
        Received { frame, _release: None }
    }
}

impl AsRef<FrameBuffer> for Received {
    fn as_ref(&self) -> &FrameBuffer {
        &self.frame
    }
}

/// Sends its message when it is dropped.
#[derive(Debug)]
struct Release(Header, Link);

impl Drop for Release {
    fn drop(&mut self) {
        if let Err(error) = self.0.send(&self.1, None) {
            tracing::error!("could not release segments to a worker: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use actix::System;

    fn header(content: Content) -> Header {
        Header { attempt: 3, edge: EdgeId(7), from: 1, to: 2, content }
    }

    #[test]
    fn frames_arrive_whole_through_a_narrow_connection_and_are_released_when_dropped() {
        System::new().block_on(async {
            let (sender, receiver) =
                (NetworkMemory::new(1 << 20, 1), NetworkMemory::new(1 << 20, 2));
            let (near, mut far) = tokio::io::duplex(1000);
            let link = Link::over(Box::new(near));
            let sizes = [10, 200_000, 65_536, 1];
            let bytes = |size: u32| (0..size).map(|n| (n % 251) as u8).collect::<Vec<_>>();
            for size in sizes {
                let mut frame = sender.frame();
                frame.extend(&bytes(size));
                let releases = if size == 1 { 7 } else { 0 };
                let batch = header(Content::Batch { bytes: size, releases });
                batch.send(&link, Some(frame)).expect("encodes");
            }
            let (back, mut answers) = Link::without_connection();
            let mut held_frames = Vec::new();
            for size in sizes {
                let received =
                    ReceivedFrame::read(&mut far, &receiver, &back).await.expect("is sound");
                let frame = received.records.as_ref().expect("it is a batch").as_ref();
                assert!(frame.segments().flatten().eq(&bytes(size)));
                held_frames.push(received);
            }
            assert_eq!((sender.stats().in_use, receiver.stats().in_use), (0, 7));
            assert!(answers.is_empty(), "nothing is processed yet");
            drop(held_frames);
            assert_eq!(receiver.stats().in_use, 0);
            let answer = answers.try_recv().expect("the last frame asks for it");
            let answer: Vec<u8> = answer.parts().flatten().copied().collect();
            let answer = ReceivedFrame::read(&mut &answer[..], &sender, &link).await;
            let Header { attempt, from, to, content, .. } = answer.expect("is sound").header;
            assert_eq!((attempt, from, to), (3, 2, 1));
            assert!(matches!(content, Content::Release { segments: 7, window: 8 }));
            assert!(answers.is_empty());
        });
    }

    #[test]
    fn lengths_beyond_the_limits_are_rejected_before_anything_is_allocated() {
        let (link, mut sent) = Link::without_connection();
        let (bytes, releases) = (u32::MAX, 0);
        header(Content::Batch { bytes, releases }).send(&link, None).expect("encodes");
        let batch = sent.try_recv().expect("was sent").parts().flatten().copied().collect();
        let network = NetworkMemory::new(1 << 20, 1);
        for bytes in [batch, vec![0xff; 4]] {
            let read =
                System::new().block_on(ReceivedFrame::read(&mut &bytes[..], &network, &link));
            assert!(read.expect_err("it lies").to_string().contains("too long"));
        }
        assert_eq!(network.stats().peak_in_use, 0);
    }
}
