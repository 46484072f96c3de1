//! Spills the output of an epoch that does not fit into memory: segment by segment into a file on this machine,
//! until it is committed. The file has no name in its folder, so it vanishes with the process. A recovery does not
//! need it, because checkpoints contain copies.

use super::committable::{About, Committable, HEADER, Segment, Segments};
use crate::kit::advice::SPILL_DIR;
use crate::kit::failpoints::failpoint;
use crate::kit::writer_thread::BlockingWriter;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tidegate_engine::checkpoint::{LocalFiles, UploadedFiles};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sync::Mutex;

/// The spilled segments of one epoch.
#[derive(Debug)]
pub(super) struct EpochFile {
    file: File,
    pub(super) segments: Vec<Segment>,
}

impl EpochFile {
    fn create(folder: &Path) -> Result<Self> {
        let created = std::fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
        let file = created.map_err(|error| unwritable(folder, &error))?;
        Ok(EpochFile { file, segments: Vec::new() })
    }

    fn append(&mut self, folder: &Path, bytes: &[u8]) -> Result {
        self.file.write_all(bytes).map_err(|error| unwritable(folder, &error))?;
        self.segments.push(Segment::of(bytes));
        Ok(())
    }

    fn open(self: &Arc<Self>, n: usize) -> SegmentReader {
        let offset = self.segments.iter().take(n).map(|segment| segment.length).sum();
        let left = self.segments.get(n).map_or(0, |segment| segment.length as usize);
        SegmentReader { epoch: self.clone(), offset, left }
    }

    fn read(self: &Arc<Self>, n: usize, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut reader = self.open(n);
        bytes.reserve_exact(reader.left.saturating_sub(bytes.len()));
        bytes.resize(reader.left, 0);
        reader.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

/// Reads one segment. A commit and a checkpoint may read at the same time, so they can't share the file's cursor.
struct SegmentReader {
    epoch: Arc<EpochFile>,
    offset: u64,
    left: usize,
}

impl Read for SegmentReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(self.left);
        self.epoch.file.read_exact_at(&mut buffer[..length], self.offset)?;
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

/// The files of epochs that are not committed yet, by the names of their segments. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Spilled(Arc<Mutex<ByName>>);

/// Maps the name of a segment to its file and its index in the file.
type ByName = BTreeMap<String, (Arc<EpochFile>, usize)>;

impl Spilled {
    /// Adds the file of a complete epoch.
    pub(super) fn add(&self, about: &About, file: EpochFile) {
        let file = Arc::new(file);
        let all = (0..file.segments.len()).map(|n| (about.segment(n), (file.clone(), n)));
        self.0.lock().extend(all);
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
        let (file, n) = found.ok_or_else(|| gone(name))?;
        file.read(n, spare).map_err(|error| {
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

/// Segments that a checkpoint copies. It keeps their files open until then.
struct Kept {
    files: ByName,
    stored: UploadedFiles,
}

impl LocalFiles for Kept {
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.files.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let (file, n) = self.files.get(name).ok_or("it is not there")?;
        file.read(*n, Vec::new()).map_err(|error| error.to_string())
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read>, String> {
        let (file, n) = self.files.get(name).ok_or("it is not there")?;
        Ok(Box::new(file.open(*n)))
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
    open: Option<EpochFile>,
    closed: Closed,
}

/// The files of complete epochs, oldest first.
pub(super) type Closed = Arc<Mutex<VecDeque<EpochFile>>>;

impl Spiller {
    pub(super) fn new(folder: PathBuf, closed: Closed) -> Self {
        Spiller { folder, open: None, closed }
    }
}

impl BlockingWriter for Spiller {
    fn write(&mut self, buffer: &mut Vec<u8>) -> Result {
        failpoint!("kafka_sink::before_spill");
        let mut file = match self.open.take() {
            Some(file) => file,
            None => EpochFile::create(&self.folder)?,
        };
        file.append(&self.folder, &buffer[HEADER..])?;
        self.open = Some(file);
        failpoint!("kafka_sink::after_spill");
        Ok(())
    }

    fn prepare(&mut self) -> Result<Vec<u8>> {
        self.closed.lock().extend(self.open.take());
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
    fn spill(spiller: &mut Spiller, closed: &Closed, spilled: &Spilled, id: u64) -> Vec<u8> {
        for text in ["one", "four"] {
            let mut buffer = Committable::buffer();
            buffer.extend(text.bytes());
            spiller.write(&mut buffer).unwrap();
        }
        spiller.prepare().unwrap();
        let file = closed.lock().pop_front().unwrap();
        let committable = Committable::close(Committable::buffer(), about(id), &file.segments);
        spilled.add(&about(id), file);
        committable
    }

    #[test]
    fn segments_stay_readable_until_commit_and_while_a_checkpoint_copies_them() {
        let folder = tempfile::tempdir().unwrap();
        let (closed, spilled) = (Closed::default(), Spilled::default());
        let mut spiller = Spiller::new(folder.path().to_owned(), closed.clone());
        let first = spill(&mut spiller, &closed, &spilled, 7);
        let second = spill(&mut spiller, &closed, &spilled, 8);
        assert_eq!(folder.path().read_dir().unwrap().count(), 0, "the file has no name");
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
    fn an_error_names_the_folder_that_can_not_be_created() {
        let mut spiller = Spiller::new("/dev/null/spill".into(), Closed::default());
        let error = spiller.write(&mut Committable::buffer()).unwrap_err();
        assert!(error.message().contains("/dev/null/spill"), "{error}");
        assert!(error.message().contains(".spill_dir"), "{error}");
    }
}
