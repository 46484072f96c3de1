//! The segments that hold a worker's frames, and their division among its channels.
//!
//! Each channel to or from another worker has a *window*: an equal part of the segments, or less if its other end has fewer.
//! A producer sends no more segments than that until the consumer releases them. So the reader of a connection always finds
//! a free segment, and no channel takes the memory of another one.

use tidegate_engine::channel::{FRAME_BYTES, FrameBuffer};
use tidegate_engine::memory::{MemoryManager, NetworkBufferPool, NetworkBufferStats};

/// The size of a segment. Each one costs the reader a system call.
pub const SEGMENT_BYTES: usize = 64 << 10;

/// The largest window: 16 MiB. A longer queue makes no channel faster, and delays barriers.
const MAX_CHANNEL_SEGMENTS: usize = 256;

/// The size of a segment outside of workers, where only tests encode batches. Many records cross its end.
const TEST_SEGMENT_BYTES: usize = 1 << 10;

/// The network memory of a worker. Clones share it. Segments are allocated when they are first needed.
#[derive(Clone, Debug)]
pub struct NetworkMemory {
    memory: MemoryManager,
    pool: NetworkBufferPool,
    channel_segments: u32,
}

impl Default for NetworkMemory {
    /// Returns the memory of a process without connections: it pools nothing.
    fn default() -> Self {
        Self::with_segments(TEST_SEGMENT_BYTES, 0, 0)
    }
}

impl NetworkMemory {
    /// Divides `bytes` among `channels`. Each channel gets at least one segment, even if that takes more.
    pub(crate) fn new(bytes: u64, channels: u64) -> Self {
        let channels = channels.max(1) as usize;
        let segments = (bytes as usize / SEGMENT_BYTES).max(channels);
        let window = (segments / channels).min(MAX_CHANNEL_SEGMENTS);
        Self::with_segments(SEGMENT_BYTES, segments, window as u32)
    }

    fn with_segments(size: usize, segments: usize, channel_segments: u32) -> Self {
        let memory = MemoryManager::new(segments * size);
        let pool = memory.network_buffer_pool(size, 0, segments.max(1));
        NetworkMemory {
            pool: pool.expect("a pool without a minimum allocates nothing"),
            memory,
            channel_segments,
        }
    }

    /// Returns an empty frame.
    pub(crate) fn frame(&self) -> FrameBuffer {
        FrameBuffer::new(&self.pool)
    }

    /// Returns the number of segments that this worker has for each channel.
    pub(crate) fn channel_segments(&self) -> u32 {
        self.channel_segments
    }

    pub(crate) fn stats(&self) -> NetworkBufferStats {
        self.pool.stats()
    }

    /// Returns the bytes of all segments that were allocated, in use or not.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        let stats = self.memory.stats();
        (stats.current_usage + stats.pooled_bytes) as u64
    }
}

/// The segments that a producer may send over one channel.
#[derive(Debug)]
pub(crate) struct SegmentWindow {
    size: u32,
    /// Segments that were sent and not released yet.
    in_flight: u32,
    /// The used segments whose release no frame has requested yet: fewer than half of the window.
    unrequested: u32,
}

impl Default for SegmentWindow {
    /// Returns the window that every consumer has. Its first release names the real size.
    fn default() -> Self {
        SegmentWindow { size: 1, in_flight: 0, unrequested: 0 }
    }
}

impl SegmentWindow {
    /// Returns the size that the next frame may have; 0 while the window is full.
    pub fn max_frame_bytes(&self) -> usize {
        // With half of the window, one frame is on its way while the consumer processes another.
        let free = self.size.saturating_sub(self.in_flight).min(self.half());
        (free as usize * SEGMENT_BYTES).min(FRAME_BYTES)
    }

    /// Counts a frame that is sent. Returns the segments that the consumer must release after it.
    pub fn send(&mut self, segments: u32) -> u32 {
        self.in_flight += segments;
        self.unrequested += segments;
        if self.unrequested < self.half() {
            return 0;
        }
        std::mem::take(&mut self.unrequested)
    }

    /// Counts segments that the consumer has released, and sets the size on which both ends agree.
    pub fn release(&mut self, segments: u32, size: u32) {
        self.in_flight = self.in_flight.saturating_sub(segments);
        self.size = size.max(1);
    }

    fn half(&self) -> u32 {
        self.size.div_ceil(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    #[test]
    fn channels_get_equal_parts_of_at_least_one_segment() {
        let divided = |megabytes: u64, channels| {
            let network = NetworkMemory::new(megabytes << 20, channels);
            assert_eq!(network.allocated_bytes(), 0);
            (network.stats().max, network.channel_segments())
        };
        assert_eq!(divided(25, 18), (400, 22));
        assert_eq!(divided(1000, 2), (16_000, 256));
        assert_eq!(divided(1, 100), (100, 1));
        assert_eq!(divided(0, 0), (1, 1));
    }

    proptest! {
        #[test]
        fn a_window_is_never_exceeded_and_opens_when_all_frames_are_processed(
            size in 1u32..40,
            steps in prop::collection::vec(prop::option::of(1usize..20), 0..200),
        ) {
            let mut window = SegmentWindow::default();
            // The segments of each frame at the consumer, and the number that it releases.
            let mut frames: VecDeque<(u32, u32)> = VecDeque::new();
            for step in steps {
                let allowed = window.max_frame_bytes() / SEGMENT_BYTES;
                prop_assert!(allowed > 0 || !frames.is_empty(), "it waits for ever");
                if let Some(wanted) = step.filter(|_| allowed > 0) {
                    let segments = wanted.min(allowed) as u32;
                    frames.push_back((segments, window.send(segments)));
                } else if let Some((_, releases @ 1..)) = frames.pop_front() {
                    window.release(releases, size);
                }
                prop_assert!(frames.iter().map(|frame| frame.0).sum::<u32>() <= size);
            }
        }
    }
}
