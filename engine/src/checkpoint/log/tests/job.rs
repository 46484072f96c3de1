//! A job of one operator with a table and timers, whose checkpoints are stored, retained and restored as real ones are.

use super::file_store::FileStore;
use crate::checkpoint::backing_store::StateMemory;
use crate::checkpoint::codec::{decode, decode_from};
use crate::checkpoint::incremental::{EarlyUpload, upload_files};
use crate::checkpoint::log::{LogLimits, OperatorLogs, name_log_files};
use crate::checkpoint::retention::{self, CheckpointRegistry, Retention, StorageRegistry};
use crate::checkpoint::storage::checkpoint_folder;
use crate::checkpoint::visitor::SnapshotBuilder;
use crate::checkpoint::{
    Barrier, BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata, FilesOrigin, Identity,
    Notice, StateVisitor, TaskStateSnapshot, Timing, UploadedFiles, latest, write_image,
};
use crate::error::Result;
use crate::hash::key_hash;
use crate::saved_state::SavedJob;
use crate::state::{BackedTable, TimerQueue};
use crate::testing::MemoryStorage;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const KEY_GROUPS: u32 = 8;
const UID: &str = "tested";

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub values: BTreeMap<u32, String>,
    pub timers: BTreeSet<(i64, u32)>,
}

#[derive(Default)]
pub struct States {
    pub values: BackedTable<u32, String>,
    timers: TimerQueue<u32>,
    /// The files of each backing store.
    uploaded: Vec<UploadedFiles>,
}

impl States {
    fn visit(&mut self, mut visitor: StateVisitor<'_>) -> Result {
        visitor.keyed("values", &mut self.values)?;
        visitor.keyed("timers", &mut self.timers)?;
        visitor.finish()
    }

    pub fn spill(&mut self) {
        let memory = StateMemory::new(2_000);
        let mut opened = Vec::new();
        let mut open = |_: &str| {
            let uploaded = UploadedFiles::default();
            opened.push(uploaded.clone());
            Ok((KEY_GROUPS, FileStore::open(uploaded), memory.claim()))
        };
        self.visit(StateVisitor::spill(&mut open)).unwrap();
        self.uploaded.extend(opened);
    }
}

pub struct Job {
    pub storage: Arc<MemoryStorage>,
    pub states: States,
    pub model: Model,
    /// The model at the newest complete checkpoint.
    pub saved: Model,
    /// The bytes that all checkpoints have added to logs.
    pub logged_bytes: u64,
    /// The number of files that checkpoints have uploaded before their acknowledgement.
    pub uploaded_files: usize,
    /// The uploads that checkpoints have asked for.
    early_uploads: Vec<(CheckpointId, EarlyUpload)>,
    limits: LogLimits,
    logs: OperatorLogs,
    pending: Option<(SnapshotBuilder, Model)>,
    checkpoints: u64,
}

impl Job {
    pub fn new(keys: u32, limits: LogLimits) -> Self {
        let mut job = Job {
            storage: Arc::default(),
            states: States::default(),
            model: Model::default(),
            saved: Model::default(),
            logged_bytes: 0,
            uploaded_files: 0,
            early_uploads: Vec::new(),
            limits,
            logs: OperatorLogs::default(),
            pending: None,
            checkpoints: 0,
        };
        (0..keys).for_each(|key| job.set(key, 0));
        job
    }

    /// Sets a value of 100 bytes.
    pub fn set(&mut self, key: u32, value: usize) {
        self.set_text(key, format!("{value:>96}"));
    }

    pub fn set_text(&mut self, key: u32, value: String) {
        self.states.values.set(key_hash(&key), key, value.clone()).unwrap();
        self.states.visit(StateVisitor::enforce_memory_limit()).unwrap();
        self.model.values.insert(key, value);
    }

    pub fn remove(&mut self, key: u32) {
        let removed = self.states.values.remove(key_hash(&key), &key).unwrap();
        assert_eq!(removed, self.model.values.remove(&key));
    }

    /// Sets a timer, or deletes it if it is set.
    pub fn toggle_timer(&mut self, at: i64, key: u32) {
        if self.model.timers.remove(&(at, key)) {
            self.states.timers.delete(Timestamp(at), key_hash(&key), &key).unwrap();
        } else {
            self.model.timers.insert((at, key));
            self.states.timers.register(Timestamp(at), key_hash(&key), &key).unwrap();
        }
    }

    pub fn fire_timer(&mut self) {
        if let Some(timer) = self.states.timers.pop_due(Timestamp::MAX).unwrap() {
            assert!(self.model.timers.remove(&(timer.at.0, timer.key)));
        }
    }

    /// Starts a snapshot unless one is pending, and continues it.
    pub fn save(&mut self, budget: usize) {
        let (builder, _) = self.pending.get_or_insert_with(|| {
            let mut builder = SnapshotBuilder::new(KEY_GROUPS).incremental(true);
            self.logs.start_checkpoint(Some(self.limits));
            builder.logs = std::mem::take(&mut self.logs);
            self.states.visit(StateVisitor::start_snapshot(&mut builder)).unwrap();
            (builder, self.model.clone())
        });
        self.states.visit(StateVisitor::save(builder, budget)).unwrap();
    }

