//! A two-phase sink that keeps its output in separate files until the commit. Checkpoints and savepoints contain these
//! files, also after a move, and a recovery reads them.

use integration_tests::PATIENCE;
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use tidegate::RunningJob;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::{CheckpointLocation, Checkpointing, Restore};
use tidegate::connectors::Generator;
use tidegate::engine::checkpoint::{
    CheckpointId, CheckpointSettings, Checksum, LinkableFile, LocalFiles, SavepointKind,
    UploadedFiles,
};
use tidegate::engine::sink::{RecoveryContext, TwoPhaseCommit};
use tidegate::operator::{OpenContext, Sink, SinkWriter};
use tidegate::prelude::*;

/// A sink that commits nothing while it runs: all visible output was restored from a checkpoint.
#[derive(Clone, Default)]
struct Filed {
    seen: Arc<Mutex<Vec<String>>>,
    /// If this is set, checkpoints may link the output. It has all files on the disk.
    linkable: Option<Arc<Mutex<Vec<Arc<File>>>>>,
}

/// The output of one epoch.
#[derive(Clone)]
struct Output {
    name: String,
    text: String,
    file: Option<Arc<File>>,
}

impl Filed {
    fn seen(&self) -> Vec<String> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *seen)
    }
}

impl Sink<u64> for Filed {
    type Writer = FiledWriter;

    fn recover_in(
        &self,
        context: &RecoveryContext<'_>,
        committables: Option<Vec<Vec<u8>>>,
    ) -> Result<Vec<u8>> {
        for name in committables.into_iter().flatten() {
            let bytes = context.read(&String::from_utf8_lossy(&name))?;
            let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
            seen.push(String::from_utf8_lossy(&bytes).into_owned());
        }
        Ok(Vec::new())
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<FiledWriter> {
        Ok(FiledWriter {
            subtask: context.subtask(),
            epoch: String::new(),
            prepared: VecDeque::new(),
            files: Vec::new(),
            linkable: self.linkable.clone(),
        })
    }
}

struct FiledWriter {
    subtask: u32,
    epoch: String,
    prepared: VecDeque<Vec<u8>>,
    files: Vec<Output>,
    linkable: Option<Arc<Mutex<Vec<Arc<File>>>>>,
}

impl SinkWriter<u64> for FiledWriter {
    fn write(&mut self, _: Timestamp, n: u64) -> Result {
        self.epoch += &format!("{n} ");
        Ok(())
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        Some(self)
    }
}

impl TwoPhaseCommit for FiledWriter {
    fn prepare_commit(&mut self, checkpoint: CheckpointId) -> Result {
        let name = format!("{}-{checkpoint}", self.subtask);
        self.prepared.push_back(name.clone().into_bytes());

        let text = std::mem::take(&mut self.epoch);
        let file = self.linkable.as_ref().map(|all| {
            let file = Arc::new(tempfile::tempfile().expect("a file"));
            file.write_all_at(text.as_bytes(), 0).expect("it has room");
            all.lock().unwrap_or_else(PoisonError::into_inner).push(file.clone());
            file
        });
        self.files.push(Output { name, text, file });
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.prepared.pop_front())
    }

    fn commit(&mut self, _: Vec<u8>, _: bool) -> Result {
        Ok(())
    }

    fn committed(&mut self) -> Result<bool> {
        Ok(false)
    }

    fn files(
        &mut self,
        committables: &[&[u8]],
        stored: &UploadedFiles,
    ) -> Result<Option<Arc<dyn LocalFiles>>> {
        let files = self.files.iter();
        let files = files.filter(|output| committables.contains(&output.name.as_bytes()));
        Ok(Some(Arc::new(Kept(files.cloned().collect(), stored.clone()))))
    }
}

struct Kept(Vec<Output>, UploadedFiles);

impl LocalFiles for Kept {
    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.0.iter().map(|output| output.name.clone()).collect())
    }

    fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let found = self.0.iter().find(|output| output.name == name);
        Ok(found.ok_or("it is not there")?.text.clone().into_bytes())
    }

    fn linkable(&self, name: &str) -> Option<LinkableFile<'_>> {
        let Output { text, file, .. } = self.0.iter().find(|output| output.name == name)?;
        let checksum = Checksum::of(text.as_bytes());
        Some(LinkableFile { file: file.as_ref()?, length: text.len() as u64, checksum })
    }

    fn stored(&self) -> &UploadedFiles {
        &self.1
    }
}

