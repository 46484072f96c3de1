//! A sink that writes a folder of part files, or a single file.

use super::source::objects::{expect_local, is_object};
use super::source::plan::path_parameter;
use super::staged::{
    Committable, SingleFileState, StagedFile, StagedParts, commit_part_files, wrong_output_kind,
};
use crate::format::text::Encode;
use crate::kit::advice::{REPLACE_OUTPUT, WRITE_BESIDE};
use crate::kit::buffered_writer::BufferedWriter;
use crate::kit::failpoints::failpoint;
use crate::kit::lost_checkpoints::no_checkpoint;
use crate::kit::writer_thread::WriterThread;
use lock::FileLock;
use lost_checkpoints::expect_no_later_part;
use part_files::{
    PartFiles, Target, file_error, folder_of, hidden, is_checkpointed, is_hidden, is_part_name,
    remove, sync_folder,
};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::checkpoint::codec::{decode, encode};
use tidegate_engine::durable::{self, Access};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::sink::{LockContext, OutputLock, RecoveryContext, Sink};
use writer::{FileWriter, Rolling, RollingEncoder};

#[cfg(feature = "s3")]
mod bundling;
mod encodings;
mod lock;
mod lost_checkpoints;
pub(crate) mod part_files;
pub(crate) mod writer;

/// The lock file in a folder of parts. Readers skip hidden files.
const FOLDER_LOCK: &str = ".tidegate.lock";

/// Writes records to files: CSV, JSON lines, lines of text, or your own [`Encode`].
///
/// The path is a folder of part files, `part-<subtask>-<n>`. With [`FileSink::single_file`], it is one file. While a
/// file is being written, its name begins with a dot, so that readers see only whole files.
///
/// With the feature `s3`, the folder may be in a bucket. Parts then span checkpoints, like those of a `PartitionedFileSink`.
///
/// # Exactly once
///
/// In a job with checkpoints, each record becomes visible once, after a checkpoint covers it. Each checkpoint closes
/// the current part, and the part gets its name once the checkpoint is complete. The names are then
/// `part-<subtask>-<restored checkpoint>-<n>-<random>`.
///
/// - Don't move parts while the job runs: a recovery may look for them.
/// - A recovery deletes parts that no checkpoint covers.
/// - A job that starts from an older checkpoint than its newest keeps the newer parts. Delete them yourself.
///
/// A single file becomes visible at the end of the input. If the job is stopped with a savepoint before that, the file
/// stays hidden as `.<name>.inprogress`, and the job that restores the savepoint continues it.
///
/// # One writer at a time
///
/// While a job runs, its sink holds a lock on the folder or file. Another sink or job that would write to it fails
/// before it changes anything. A newer run of the same job, with the same checkpoint location, takes over, and the
/// older one fails.
///
/// A job that starts without a checkpoint deletes the parts of earlier runs. It refuses a folder with any other files,
/// or with parts that the checkpoints of an earlier run have committed, unless [`FileSink::overwrite`] is set.
///
/// ```
/// use tidegate::prelude::*;
///
/// let folder = tidegate::testing::TempDir::new()?;
/// let path = folder.path().join("totals");
/// let env = StreamEnv::with_parallelism(2);
/// env.source("totals", Values::new([120, 80])).sink("files", FileSink::lines(&path));
/// env.execute("totals")?;
/// assert_eq!(std::fs::read_to_string(path.join("part-1-0"))?, "80\n");
/// # Ok::<(), Error>(())
/// ```
pub struct FileSink<E> {
    encode: E,
    path: PathBuf,
    single: bool,
    overwrite: bool,
    /// `true` if it refuses to start rather than delete a finished part of another run.
    keeps_output: bool,
    sync: bool,
    rolling: Rolling,
    /// `true` if the path leads to the same files in all regions.
    is_in_all_regions: bool,
    /// An older run of the job held the lock and may still write.
    taken_over: AtomicBool,
    #[cfg(feature = "s3")]
    outage_timeout: Duration,
}