    pub fn abort(&mut self) {
        if let Some((builder, _)) = self.pending.take() {
            self.logs = builder.logs;
            self.states.visit(StateVisitor::abort_snapshot()).unwrap();
        }
    }

    /// Completes a snapshot, and stores its logs.
    pub fn store(&mut self) -> Result<(TaskStateSnapshot, Model), CheckpointError> {
        self.save(usize::MAX);
        let (mut builder, model) = self.pending.take().unwrap();
        assert!(builder.complete());
        self.logs = std::mem::take(&mut builder.logs);
        self.checkpoints += 1;

        let states = builder.into_described_states();
        let mut image = TaskStateSnapshot {
            barrier: Barrier::checkpoint(self.checkpoints),
            task: 0,
            subtask: 0,
            operators: vec![identity(0, 1).image(UID, Timestamp::MIN, states)],
            timing: Timing::default(),
            positions: Vec::new(),
        };
        let id = image.barrier.id;
        self.early_uploads
            .extend(EarlyUpload::all_of(&image).into_iter().map(|upload| (id, upload)));
        self.uploaded_files += upload_files(&*self.storage, id, &mut image)?.len();
        for log in name_log_files(&*self.storage, &mut image) {
            self.logged_bytes += log.store(&*self.storage)?;
        }
        Ok((image, model))
    }

    /// Runs all uploads that checkpoints have asked for. Returns the first error.
    pub fn upload_early(&mut self) -> Result<(), CheckpointError> {
        let uploads = self.early_uploads.drain(..);
        let results: Vec<_> = uploads.map(|(id, upload)| upload.run(&*self.storage, id)).collect();
        results.into_iter().collect()
    }

    /// Completes a checkpoint, and deletes all that it doesn't need.
    pub fn checkpoint(&mut self) -> Result<CheckpointMetadata, CheckpointError> {
        let (image, model) = self.store()?;
        let storage = &*self.storage;
        let id = CheckpointId(self.checkpoints);
        let mut metadata = CheckpointMetadata::new(id, BarrierKind::Checkpoint, "job");
        metadata.subtasks.push(write_image(storage, id, &image)?);
        metadata.name_shared();

        let registry = StorageRegistry::new(self.storage.clone());
        let missing = retention::missing_files(storage, &registry, &metadata, &BTreeSet::new())?;
        assert_eq!(missing, [""; 0]);
        registry.record(&checkpoint_folder(id), &metadata)?;
        self.saved = model;
        let notice = Notice::Completed { id, last: false };
        self.states.uploaded.iter().for_each(|uploaded| uploaded.notify_checkpoint(notice));

        let retention = Retention { retain: 1, ..Retention::default() };
        retention::delete_subsumed(storage, &registry, &retention, Timestamp::MAX)?;
        Ok(metadata)
    }

    /// Returns all that these subtasks get from the newest checkpoint.
    pub fn restore(&self, parallelism: u32, spills: bool) -> Result<Model> {
        let origin = FilesOrigin { storage: self.storage.clone(), is_same_job: true };
        let job = latest(&*self.storage).unwrap().job.with_files(origin);
        let job = job.of_same_program(parallelism != 2);

        let mut all = Model::default();
        for me in 0..parallelism {
            let mut states = States::default();
            if spills || job.has_files() {
                states.spill();
            }
            states.visit(StateVisitor::load(
                &mut job.share_of(&identity(me, parallelism))?.unwrap(),
            ))?;

            states.values.each(|key, value| {
                assert_eq!(all.values.insert(*key, value.clone()), None);
                Ok(())
            })?;
            while let Some(timer) = states.timers.pop_due(Timestamp::MAX)? {
                assert!(all.timers.insert((timer.at.0, timer.key)));
            }
        }
        Ok(all)
    }

    /// Returns all that the state tools find in the newest checkpoint.
    pub fn export(&self) -> Result<Model> {
        let folder = latest(&*self.storage).unwrap().folder;
        let open = |_: &str, _: &str, _| Ok(FileStore::open(UploadedFiles::default()));

        let mut all = Model::default();
        for state in SavedJob::open(self.storage.clone(), &folder, Arc::new(open))?.states() {
            state.each(&state.rows()?, &mut |entry| {
                let key = decode(entry.key)?;
                if state.name == "timers" {
                    assert!(all.timers.insert((decode_from(entry.header)?.0, key)));
                } else {
                    assert_eq!(all.values.insert(key, decode(entry.value)?), None);
                }
                Ok(())
            })?;
        }
        Ok(all)
    }
}

fn identity(me: u32, parallelism: u32) -> Identity {
    Identity { uid: UID.to_owned(), me, parallelism, max_parallelism: KEY_GROUPS }
}
