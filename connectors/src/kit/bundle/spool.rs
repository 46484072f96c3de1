//! The thread that writes segments to the local disk, and the segments that wait there.

use super::{Pack, Segment};
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::mpsc::{Receiver, Sender, channel};
use tidegate_engine::checkpoint::{Checksum, LocalFiles, UploadedFiles};
use tidegate_engine::error::Result;
use tidegate_engine::waker::Waker;

/// The segments of one subtask that are not published yet.
pub(super) struct Spool {
    thread: WriterThread<Pack>,
    written: Receiver<Segment>,
    segments: VecDeque<Segment>,
    /// The number of the oldest segment.
    first: u64,
    pub bytes: u64,
}

impl Spool {
    pub fn start(waker: Waker) -> Result<Self> {
        let (sender, written) = channel();
        let thread = WriterThread::start(
            Packer { written: sender, previous: None, waker: waker.clone() },
            waker,
        )?;
        Ok(Spool { thread, written, segments: VecDeque::new(), first: 0, bytes: 0 })
    }

    pub fn add(&mut self, pack: Pack) -> Result {
        self.thread.write(vec![pack])
    }

    pub fn has_room(&self) -> bool {
        self.thread.has_room()
    }

    /// Returns the number of segments that have reached the disk.
    pub fn poll(&mut self) -> Result<u64> {
        self.thread.pump()?;
        for segment in self.written.try_iter() {
            self.bytes += segment.length;
            self.segments.push_back(segment);
        }
        Ok(self.first + self.segments.len() as u64)
    }

    pub fn get(&self, numbers: Range<u64>) -> impl Iterator<Item = Segment> {
        numbers.map(|number| self.segments[(number - self.first) as usize].clone())
    }

    /// Drops the segments below a number.
    pub fn release(&mut self, end: u64) {
        while self.first < end
            && let Some(segment) = self.segments.pop_front()
        {
            self.first += 1;
            self.bytes -= segment.length;
        }
    }
}

struct Packer {
    written: Sender<Segment>,
    previous: Option<Segment>,
    waker: Waker,
}

impl BlockingWriter<Pack> for Packer {
    fn write(&mut self, packs: &mut Vec<Pack>) -> Result {
        for pack in packs.drain(..) {
            let segment = Segment::store(&pack()?, self.previous.as_ref())?;
            self.previous = Some(segment.clone());

            // An error means that the subtask has ended.
            let _ = self.written.send(segment);
            self.waker.wake();
        }
        Ok(())
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}

/// The segments that a checkpoint holds, by name.
pub(super) struct SegmentFiles {
    pub segments: BTreeMap<String, Segment>,
    pub stored: UploadedFiles,
}

impl LocalFiles for SegmentFiles {
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.segments.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let segment = &self.segments[name];
        segment.read(0..segment.length).map_err(|error| error.to_string())
    }

    fn verify(&self, name: &str, read: Checksum) -> Result<(), String> {
        self.segments[name].checksum.expect(read)
    }

    fn are_rarely_restored(&self) -> bool {
        true
    }

    fn stored(&self) -> &UploadedFiles {
        &self.stored
    }
}
