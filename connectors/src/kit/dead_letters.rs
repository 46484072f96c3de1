//! Policies for records that can't be read or delivered: fail the job, skip the record, or append it to a file of dead
//! letters.

mod blocking;
mod rejected;
mod skipped;

#[doc(hidden)]
pub use rejected::{RejectedRow, RejectedRows};

use crate::kit::advice::SET_ON_ERROR;
use crate::kit::failpoints::failpoint;
use crate::kit::letter_line::{LetterLine, RawRecord};
use crate::kit::writer_thread::{BlockingWriter, WriterThread};
pub(crate) use blocking::BlockingBadRecords;
use skipped::SkippedInput;
pub(crate) use skipped::SkippedInputs;
use std::cell::LazyCell;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use tidegate_engine::build::OpenContext;
use tidegate_engine::durable::{self, Access};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::{local_path, without_file_scheme};
use tidegate_engine::observe::RejectionLog;
use tidegate_engine::sync::Mutex;
use tidegate_engine::waker::Waker;

const BUFFER: usize = 64 * 1024;

/// The policy for records that a source can't read, or that a sink can't deliver.
///
/// ```
/// use tidegate::{prelude::*, testing};
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let path = folder.path().join("meters.jsonl");
/// std::fs::write(&path, "17\nbroken\n18\n")?;
///
/// let meters = FileSource::json_lines::<u32>(&path).on_error(OnError::Skip);
/// let output = testing::run(1, |env| env.source("meters", meters))?;
/// assert_eq!(output.result.dead_letters(), 1);
/// assert_eq!(output.values(), [17, 18]);
/// # Ok::<(), Error>(())
/// ```
#[non_exhaustive]
#[derive(Clone, Debug, Default)]
pub enum OnError {
    /// The first bad record fails the job; the error names its position and the reason.
    #[default]
    Fail,
    /// Bad records are skipped and counted. The log has the first reason of each file, or of another source, and the
    /// number of its skipped records.
    Skip,
    /// Bad records are appended to a file and counted.
    DeadLetter(DeadLetters),
}

impl From<DeadLetters> for OnError {
    fn from(letters: DeadLetters) -> Self {
        OnError::DeadLetter(letters)
    }
}

/// A file of records that can't be read or delivered. All subtasks of a job append to it.
///
/// Each record is a line of JSON:
///
/// | field | content |
/// |---|---|
/// | `id` | names the letter for `tidegate dead-letters show` |
/// | `source`, `position`, `reason` | the name of the source or sink, the record's position there, and why it failed |
/// | `raw` | the record as text, at most 1 MiB of it. Bytes that aren't UTF-8 are replaced |
/// | `raw_base64` | its unchanged bytes in Base64, if they aren't UTF-8 |
/// | `length` | its length in bytes. `raw` has fewer if the record was too long |
/// | `key`, `headers`, `is_null` | the other parts of a Kafka record, with `key_base64` and `value_base64` |
///
/// A checkpoint waits until its bad records are written, so none is lost. The file is never truncated: after a
/// recovery, the bad records after the checkpoint are appended again.
#[derive(Clone, Debug)]
pub struct DeadLetters {
    path: PathBuf,
    appender: Arc<Mutex<Weak<Appender>>>,
}

impl DeadLetters {
    /// Appends bad records to the file at `path`. Missing folders are created.
    ///
    /// ```
    /// use tidegate::{connectors::DeadLetters, prelude::*, testing};
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let (orders, bad) = (folder.path().join("orders.csv"), folder.path().join("bad.jsonl"));
    /// std::fs::write(&orders, "customer,cents\nann,250\nbob,free\n")?;
    ///
    /// let source = FileSource::csv::<(String, u64)>(&orders).on_error(DeadLetters::file(&bad));
    /// testing::run(1, |env| env.source("orders", source))?;
    /// let bad = std::fs::read_to_string(bad)?;
    /// assert!(bad.contains(r#""raw":"bob,free""#), "{bad}");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn file(path: impl Into<PathBuf>) -> Self {
        DeadLetters { path: without_file_scheme(path), appender: Arc::default() }
    }

    fn check(&self) -> Result {
        // Creates the file, so that a wrong path fails before the job starts.
        open(&self.path).map(drop)
    }

    /// Returns the appender that all open readers share.
    fn appender(&self) -> Result<Arc<Appender>> {
        let mut shared = self.appender.lock();
        if let Some(appender) = shared.upgrade() {
            return Ok(appender);
        }

        let file = AppendFile { file: open(&self.path)?, path: self.path.clone(), unsynced: false };
        // Several subtasks share the thread, so it wakes none of them; they poll.
        let thread = WriterThread::start(file, Waker::none())?;
        let appender = Arc::new(Appender(Mutex::new((thread, Vec::new()))));
        // Weak, so that the thread ends with the last reader and not with the job's definition.
        *shared = Arc::downgrade(&appender);
        Ok(appender)
    }
}

