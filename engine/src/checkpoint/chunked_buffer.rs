//! A byte buffer that grows without moving its content.

use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// The capacity of a chunk, once the buffer needs that much.
const CHUNK_SIZE: usize = 64 * 1024;
/// The size at which the last chunk gets its full capacity at once, instead of being moved four more times.
const GROWTH_LIMIT: usize = 3 * 1024;
/// The number of bytes that are moved to the last chunk at once.
const RECENT_SIZE: usize = 1024;

/// A byte buffer in chunks for one key group of a snapshot. Only small buffers are moved when they grow.
///
/// A `Vec` moves its content each time it outgrows its capacity, and those of all key groups do so within a few turns.
/// With a gigabyte of state, that pauses the stream for tens of milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChunkedBuffer {
    full: Vec<Vec<u8>>,
    /// The number of bytes in `full`.
    in_full: usize,
    last: Vec<u8>,
    /// The latest bytes, few enough to stay in the processor's caches for all key groups at once. Writing each entry to
    /// the end of one of a hundred chunks would wait for memory.
    recent: Vec<u8>,
}

impl ChunkedBuffer {
    /// Returns the number of bytes.
    pub fn len(&self) -> usize {
        self.in_full + self.last.len() + self.recent.len()
    }

    /// Returns `true` if the buffer has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the `Vec` to which the next bytes must be appended.
    #[inline]
    pub fn end(&mut self) -> &mut Vec<u8> {
        if self.recent.len() >= RECENT_SIZE {
            self.flush_recent();
        }
        &mut self.recent
    }

    fn flush_recent(&mut self) {
        if self.last.len() + self.recent.len() > CHUNK_SIZE {
            self.close_last();
            self.last.reserve_exact(CHUNK_SIZE);
        } else if self.last.capacity() < CHUNK_SIZE && self.last.len() >= GROWTH_LIMIT {
            self.last.reserve_exact(CHUNK_SIZE - self.last.len());
        }

        self.last.extend_from_slice(&self.recent);
        self.recent.clear();
    }

    fn close_last(&mut self) {
        if !self.last.is_empty() {
            self.in_full += self.last.len();
            self.full.push(std::mem::take(&mut self.last));
        }
    }

    /// Appends the content of another buffer. Its full chunks are moved, not copied.
    pub fn append(&mut self, other: ChunkedBuffer) {
        // The recent bytes end the buffer, so they must move before `other` can follow them.
        self.flush_recent();

        // Small buffers are copied. Otherwise many of them would become as many tiny chunks.
        if other.full.is_empty() {
            other.iter().for_each(|bytes| self.last.extend(bytes));
            return;
        }

        self.close_last();
        self.in_full += other.in_full;
        self.full.extend(other.full);
        self.last = other.last;
        self.recent = other.recent;
    }

    /// Returns the bytes, chunk by chunk.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let rest = [&self.last, &self.recent].into_iter().filter(|bytes| !bytes.is_empty());
        self.full.iter().chain(rest).map(Vec::as_slice)
    }

    /// Returns all bytes in one slice. Copies them if there are several chunks.
    pub fn joined(&self) -> Cow<'_, [u8]> {
        let mut chunks = self.iter();
        match (chunks.next(), chunks.next()) {
            (None, _) => Cow::Borrowed(&[]),
            (Some(all), None) => Cow::Borrowed(all),
            _ => Cow::Owned(self.iter().collect::<Vec<_>>().concat()),
        }
    }
}

impl From<Vec<u8>> for ChunkedBuffer {
    fn from(last: Vec<u8>) -> Self {
        ChunkedBuffer { last, ..ChunkedBuffer::default() }
    }
}

impl PartialEq for ChunkedBuffer {
    fn eq(&self, other: &Self) -> bool {
        self.joined() == other.joined()
    }
}

impl Eq for ChunkedBuffer {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_buffer_holds_the_bytes_that_were_appended(
            steps in prop::collection::vec(
                (0..3, prop_oneof![0..2 * RECENT_SIZE, 0..2 * CHUNK_SIZE]),
                0..24,
            ),
        ) {
            let (mut buffer, mut model) = (ChunkedBuffer::default(), Vec::<u8>::new());
            for (index, (how, length)) in (0u8..).zip(steps) {
                let bytes = vec![index; length];
                model.extend(&bytes);
                match how {
                    0 => buffer.end().extend(bytes),
                    1 => buffer.append(bytes.into()),
                    _ => {
                        let mut long = ChunkedBuffer::default();
                        let chunks = bytes.chunks(RECENT_SIZE / 2 + 1);
                        chunks.for_each(|chunk| long.end().extend(chunk));
                        buffer.append(long);
                    }
                }
                prop_assert!(buffer.end().len() < RECENT_SIZE);
            }
            prop_assert_eq!(buffer.len(), model.len());
            prop_assert_eq!(buffer.is_empty(), model.is_empty());
            prop_assert!(buffer.joined() == model);
            prop_assert!(buffer.iter().all(|chunk| !chunk.is_empty()));
        }
    }
}