impl<E> FileSink<E> {
    /// Creates a sink with any [`Encode`].
    ///
    /// ```
    /// use tidegate::{connectors::files::CsvOut, prelude::*};
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::with_encoding(CsvOut::default().delimiter(b'|'), &path);
    /// env.source("pairs", Values::new([(1, 2)])).sink("file", sink.single_file());
    /// env.execute("pairs")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "1|2\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn with_encoding(encode: E, path: impl Into<PathBuf>) -> Self {
        FileSink {
            encode,
            path: without_file_scheme(path),
            single: false,
            overwrite: false,
            keeps_output: false,
            sync: true,
            rolling: Rolling::default(),
            is_in_all_regions: false,
            taken_over: AtomicBool::default(),
            #[cfg(feature = "s3")]
            outage_timeout: crate::kit::bundle::COMMIT_TIMEOUT,
        }
    }

    /// Writes one file instead of a folder of parts. At the end of the job, it replaces an older file at the path.
    ///
    /// The sink must have a parallelism of 1.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// env.source("answer", Values::new([42])).sink("file", FileSink::lines(&path).single_file());
    /// env.execute("answer")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "42\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn single_file(mut self) -> Self {
        self.single = true;
        self
    }

    /// Accepts a folder with other files than parts. They stay, unless a part gets the same name. Also replaces parts
    /// that the checkpoints of an earlier run have committed.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// # std::fs::create_dir(&path)?;
    /// std::fs::write(path.join("README"), "daily totals")?;
    /// env.source("totals", Values::new([42])).sink("files", FileSink::lines(&path).overwrite(true));
    /// env.execute("totals")?;
    /// assert!(path.join("README").exists() && path.join("part-0-0").exists());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn overwrite(mut self, overwrite: bool) -> Self {
        self.overwrite = overwrite;
        self
    }

    /// Refuses to start if that would delete a finished part of another run, as SQL's `INSERT INTO` must.
    #[doc(hidden)]
    pub fn keep_earlier_output(mut self) -> Self {
        self.keeps_output = true;
        self
    }

    /// Makes finished files survive a power failure if `sync` is `true`, which is the default. Without it, writing many
    /// small files is faster.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// env.source("scratch", Values::new([1])).sink("files", FileSink::lines(&path).sync(false));
    /// env.execute("scratch")?;
    /// assert!(path.join("part-0-0").exists());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn sync(mut self, sync: bool) -> Self {
        self.sync = sync;
        self
    }

    /// Promises that the path leads to the same files in all regions of a cluster. Otherwise the job stays in its region.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// let files = FileSink::lines("/mnt/global/totals").in_all_regions();
    /// env.source("totals", Values::new([42])).sink("files", files);
    /// ```
    pub fn in_all_regions(mut self) -> Self {
        self.is_in_all_regions = true;
        self
    }

    /// Begins a new part once the current one has this size.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::lines(&path).roll_bytes(4);
    /// env.source("years", Values::new([1969, 1989])).sink("files", sink);
    /// env.execute("years")?;
    /// assert_eq!(std::fs::read_to_string(path.join("part-0-1"))?, "1989\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn roll_bytes(mut self, bytes: u64) -> Self {
        self.rolling.bytes = bytes.max(1);
        self
    }

    /// Begins a new part once the current one has this number of records.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::lines(&path).roll_records(2);
    /// env.source("letters", Values::new(["a", "b", "c"])).sink("files", sink);
    /// env.execute("letters")?;
    /// assert_eq!(std::fs::read_to_string(path.join("part-0-0"))?, "a\nb\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn roll_records(mut self, records: u64) -> Self {
        self.rolling.records = records.max(1);
        self
    }

    /// Begins a new part once the current one has this age.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let hourly = FileSink::lines(&path).roll_every(Duration::from_secs(3600));
    /// env.source("events", Values::new(["login"])).sink("files", hourly);
    /// env.execute("events")?;
    /// assert!(path.join("part-0-0").exists(), "the end of the input finishes the last part");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn roll_every(mut self, every: Duration) -> Self {
        self.rolling.every = Some(every);
        self
    }

    fn check_single(&self) -> Result {
        if self.path.is_dir() {
            let path = self.path.display();
            let why = format_args!("{path} is a folder and the sink writes one file; name a file");
            return Err(Error::user(why));
        }

        let folder = folder_of(&self.path);
        let meta =
            fs::metadata(folder).map_err(|error| file_error("write into", folder, &error))?;
        if meta.is_dir() {
            return Ok(());
        }
        Err(Error::user(format_args!("can't write into {}: it is not a folder", folder.display())))
    }

    /// Returns the parts of earlier runs. Fails if the folder has other files.
    fn earlier_part_files(&self) -> Result<Vec<PathBuf>> {
        let path = self.path.display();
        if self.path.exists() && !self.path.is_dir() {
            return Err(Error::user(format_args!(
                "{path} is a file and the sink writes a folder of parts; remove it or name another path"
            )));
        }

        let entries = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            other => other.map_err(|error| file_error("list", &self.path, &error))?,
        };

        let mut part_files = Vec::new();
        for entry in entries {
            let entry = entry.map_err(|error| file_error("list", &self.path, &error))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // `is_file` is false for a part that an older run has deleted since it was listed.
            if is_part_name(&name) && !entry.path().is_dir() {
                part_files.push(entry.path());
            } else if !self.overwrite && name.contains('=') && entry.path().is_dir() {
                return Err(Error::user(format_args!(
                    "{path} contains the partition '{name}', and this sink has no partitions; \
                     partition it as before, or name another folder"
                )));
            } else if !self.overwrite && name != FOLDER_LOCK {
                return Err(Error::user(format_args!(
                    "{path} contains '{name}', which is not a part file of an earlier run; \
                     name another folder, or {WRITE_BESIDE}"
                )));
            }
        }
        Ok(part_files)
    }

    /// Fails if this run would delete finished parts that it may not.
    fn spare_output(&self, context: &LockContext<'_>) -> Result {
        let run = context.run();
        let path = self.path.display();
        for part_file in self.earlier_part_files()? {
            let name = part_file.file_name().unwrap_or_default().to_string_lossy();
            let is_deleted = run.begins_anew || !is_checkpointed(&name);
            if is_hidden(&name) || !is_deleted {
                continue;
            }

            // Other programs may rely on the parts that a checkpoint covers.
            if is_checkpointed(&name) && context.misses_checkpoint() {
                return Err(no_checkpoint(context, &part_file.to_string_lossy()));
            }
            if is_checkpointed(&name) && !self.overwrite {
                return Err(Error::user(format_args!(
                    "{path} has output that the checkpoints of an earlier run have committed, such as '{name}': continue that \
                     run with --restore, name another folder, or {REPLACE_OUTPUT}"
                )));
            }
            if self.keeps_output {
                return Err(Error::user(format_args!(
                    "{path} has the output of an earlier run, such as '{name}', to which this job can't add; empty the \
                     folder, or name another one"
                )));
            }
        }
        Ok(())
    }

    /// Commits the parts that the restored checkpoint covers, and deletes all parts that no checkpoint covers.
    fn recover_parts(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result {
        if context.presumed_newest().is_some() {
            let covered = committables.as_deref().unwrap_or_default();
            expect_no_later_part(context, &self.earlier_part_files()?, covered)?;
        }

        create_folder(&self.path, self.sync)?;
        failpoint!("file_sink::before_recover");

        // Commit first: parts that the checkpoint covers may be hidden, and would be deleted below.
        for committable in committables.iter().flatten() {
            match Committable::decode(committable)? {
                Committable::PartFiles(part_files) => {
                    commit_part_files(&self.path, &part_files, false)?
                }
                _ => return Err(wrong_output_kind()),
            }
        }

        for part_file in self.earlier_part_files()? {
            let name = part_file.file_name().unwrap_or_default().to_string_lossy();
            // Parts of a job with checkpoints are visible only if a complete checkpoint covers them.
            if committables.is_none() || is_hidden(&name) || !is_checkpointed(&name) {
                remove(&part_file)?;
            }
        }

        // One sync covers all renames above.
        if self.sync && committables.is_some() {
            sync_folder(&self.path)?;
        }
        failpoint!("file_sink::after_recover");
        Ok(())
    }

    /// Starts the thread of a writer.
    fn start(
        &self,
        context: &OpenContext<'_>,
        staged: bool,
        begun: SingleFileState,
    ) -> Result<WriterThread> {
        let path = self.path.clone();
        let sync = self.sync;
        let waker = context.waker();
        let subtask = context.subtask();
        let attempt = context.restored_from();

        if !self.single {
            let thread = if staged {
                let prefix = format!("part-{subtask}-{attempt}");
                WriterThread::start(StagedParts::new(path, prefix, sync), waker)?
            } else {
                let target = Target::PartFiles { folder: path, subtask };
                WriterThread::start(PartFiles::new(target, sync), waker)?
            };
            return Ok(thread);
        }

        check_parallelism(context.parallelism(), &self.path)?;
        if matches!(begun, SingleFileState::New) && !staged {
            return WriterThread::start(PartFiles::new(Target::Single(path), sync), waker);
        }

        let file = StagedFile::new(path, begun, sync);
        let file = if staged { file } else { file.shown_at_end() };
        WriterThread::start(file, waker)
    }
}

