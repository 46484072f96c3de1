//! A sink that collects records in memory exactly once, over many runs of a job.

use std::collections::VecDeque;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::{CheckpointId, codec};
use tidegate_engine::error::Result;
use tidegate_engine::sink::{Sink, SinkWriter, TwoPhaseCommit};
use tidegate_engine::sync::Mutex;
use tidegate_engine::time::Timestamp;

/// Clones share the records. A committable is only the number of a batch, so records need no serde.
pub(super) struct Committed<T>(Arc<Mutex<Batches<T>>>);

struct Batches<T> {
    prepared: Vec<Vec<T>>,
    committed: Vec<T>,
}

impl<T> Clone for Committed<T> {
    fn clone(&self) -> Self {
        Committed(self.0.clone())
    }
}

impl<T> Committed<T> {
    pub fn new() -> Self {
        Committed(Arc::new(Mutex::new(Batches { prepared: Vec::new(), committed: Vec::new() })))
    }

    pub fn take(&self) -> Vec<T> {
        std::mem::take(&mut self.0.lock().committed)
    }

    fn prepare(&self, records: Vec<T>) -> Result<Vec<u8>> {
        let prepared = &mut self.0.lock().prepared;
        prepared.push(records);
        codec::encode(&(prepared.len() - 1))
    }

    /// A second commit finds the batch empty.
    fn commit(&self, committable: &[u8]) -> Result {
        let Batches { prepared, committed } = &mut *self.0.lock();
        committed.append(&mut prepared[codec::decode::<usize>(committable)?]);
        Ok(())
    }
}

impl<T: Send + 'static> Sink<T> for Committed<T> {
    type Writer = Writer<T>;

    fn recover(&self, committables: Option<Vec<Vec<u8>>>) -> Result {
        committables.iter().flatten().try_for_each(|committable| self.commit(committable))
    }

    fn local_only(&self) -> Option<&'static str> {
        Some("a test without workers")
    }

    fn open(&self, _context: &mut OpenContext<'_>) -> Result<Writer<T>> {
        Ok(Writer { sink: self.clone(), records: Vec::new(), committables: VecDeque::new() })
    }
}

pub(super) struct Writer<T> {
    sink: Committed<T>,
    records: Vec<T>,
    committables: VecDeque<Vec<u8>>,
}

impl<T: 'static> SinkWriter<T> for Writer<T> {
    fn write(&mut self, _at: Timestamp, record: T) -> Result {
        self.records.push(record);
        Ok(())
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        Some(self)
    }
}

impl<T> TwoPhaseCommit for Writer<T> {
    fn prepare_commit(&mut self, _checkpoint: CheckpointId) -> Result {
        self.committables.push_back(self.sink.prepare(std::mem::take(&mut self.records))?);
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.committables.pop_front())
    }

    fn commit(&mut self, committable: Vec<u8>, _last: bool) -> Result {
        self.sink.commit(&committable)
    }

    fn committed(&mut self) -> Result<bool> {
        Ok(true)
    }
}
