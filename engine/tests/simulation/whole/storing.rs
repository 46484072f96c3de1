//! Writes images and metadata of a whole job to its disk: written, declined, unknown, torn.

use super::bank;
use super::world::{Last, World};
use std::collections::BTreeMap;
use tidegate_engine::checkpoint::embedded::embed_snapshot;
use tidegate_engine::checkpoint::log::name_log_files;
use tidegate_engine::checkpoint::retention::{self, CheckpointRegistry, StorageRegistry};
use tidegate_engine::checkpoint::storage::{SHARED, read_metadata};
use tidegate_engine::checkpoint::{
    self, BarrierKind, CheckpointError, CheckpointId, CheckpointMetadata, CheckpointSelector,
    CheckpointStorage, Event, Outcome, Phase, Publication, Stopped, SubtaskFile, SubtaskRef,
    TaskStateSnapshot,
};

impl World {
    /// Tears files that were being written or were not synced, as far as no metadata names them.
    pub(super) fn tear(&mut self) {
        let named = self.named_lengths();
        for path in self.storage.paths() {
            let Some((folder, _)) = path.split_once('/') else {
                continue;
            };
            let published = read_metadata(&*self.storage, folder).is_ok();
            if folder == SHARED {
                let kept = named.get(&path).copied().unwrap_or(0);
                self.storage.damage(&path, |bytes| {
                    bytes.truncate(kept.midpoint(bytes.len()));
                    bytes.extend(b"torn");
                });
                self.count("torn logs");
            } else if !published && self.happens(2) {
                self.storage.damage(&path, |bytes| bytes.truncate(bytes.len() / 2));
                self.count("torn files");
            }
        }
    }

    fn registry(&self) -> StorageRegistry {
        StorageRegistry::new(self.storage.clone())
    }

    /// Returns the length with which the newest checkpoint that has it names each file of a log.
    fn named_lengths(&self) -> BTreeMap<String, usize> {
        let recorded = self.registry().recorded().expect("it lists");
        recorded
            .iter()
            .flat_map(|one| read_metadata(&*self.storage, &one.folder).expect("it is whole").shared)
            .map(|file| (file.path, file.length as usize))
            .collect()
    }

    pub(super) fn delete_subsumed(&self, ids: &[CheckpointId]) {
        let registry = self.registry();
        let recorded = registry.recorded().expect("it lists");
        let old: Vec<_> = recorded.iter().filter(|one| ids.contains(&one.id)).collect();
        retention::delete_checkpoints(
            &*self.storage,
            &registry,
            &recorded,
            &old,
            self.storage.list("").expect("it lists"),
        )
        .expect("they can be deleted");
    }

    /// Stores the logs of an image, on a disk that is sometimes full.
    fn store_logs(&mut self, image: &mut TaskStateSnapshot) -> Result<u64, CheckpointError> {
        let logs = name_log_files(&*self.storage, image);
        if !logs.is_empty() && self.happens(60) {
            self.count("logs on a full disk");
            self.storage.set_room(20);
        }

        let stored = logs.iter().map(|log| log.store(&*self.storage)).sum();
        self.storage.set_room(u64::MAX);
        stored
    }

    /// Writes an image, or a checkpoint's metadata, or looks for it.
    pub(super) fn store(&mut self, choice: usize) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        if choice < attempt.uploads.len() {
            let mut image = attempt.uploads.swap_remove(choice);
            return self.upload(&mut image);
        }
        if let Some(publication) = attempt.publishing.take() {
            return self.publish(publication);
        }
        let Some(id) = attempt.resolving.take() else {
            return;
        };
        let found = read_metadata(&*self.storage, &attempt.folders[&id]).is_ok();
        let outcome = if self.happens(4) {
            Outcome::Unknown("no answer".to_owned())
        } else if found {
            Outcome::Published
        } else {
            Outcome::Failed("it is not there".to_owned())
        };
        self.handle(Event::MetadataPublished { id, outcome });
    }

    fn upload(&mut self, image: &mut TaskStateSnapshot) {
        let fails = self.happens(60) || self.store_logs(image).is_err();
        let (id, timing) = (image.barrier.id, image.timing);
        if timing.persisted > 0 {
            self.count("images with records in flight");
        }
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        let (task, number) = (image.task, image.subtask);
        let subtask = SubtaskRef { task, subtask: number };
        let event = if fails {
            Event::SnapshotDeclined {
                id,
                subtask,
                reason: "no space left".to_owned(),
                phase: Phase::Async,
            }
        } else {
            let folder = &attempt.folders[&id];
            let may_embed = image.barrier.kind == BarrierKind::Checkpoint && id.0 % 3 > 0;
            let max_embedded_bytes = if may_embed { 2_000 } else { 0 };
            let file =
                embed_snapshot(&*self.storage, image, max_embedded_bytes).unwrap_or_else(|| {
                    checkpoint::write_snapshot_to(&*self.storage, folder, image)
                        .expect("it can be written")
                });
            let bytes = file.file.length;
            Event::SnapshotAcknowledged { id, subtask, file, bytes, timing }
        };
        attempt.told.entry(subtask).or_default().push_back(event);
    }

    fn publish(&mut self, publication: Publication<SubtaskFile>) {
        let (id, kind) = (publication.id, publication.kind);
        if self.happens(30) {
            self.count("unknown outcomes");
            return self.handle(Event::MetadataPublished {
                id,
                outcome: Outcome::Unknown("no answer".to_owned()),
            });
        }
        let Some(attempt) = &self.attempt else {
            return;
        };
        let drain = publication.request.is_some_and(|r| self.drains.contains(&r));
        let last = match kind {
            _ if !publication.last => None,
            BarrierKind::Checkpoint => Some(Last::EndOfInput),
            _ if drain => Some(Last::Drain),
            _ => Some(Last::Stop),
        };
        let mut metadata = CheckpointMetadata::new(id, kind, "whole");
        metadata.subtasks = publication.files.into_iter().map(|(_, file)| file).collect();
        metadata.name_shared();
        let stored = self.storage.paths();
        let is_whole = metadata.shared.iter().all(|file| stored.contains(&file.path));
        assert!(is_whole, "retention has deleted a file that checkpoint {id} names");

        let folder = attempt.folders[&id].clone();
        checkpoint::publish_to(&*self.storage, &folder, &metadata).expect("it can be written");
        let has_mail = self.plan.has_actors() && bank::audit(self.storage.clone(), &folder);
        if kind == BarrierKind::Stop {
            let stopped = Stopped::new(&*self.storage, id, (&*self.storage, &folder));
            stopped.record(&*self.storage).expect("it can be written");
        }
        let newest = self.newest.map(|(id, _)| id);
        assert!(newest < Some(id), "I6: {id} is complete after {newest:?}");
        if publication.recovery_point {
            self.newest = Some((id, last));
            let loaded = checkpoint::load(&*self.storage, CheckpointSelector::Folder(&folder));
            self.cover(&loaded.expect("it is whole").job, &attempt.sinks);
        }
        self.count("checkpoints of whole jobs");
        if has_mail {
            self.count("checkpoints with parked messages");
        }
        let mut outcome = Outcome::Published;
        if self.happens(30) {
            self.count("unknown outcomes");
            outcome = Outcome::Unknown("no answer".to_owned());
        }
        self.handle(Event::MetadataPublished { id, outcome });
    }
}