impl<T: 'static, E: Encode<T>> Sink<T> for FileSink<E> {
    type Writer = FileWriter<E>;

    fn check(&self) -> Result {
        #[cfg(feature = "s3")]
        if let Some(sink) = self.in_bucket() {
            return sink.check();
        }

        expect_local(&self.path)?;
        if self.single { self.check_single() } else { self.earlier_part_files().map(drop) }
    }

    fn is_region_bound(&self) -> bool {
        !self.is_in_all_regions && !is_object(&self.path)
    }

    fn lock(&self, context: &LockContext<'_>) -> Result<Option<OutputLock>> {
        #[cfg(feature = "s3")]
        if let Some(sink) = self.in_bucket() {
            return sink.lock(context);
        }

        let path = if self.single {
            let name = self.path.file_name().unwrap_or_default().to_string_lossy();
            self.path.with_file_name(format!(".{name}.lock"))
        } else {
            // Check before anything changes, and before this run takes over from an earlier one.
            self.spare_output(context)?;
            create_folder(&self.path, self.sync)?;
            self.path.join(FOLDER_LOCK)
        };

        let lock = FileLock::acquire(path, &self.path, context)?;
        let taken_over = lock.as_ref().is_some_and(|lock| lock.taken_over);
        self.taken_over.store(taken_over, SeqCst);
        Ok(lock.map(|lock| Box::new(lock) as OutputLock))
    }

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        #[cfg(feature = "s3")]
        if let Some(sink) = self.in_bucket() {
            return sink.recover_in(context, committables);
        }

        let format = self.encode.begin_attempt()?;
        if !self.single {
            self.recover_parts(context, committables)?;
            return encode(&(SingleFileState::New, format));
        }

        let newest = committables.as_ref().and_then(|all| all.last());
        let taken_over = self.taken_over.load(SeqCst);
        let begun = SingleFileState::recover(&self.path, newest.map(Vec::as_slice), taken_over)?;
        // The older run can't write to the new file, so later attempts need no further copy.
        self.taken_over.store(false, SeqCst);
        encode(&(begun, format))
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<FileWriter<E>> {
        #[cfg(feature = "s3")]
        if let Some(sink) = self.in_bucket() {
            return sink.open(context).map(|writer| FileWriter::Bucket(Box::new(writer)));
        }

        let staged = context.checkpointed();
        let (begun, format): (SingleFileState, Vec<u8>) =
            context.begun().map(decode).transpose()?.unwrap_or_default();
        let thread = self.start(context, staged, begun)?;

        let mut encode = self.encode.clone();
        let clock = context.clock();
        encode.open_writer(&format)?;
        let encoder = if self.single {
            RollingEncoder::single::<T>(encode, begun, clock)
        } else {
            RollingEncoder::new(encode, self.rolling, clock)
        };

        let writer = BufferedWriter::new(encoder, thread).with_tap(context.record_tap());
        let writer =
            if staged { writer.with_two_phase(RollingEncoder::at_barrier::<T>) } else { writer };
        #[cfg(feature = "s3")]
        let writer = FileWriter::Local(Box::new(writer));
        Ok(writer)
    }

    fn state_parameters(&self) -> StateParameters {
        #[cfg(feature = "s3")]
        if let Some(sink) = self.in_bucket() {
            return sink.state_parameters();
        }

        let kind = if self.single { "single file" } else { "part files" };

        // Output may move together with its path, and the recovery fails for each file that is missing there.
        let path = self.path.clone();
        let may_have_moved = move |_: &str| has_output(&path);
        StateParameters::of_kind(kind).changeable(
            "path",
            path_parameter(&self.path),
            may_have_moved,
        )
    }
}

/// Returns `true` if a path has a single file, or a folder with parts.
fn has_output(path: &Path) -> bool {
    let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
    let has_parts = entries.any(|entry| entry.file_name().to_string_lossy().contains("part-"));
    has_parts || path.is_file() || hidden(path).exists()
}

/// Creates a folder and its missing ancestors. With `sync`, they survive a power failure.
pub(super) fn create_folder(path: &Path, sync: bool) -> Result {
    let created =
        if sync { durable::create_folder(path, Access::Shared) } else { fs::create_dir_all(path) };
    created.map_err(|error| file_error("create", path, &error))
}

fn check_parallelism(parallelism: u32, path: &Path) -> Result {
    if parallelism == 1 {
        return Ok(());
    }
    Err(Error::user(format_args!(
        "{parallelism} subtasks can't write the one file {}; give the sink a parallelism of 1, or leave \
         out .single_file() to write a folder of parts",
        path.display()
    )))
}