fn open(path: &Path) -> Result<File> {
    local_path(path).map_err(Error::user)?;

    let opened = open_durably(path);
    opened.map_err(|error| {
        let path = path.display();
        Error::file(&error, format_args!("can't write dead letters to {path}: {error}"))
    })
}

/// Opens or creates a file, whose name then survives a loss of power, as the checkpoints that follow its letters do.
fn open_durably(path: &Path) -> io::Result<File> {
    durable::create_folder(durable::folder_of(path), Access::Shared)?;
    let file = File::options().create(true).append(true).open(path)?;
    durable::sync_name(path)?;
    Ok(file)
}

struct AppendFile {
    file: File,
    path: PathBuf,
    unsynced: bool,
}

impl AppendFile {
    #[cold]
    fn write_failed(&self, error: &io::Error) -> Error {
        let path = self.path.display();
        let message = format_args!("can't write dead letters to {path}: {error}");
        Error::external(message).without_record()
    }
}

impl BlockingWriter for AppendFile {
    fn write(&mut self, bytes: &mut Vec<u8>) -> Result {
        failpoint!("dead_letters::before_write");
        self.unsynced = true;
        self.file.write_all(bytes).map_err(|error| self.write_failed(&error))
    }

    fn flush(&mut self) -> Result {
        // All subtasks ask for a flush at a checkpoint, and one sync can serve them all.
        if std::mem::replace(&mut self.unsynced, false) {
            failpoint!("dead_letters::before_sync");
            self.file.sync_data().map_err(|error| self.write_failed(&error))?;
            failpoint!("dead_letters::after_sync");
        }
        Ok(())
    }

    fn end(&mut self) -> Result {
        Ok(())
    }
}

/// The thread that appends to the file, and the lines that it hasn't received yet.
#[derive(Debug)]
struct Appender(Mutex<(WriterThread, Vec<u8>)>);

impl Appender {
    fn append(&self, letter: &LetterLine<'_>) -> Result {
        let (thread, buffer) = &mut *self.0.lock();
        serde_json::to_writer(&mut *buffer, letter).map_err(Error::internal)?;
        buffer.push(b'\n');

        if buffer.len() >= BUFFER {
            let full = std::mem::replace(buffer, thread.buffer());
            thread.write(full)?;
        }
        Ok(())
    }

    fn has_room(&self) -> Result<bool> {
        let (thread, _) = &mut *self.0.lock();
        // No turn of a subtask sends the waiting orders, so this call does.
        thread.pump()?;
        Ok(thread.has_room())
    }

    fn write_buffered(&self) -> Result {
        let (thread, buffer) = &mut *self.0.lock();
        if !buffer.is_empty() {
            thread.write(std::mem::take(buffer))?;
        }
        Ok(())
    }

    /// Hands the buffered lines to the thread. Returns the number of the flush that covers them.
    fn flush(&self) -> Result<u64> {
        self.write_buffered()?;
        let (thread, _) = &mut *self.0.lock();
        thread.flush()?;
        Ok(thread.flushes())
    }

    fn flushed(&self, flush: u64) -> Result<bool> {
        let (thread, _) = &mut *self.0.lock();
        thread.has_flushed(flush)
    }
}

impl Drop for Appender {
    fn drop(&mut self) {
        let (thread, buffer) = self.0.get_mut();
        // A failed attempt doesn't flush, so its last bad records may still be here.
        let rest = std::mem::take(buffer);
        let written = if rest.is_empty() { Ok(()) } else { thread.write(rest) };
        if let Err(error) = written.and_then(|()| thread.finish()) {
            tracing::error!(%error, "dead letters were lost");
        }
    }
}

/// Applies the policy in one subtask and counts the bad records.
pub(crate) struct BadRecords {
    source: String,
    policy: OnError,
    appender: Option<Arc<Appender>>,
    count: u64,
    log: RejectionLog,
    /// The number of the flush that the latest checkpoint waits for.
    flush: u64,
    /// `None` if the log doesn't mention skipped records.
    inputs: Option<SkippedInputs>,
    /// The name of the current input: the source, or one of its files.
    input: String,
    /// The inputs with skipped records whose end was not reached yet.
    skipped: Vec<(String, Arc<SkippedInput>)>,
}

