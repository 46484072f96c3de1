//! Spills the output of an epoch that does not fit into memory: segment by segment into files on this machine,
//! until it is committed. They have no names in their folder, so they vanish with the process. A recovery does not
//! need them, because checkpoints contain copies or links.

use super::committable::{About, Committable, HEADER, Segment, Segments};
use crate::kit::advice::SPILL_DIR;
use crate::kit::failpoints::failpoint;
use crate::kit::writer_thread::BlockingWriter;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tidegate_engine::checkpoint::{Checksum, LinkableFile, LocalFiles, UploadedFiles};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sync::Mutex;

/// While the process has fewer files than this, each segment gets its own, which a checkpoint can link. Later segments of an
/// epoch share one, because the limit of open files is often 1,024.
const MAX_SEPARATE_FILES: usize = 128;

static OPEN_FILES: AtomicUsize = AtomicUsize::new(0);

/// A file that [`OPEN_FILES`] counts.
#[derive(Debug)]
struct SpillFile(File);

impl SpillFile {
    fn create(folder: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let file = tempfile::tempfile_in(folder)?;
        OPEN_FILES.fetch_add(1, Relaxed);
        Ok(SpillFile(file))
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        OPEN_FILES.fetch_sub(1, Relaxed);

        // A checkpoint that has linked the file hardly ever reads it. The next file can have its pages, which are cheaper
        // than fresh ones.
        #[cfg(target_os = "linux")]
        if self.0.metadata().is_ok_and(|data| data.nlink() > 0) {
            _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
}

/// A segment, and its place on the disk.
#[derive(Clone, Debug)]
pub(super) struct SpilledSegment {
    file: Arc<SpillFile>,
    offset: u64,
    pub(super) segment: Segment,
}

impl SpilledSegment {
    /// Writes the segment that follows `previous` in its epoch.
    fn write(folder: &Path, previous: Option<&Self>, bytes: &[u8]) -> io::Result<Self> {
        let (file, offset) = match previous {
            Some(previous) if OPEN_FILES.load(Relaxed) >= MAX_SEPARATE_FILES => {
                (previous.file.clone(), previous.offset + previous.segment.length)
            }
            _ => (Arc::new(SpillFile::create(folder)?), 0),
        };

        file.0.write_all_at(bytes, offset)?;
        Ok(SpilledSegment { file, offset, segment: Segment::of(bytes) })
    }

    fn open(&self) -> SegmentReader {
        let left = self.segment.length as usize;
        SegmentReader { file: self.file.clone(), offset: self.offset, left }
    }

    fn read(&self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut reader = self.open();
        bytes.reserve_exact(reader.left.saturating_sub(bytes.len()));
        bytes.resize(reader.left, 0);
        reader.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

/// Reads one segment. A commit and a checkpoint may read at the same time, so they can't share the file's cursor.
struct SegmentReader {
    file: Arc<SpillFile>,
    offset: u64,
    left: usize,
}

impl Read for SegmentReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(self.left);
        self.file.0.read_exact_at(&mut buffer[..length], self.offset)?;
        self.offset += length as u64;
        self.left -= length;
        Ok(length)
    }
}

#[cold]
fn unwritable(folder: &Path, error: &io::Error) -> Error {
    Error::external(format_args!(
        "output for Kafka that is too much for memory can't be written to {}: {error}; free some space there, or \
         choose another folder with {SPILL_DIR}",
        folder.display()
    ))
}

/// The segments of epochs that are not committed yet, by their names. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Spilled(Arc<Mutex<ByName>>);

type ByName = BTreeMap<String, SpilledSegment>;

impl Spilled {
    /// Adds the segments of a complete epoch.
    pub(super) fn add(&self, about: &About, epoch: Vec<SpilledSegment>) {
        let names = (0..).map(|n| about.segment(n));
        self.0.lock().extend(names.zip(epoch));
    }

    /// Removes committed segments.
    pub(super) fn remove(&self, names: impl IntoIterator<Item = String>) {
        let mut all = self.0.lock();
        for name in names {
            all.remove(&name);
        }
    }

    /// Returns the files that a checkpoint of these committables needs.
    pub(super) fn files(
        &self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        let all = self.0.lock();
        // Most epochs fit into memory. Then no committable needs to be decoded.
        if all.is_empty() {
            return Ok(None);
        }

        let mut files = ByName::new();
        for bytes in committables {
            for name in Committable::decode(bytes.to_vec())?.segments() {
                let found = all.get(&name).cloned().ok_or_else(|| gone(&name))?;
                files.insert(name, found);
            }
        }

        let stored = stored.clone();
        Ok((!files.is_empty()).then(|| Arc::new(Kept { files, stored }) as Arc<dyn LocalFiles>))
    }
}

impl Segments for Spilled {
    fn read(&self, name: &str, spare: Vec<u8>) -> Result<Vec<u8>> {
        let found = self.0.lock().get(name).cloned();
        found.ok_or_else(|| gone(name))?.read(spare).map_err(|error| {
            Error::external(format_args!(
                "output for Kafka that was written to disk can't be read again: {error}"
            ))
        })
    }
}

#[cold]
fn gone(name: &str) -> Error {
    Error::internal(format_args!("'{name}' is gone before it was committed"))
}

/// Segments that a checkpoint copies or links. It keeps their files open until then.
struct Kept {
    files: ByName,
    stored: UploadedFiles,
}

impl LocalFiles for Kept {
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.files.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let spilled = self.files.get(name).ok_or("it is not there")?;
        spilled.read(Vec::new()).map_err(|error| error.to_string())
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read>, String> {
        let spilled = self.files.get(name).ok_or("it is not there")?;
        Ok(Box::new(spilled.open()))
    }

    fn verify(&self, name: &str, read: Checksum) -> Result<(), String> {
        self.files.get(name).ok_or("it is not there")?.segment.checksum.expect(read)
    }

    fn linkable(&self, name: &str) -> Option<LinkableFile<'_>> {
        let SpilledSegment { file, segment: Segment { length, checksum }, .. } =
            self.files.get(name)?;
        let is_alone = file.0.metadata().ok()?.len() == *length;
        is_alone.then_some(LinkableFile { file: &file.0, length: *length, checksum: *checksum })
    }

    fn are_rarely_restored(&self) -> bool {
        true
    }

    fn stored(&self) -> &UploadedFiles {
        &self.stored
    }
}

/// Writes segments on a separate thread, because a commit on the sink's thread can take long.
pub(super) struct Spiller {
    folder: PathBuf,
    open: Vec<SpilledSegment>,
    closed: Closed,
}

/// The segments of complete epochs, oldest first.
pub(super) type Closed = Arc<Mutex<VecDeque<Vec<SpilledSegment>>>>;

impl Spiller {
    pub(super) fn new(folder: PathBuf, closed: Closed) -> Self {
        Spiller { folder, open: Vec::new(), closed }
    }
}

impl BlockingWriter for Spiller {
    fn write(&mut self, buffer: &mut Vec<u8>) -> Result {
        failpoint!("kafka_sink::before_spill");
        let written = SpilledSegment::write(&self.folder, self.open.last(), &buffer[HEADER..]);
        self.open.push(written.map_err(|error| unwritable(&self.folder, &error))?);
        failpoint!("kafka_sink::after_spill");
        Ok(())
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        self.closed.lock().push_back(std::mem::take(&mut self.open));
        Ok(Vec::new())
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::committable::Owner;
    use super::*;

    fn about(checkpoint: u64) -> About {
        About { slot: 1, checkpoint, owner: Owner(5), records: 2 }
    }

    /// Spills an epoch and returns its committable.
    fn spill(spiller: &mut Spiller, spilled: &Spilled, id: u64, texts: &[&str]) -> Vec<u8> {
        for text in texts {
            let mut buffer = Committable::buffer();
            buffer.extend(text.bytes());
            spiller.write(&mut buffer).unwrap();
        }
        spiller.prepare().unwrap();
        let epoch = spiller.closed.lock().pop_front().unwrap();
        let segments = Vec::from_iter(epoch.iter().map(|spilled| spilled.segment));
        let committable = Committable::close(Committable::buffer(), about(id), &segments);
        spilled.add(&about(id), epoch);
        committable
    }

    #[test]
    fn segments_stay_readable_until_commit_and_while_a_checkpoint_copies_them() {
        let folder = tempfile::tempdir().unwrap();
        let spilled = Spilled::default();
        let mut spiller = Spiller::new(folder.path().to_owned(), Closed::default());
        let first = spill(&mut spiller, &spilled, 7, &["one", "four"]);
        let second = spill(&mut spiller, &spilled, 8, &["one", "four"]);
        assert_eq!(folder.path().read_dir().unwrap().count(), 0, "the files have no names");
        assert_eq!(spilled.read(&about(7).segment(1), vec![9; 2]).unwrap(), b"four");
        let kept = spilled.files(&[&first, &second], &UploadedFiles::default());
        let kept = kept.unwrap().unwrap();
        assert_eq!(kept.names().unwrap().len(), 4);
        spilled.remove(Committable::decode(first.clone()).unwrap().segments());
        assert!(spilled.read(&about(7).segment(1), Vec::new()).is_err());
        assert_eq!(spilled.read(&about(8).segment(0), vec![9; 20]).unwrap(), b"one");
        assert_eq!(kept.read(&about(7).segment(1)).unwrap(), b"four");
        let missing = spilled.files(&[&first], &UploadedFiles::default());
        assert!(missing.is_err(), "a checkpoint needs every segment");
    }

    #[test]
    fn only_segments_with_their_own_file_can_be_linked() {
        let folder = tempfile::tempdir().unwrap();
        let spilled = Spilled::default();
        let mut spiller = Spiller::new(folder.path().to_owned(), Closed::default());
        let texts = Vec::from_iter((0..MAX_SEPARATE_FILES + 5).map(|n| n.to_string()));
        let epoch =
            spill(&mut spiller, &spilled, 7, &Vec::from_iter(texts.iter().map(String::as_str)));
        assert_eq!(OPEN_FILES.load(Relaxed), MAX_SEPARATE_FILES);

        let kept = spilled.files(&[&epoch], &UploadedFiles::default()).unwrap().unwrap();
        for (n, text) in texts.iter().enumerate() {
            let name = about(7).segment(n);
            assert_eq!(kept.read(&name).unwrap(), text.as_bytes());

            let linkable = kept
                .linkable(&name)
                .map(|LinkableFile { length, checksum, .. }| Segment { length, checksum });
            let has_own_file = n + 1 < MAX_SEPARATE_FILES;
            assert_eq!(linkable, has_own_file.then(|| Segment::of(text.as_bytes())), "{n}");
        }

        drop((kept, spilled));
        assert_eq!(OPEN_FILES.load(Relaxed), 0);
    }

    #[test]
    fn an_error_names_the_folder_that_can_not_be_created() {
        let mut spiller = Spiller::new("/dev/null/spill".into(), Closed::default());
        let error = spiller.write(&mut Committable::buffer()).unwrap_err();
        assert!(error.message().contains("/dev/null/spill"), "{error}");
        assert!(error.message().contains(".spill_dir"), "{error}");
    }
}