fn start(sink: &Filed, folder: &Path, restore: Restore) -> RunningJob {
    let mut env = StreamEnv::with_parallelism(2);
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(20)));
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(folder)));
    checkpointing.restore = restore;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    let numbers = Generator::new(u64::MAX, |n| n).per_second(20_000.0);
    // One source, so that a checkpoint covers the first records without a gap.
    env.source("numbers", numbers)
        .parallelism(1)
        .rebalance()
        .sink("out", sink.clone())
        .parallelism(2);
    env.start("filed").expect("it starts")
}

/// Waits until this number of checkpoints is complete.
fn checkpoints(folder: &Path, at_least: usize) {
    let started = std::time::Instant::now();
    let complete = || {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let complete = entries.filter(|entry| entry.path().join("_metadata").is_file());
        complete.count()
    };
    while complete() < at_least {
        assert!(started.elapsed() < PATIENCE, "no checkpoint");
        std::thread::park_timeout(Duration::from_millis(5));
    }
}

/// Returns the lines that a job recovers from this checkpoint.
fn recovered(sink: &Filed, folder: &Path, restore: Restore) -> Vec<String> {
    let job = start(sink, folder, restore);
    let started = std::time::Instant::now();
    let mut seen = Vec::new();
    while seen.is_empty() && !job.ended() {
        assert!(started.elapsed() < PATIENCE, "nothing came");
        std::thread::park_timeout(Duration::from_millis(5));
        seen = sink.seen();
    }
    job.cancel();
    if let Err(error) = job.wait() {
        let error = error.to_string();
        assert!(error.contains("cancelled"), "{error}");
    }
    // The output of the second subtask may come after that of the first.
    seen.extend(sink.seen());
    seen
}

/// Returns the numbers in the files. Fails if one is missing.
fn numbers(files: &[String]) -> usize {
    let words = files.iter().flat_map(|file| file.split_whitespace());
    let mut all: Vec<u64> = words.map(|word| word.parse().expect("a number")).collect();
    all.sort_unstable();
    assert!(all.iter().copied().eq(0..all.len() as u64), "{} numbers", all.len());
    all.len()
}

#[test]
fn a_checkpoint_keeps_the_files_of_all_that_is_not_committed() {
    let folder = tempfile::tempdir().expect("a folder");
    let sink = Filed::default();
    let job = start(&sink, folder.path(), Restore::Nothing);
    checkpoints(folder.path(), 3);
    job.cancel();
    let _ = job.wait();
    assert!(sink.seen().is_empty(), "nothing was recovered yet");
    let seen = recovered(&sink, folder.path(), Restore::Latest);
    assert!(seen.len() >= 6, "{} epochs of two subtasks", seen.len());
    assert!(numbers(&seen) > 0);
}

#[test]
fn a_checkpoint_on_the_same_disk_links_the_files_instead_of_copying_them() {
    let folder = tempfile::tempdir().expect("a folder");
    let files = Arc::default();
    let sink = Filed { linkable: Some(Arc::clone(&files)), ..Filed::default() };
    let job = start(&sink, folder.path(), Restore::Nothing);
    checkpoints(folder.path(), 3);
    job.cancel();
    let _ = job.wait();

    let files = std::mem::take(&mut *files.lock().unwrap_or_else(PoisonError::into_inner));
    let named =
        files.iter().filter(|file| file.metadata().expect("it is open").nlink() == 1).count();
    assert!(named >= 6, "{named} epochs of two subtasks");

    drop(files);
    let seen = recovered(&Filed::default(), folder.path(), Restore::Latest);
    assert!(seen.len() >= 6, "{} epochs of two subtasks", seen.len());
    assert!(numbers(&seen) > 0);
}

#[test]
fn a_savepoint_holds_them_itself_wherever_it_is_moved() {
    let folder = tempfile::tempdir().expect("a folder");
    let sink = Filed::default();
    let job = start(&sink, folder.path(), Restore::Nothing);
    checkpoints(folder.path(), 2);
    let savepoint = job.take_savepoint(SavepointKind::Savepoint, None).expect("a savepoint");
    job.cancel();
    let _ = job.wait();
    let other_folder = tempfile::tempdir().expect("a folder");
    let moved = other_folder.path().join("mine");
    std::fs::rename(&savepoint, &moved).expect("it is moved");
    drop(folder);
    let (storage, name) = LocalStorage::of_checkpoint(&moved);
    let target = CheckpointLocation { storage: Arc::new(storage), folder: name };
    let fresh = tempfile::tempdir().expect("a folder");
    let seen = recovered(&sink, fresh.path(), Restore::From(target));
    assert!(numbers(&seen) > 0);
}