impl OnError {
    /// Fails if dead letters can't be written. Called before the job starts.
    pub(crate) fn check(&self) -> Result {
        match self {
            OnError::DeadLetter(letters) => letters.check(),
            _ => Ok(()),
        }
    }

    /// Opens the policy of a source. A trial run only counts its dead letters, as the real run writes the same ones.
    pub(crate) fn open_in(&self, context: &OpenContext<'_>) -> Result<BadRecords> {
        let policy = match self {
            OnError::DeadLetter(_) if context.is_rehearsal() => &OnError::Skip,
            policy => policy,
        };
        Ok(BadRecords { log: context.rejection_log(), ..policy.open(context.name())? })
    }

    /// Opens the policy for one subtask of a source.
    pub(crate) fn open(&self, source: &str) -> Result<BadRecords> {
        let appender = match self {
            OnError::DeadLetter(letters) => Some(letters.appender()?),
            _ => None,
        };
        Ok(BadRecords {
            source: source.to_owned(),
            policy: self.clone(),
            appender,
            count: 0,
            log: RejectionLog::default(),
            flush: 0,
            inputs: Some(SkippedInputs::default()),
            input: format!("'{source}'"),
            skipped: Vec::new(),
        })
    }
}

impl BadRecords {
    /// Counts the skipped records of each file together with other subtasks; `None` doesn't log them.
    pub(crate) fn share(mut self, inputs: Option<SkippedInputs>) -> Self {
        self.inputs = inputs;
        self
    }

    /// Begins or continues a file.
    pub(crate) fn enter(&mut self, file: &str) {
        file.clone_into(&mut self.input);
    }

    /// Ends a file.
    pub(crate) fn leave(&mut self, file: &str) {
        self.skipped.retain(|(name, _)| name != file);
    }

    #[cold]
    fn skip(&mut self, reason: &str, position: impl FnOnce() -> String) {
        let known = self.skipped.iter().find(|(name, _)| *name == self.input);
        if let Some((_, input)) = known {
            return input.add(reason, position);
        }
        let Some(inputs) = &self.inputs else {
            return;
        };

        let input = inputs.enter(&self.input);
        input.add(reason, position);
        self.skipped.push((self.input.clone(), input));
    }

    /// Applies the policy to a record that can't be read.
    #[cold]
    pub(crate) fn add(
        &mut self,
        reason: &str,
        raw: &[u8],
        length: u64,
        position: impl FnOnce() -> String,
    ) -> Result {
        let record = || RawRecord { value: Some(raw), length, ..RawRecord::default() };
        self.add_record(reason, record, position)
    }

    /// Applies the policy to a record that may have a key and headers.
    #[cold]
    pub(crate) fn add_record<'a>(
        &mut self,
        reason: &str,
        record: impl FnOnce() -> RawRecord<'a>,
        position: impl FnOnce() -> String,
    ) -> Result {
        if matches!(self.policy, OnError::Fail) {
            return Err(Error::user(format_args!(
                "a record can't be read: {reason}; to continue without such records, {SET_ON_ERROR}"
            )));
        }

        self.count += 1;
        let record = record();
        let position = LazyCell::new(position);
        self.log.add(reason, record.value, || Some(position.clone()));

        let Some(appender) = &self.appender else {
            self.skip(reason, || position.clone());
            return Ok(());
        };

        let letter = LetterLine::new(&self.source, &position, reason, &record);
        appender.append(&letter)
    }

    /// Returns `true` if there is room for another bad record.
    pub(crate) fn has_room(&self) -> Result<bool> {
        self.appender.as_ref().map_or(Ok(true), |appender| appender.has_room())
    }

    /// Starts to write the buffered dead letters. Without checkpoints, those of a quiet source would stay invisible.
    pub(crate) fn write_buffered(&self) -> Result {
        self.appender.iter().try_for_each(|appender| appender.write_buffered())
    }

    /// Returns the number of bad records.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Starts to write all bad records so far: a checkpoint covers them, or the input has ended.
    pub(crate) fn flush(&mut self) -> Result {
        if let Some(appender) = &self.appender {
            self.flush = appender.flush()?;
        }
        Ok(())
    }

    /// Returns `true` once the bad records of the last flush are written.
    pub(crate) fn flushed(&self) -> Result<bool> {
        self.appender.as_ref().map_or(Ok(true), |appender| appender.flushed(self.flush))
    }
}
