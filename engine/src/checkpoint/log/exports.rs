//! Moves the log of a spilled state on to a new export, for which no checkpoint waits.
//!
//! From the start of that export, each write goes to two logs. Checkpoints name the old export and its log until the storage
//! has all files of the new one. Those may hold some writes of the new log, too. That does no harm: no write depends on the old
//! value, and only later checkpoints name the files.

use super::spilled::ExportLog;
use crate::checkpoint::backing_store::{Export, WriteBatch};
use crate::checkpoint::incremental::IncrementalSnapshot;
use crate::checkpoint::uploads::PlannedUpload;
use crate::error::Result;

/// The checkpoints that a log must last to get a successor. One that fills faster would end before the upload does.
const MIN_CHECKPOINTS: u64 = 8;

/// The periods between two exports for which retention spares the files of a successor.
const SPARED_PERIODS: u64 = 12;

/// Tells a backing store when it must export.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExportSchedule {
    /// The number of the present checkpoint among those of the operator.
    pub checkpoint: u64,
    /// The number of checkpoints that share an export.
    pub period: u64,
}

/// The log that checkpoints name, and the one that will replace it.
pub(crate) struct StoreLog {
    current: ExportLog,
    successor: Option<Successor>,
    /// The latest checkpoint that has used the log.
    latest: ExportSchedule,
    groups: u32,
}

struct Successor {
    log: ExportLog,
    phase: Phase,
}

enum Phase {
    Exporting(Box<dyn Export>),
    Uploading(PlannedUpload),
    Stored,
    Failed,
}

/// Returns the reason why an export has no files, if it has failed.
fn failure_of(export: &IncrementalSnapshot) -> Option<String> {
    export.local.0.as_ref()?.names().err()
}

impl Successor {
    fn set_export(&mut self, export: &IncrementalSnapshot, period: u64) {
        if let Some(reason) = failure_of(export) {
            tracing::warn!(
                "could not export a state, so the next checkpoint tries again: {reason}"
            );
            self.phase = Phase::Failed;
            return;
        }

        self.log.set_export(export);
        self.phase = match export.local.0.clone() {
            Some(local) => Phase::Uploading(PlannedUpload::new(local, SPARED_PERIODS * period)),
            None => Phase::Stored,
        };
    }

    /// Finds out at a barrier how far the export and its upload have come.
    fn poll(&mut self, period: u64) -> Result {
        match &mut self.phase {
            Phase::Exporting(export) => {
                if let Some(files) = export.poll(false)? {
                    self.set_export(&files, period);
                }
            }
            Phase::Uploading(upload) => match upload.has_succeeded() {
                Some(true) => self.phase = Phase::Stored,
                Some(false) => self.phase = Phase::Failed,
                None => {}
            },
            Phase::Stored | Phase::Failed => {}
        }
        Ok(())
    }
}

impl StoreLog {
    /// Begins a log at the start of an export that its checkpoint uploads.
    pub fn begin(schedule: ExportSchedule, groups: u32) -> Self {
        let current = ExportLog::begin(schedule.checkpoint, groups);
        StoreLog { current, successor: None, latest: schedule, groups }
    }

    /// Takes that export once it is finished. If it has failed, its checkpoint reports that.
    pub fn set_first_export(&mut self, export: &IncrementalSnapshot) {
        if failure_of(export).is_none() {
            self.current.set_export(export);
        }
    }

    /// Returns the number of checkpoints since the start of the current export.
    fn age(&self) -> u64 {
        self.latest.checkpoint - self.current.first_checkpoint
    }

    /// Adds a batch. Returns `false` if the log must end, because an export is cheaper by now.
    pub fn record(&mut self, batch: &WriteBatch) -> Result<bool> {
        self.current.count(batch);
        // A full log goes on while its successor gets ready.
        let may_overflow = self.successor.is_some() || self.age() >= MIN_CHECKPOINTS;
        if self.current.exceeds_limits(if may_overflow { 2 } else { 1 }) {
            return Ok(false);
        }

        self.current.record(batch)?;
        if let Some(Successor { log, .. }) = &mut self.successor {
            log.count(batch);
            log.record(batch)?;
        }
        Ok(true)
    }

    /// Returns an export with all writes so far; `None` if the checkpoint must export and upload the store itself.
    pub fn snapshot(&mut self, schedule: ExportSchedule) -> Result<Option<IncrementalSnapshot>> {
        // After a checkpoint that has done without the log, retention may have deleted its file.
        if schedule.checkpoint != self.latest.checkpoint + 1 {
            return Ok(None);
        }
        self.latest = schedule;

        if let Some(mut successor) = self.successor.take() {
            successor.poll(schedule.period)?;
            match successor.phase {
                // If the cause lasts, that checkpoint reports it.
                Phase::Failed => return Ok(None),
                Phase::Stored => self.current = successor.log,
                _ => self.successor = Some(successor),
            }
        }

        self.current.finish_piece()?;
        Ok(self.files())
    }

    /// Returns the state at the latest barrier.
    fn files(&self) -> Option<IncrementalSnapshot> {
        let mut files = self.current.files()?;
        if let Some(Successor { phase: Phase::Uploading(upload), .. }) = &self.successor {
            files.early_upload = upload.handle();
        }
        Some(files)
    }

    /// Returns `true` if it is time for a new export.
    pub fn needs_successor(&self) -> bool {
        let is_due = self.age() >= self.latest.period || self.current.exceeds_limits(1);
        is_due && self.successor.is_none()
    }

    /// Begins the successor at the start of its export.
    pub fn begin_successor(&mut self, export: Box<dyn Export>) {
        let log = ExportLog::begin(self.latest.checkpoint, self.groups);
        self.successor = Some(Successor { log, phase: Phase::Exporting(export) });
    }
}
