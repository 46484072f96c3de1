//! Bytes on their way between processes, in segments of one size.

use crate::memory::{NetworkBuffer, NetworkBufferPool};
use std::fmt;
use std::ops::Range;

/// A sequence of bytes that fills one segment after the other. The segments return to their pool when it is dropped.
pub struct FrameBuffer {
    pool: NetworkBufferPool,
    segment_bytes: usize,
    segments: Vec<FrameSegment>,
    len: usize,
}

enum FrameSegment {
    Pooled(NetworkBuffer),
    /// The pool was empty. Senders prevent this, except for a record that needs more segments than its channel has.
    Extra(Box<[u8]>),
}

impl FrameSegment {
    fn bytes(&self) -> &[u8] {
        match self {
            FrameSegment::Pooled(bytes) => bytes,
            FrameSegment::Extra(bytes) => bytes,
        }
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            FrameSegment::Pooled(bytes) => bytes,
            FrameSegment::Extra(bytes) => bytes,
        }
    }
}

impl FrameBuffer {
    /// Creates an empty buffer that takes its segments from `pool`.
    pub fn new(pool: &NetworkBufferPool) -> Self {
        FrameBuffer {
            pool: pool.clone(),
            segment_bytes: pool.buffer_size(),
            segments: Vec::new(),
            len: 0,
        }
    }

    /// Returns the number of written bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if nothing is written.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the size of each segment.
    pub(super) fn segment_bytes(&self) -> usize {
        self.segment_bytes
    }

    /// Appends bytes.
    pub fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = self.room();
            let (first, rest) = bytes.split_at(room.len().min(bytes.len()));
            room[..first.len()].copy_from_slice(first);
            self.advance(first.len());
            bytes = rest;
        }
    }

    /// Returns the free part of the last segment. Adds a segment if that one is full.
    pub fn room(&mut self) -> &mut [u8] {
        let (index, offset) = self.locate(self.len);
        if index == self.segments.len() {
            self.segments.push(match self.pool.try_acquire() {
                Some(buffer) => FrameSegment::Pooled(buffer),
                None => FrameSegment::Extra(vec![0; self.segment_bytes].into()),
            });
        }
        &mut self.segments[index].bytes_mut()[offset..]
    }

    /// Adds the first `count` bytes of the room to the written ones.
    pub fn advance(&mut self, count: usize) {
        self.len = (self.len + count).min(self.segments.len() * self.segment_bytes);
    }

    /// Returns the written bytes of each segment.
    pub fn segments(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.parts(0..self.len)
    }

    /// Returns a range of the written bytes. If it spans several segments, it is copied to `scratch`.
    pub(super) fn slice<'a>(&'a self, range: Range<usize>, scratch: &'a mut Vec<u8>) -> &'a [u8] {
        let mut parts = self.parts(range.clone());
        if parts.len() <= 1 {
            return parts.next().unwrap_or_default();
        }

        scratch.clear();
        scratch.reserve(range.len());
        parts.for_each(|part| scratch.extend_from_slice(part));
        scratch
    }

    fn parts(&self, range: Range<usize>) -> impl ExactSizeIterator<Item = &[u8]> {
        let size = self.segment_bytes;
        (range.start / size..range.end.div_ceil(size)).map(move |index| {
            let first = index * size;
            let within = range.start.saturating_sub(first)..(range.end - first).min(size);
            &self.segments[index].bytes()[within]
        })
    }

    /// Returns the segment of a position, and the offset in it.
    fn locate(&self, position: usize) -> (usize, usize) {
        (position / self.segment_bytes, position % self.segment_bytes)
    }
}

impl AsRef<FrameBuffer> for FrameBuffer {
    fn as_ref(&self) -> &FrameBuffer {
        self
    }
}

impl fmt::Debug for FrameBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameBuffer").field("len", &self.len).finish_non_exhaustive()
    }
}
