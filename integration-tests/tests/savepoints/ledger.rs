//! A sink in two phases whose committables hold the records themselves: what a checkpoint covers can be
//! committed by any process that has the checkpoint, also years later.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use tidegate::engine::checkpoint::{CheckpointId, codec};
use tidegate::engine::sink::TwoPhaseCommit;
use tidegate::operator::{OpenContext, Sink, SinkWriter};
use tidegate::prelude::*;

/// Visible output: lines by the name of the committable that brought them.
#[derive(Clone, Default)]
pub struct Ledger {
    all: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
    /// `true` if the next commit that ends a job fails.
    fails: Arc<AtomicBool>,
    was_recovered: Arc<AtomicBool>,
}

impl Ledger {
    fn edit<R>(&self, edit: impl FnOnce(&mut BTreeMap<String, Vec<String>>) -> R) -> R {
        edit(&mut self.all.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// All lines, sorted.
    pub fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.edit(|all| all.values().flatten().cloned().collect());
        lines.sort_unstable();
        lines
    }

    /// Returns `true` once a sink has recovered, which commits some output and discards the rest.
    pub fn was_recovered(&self) -> bool {
        self.was_recovered.load(SeqCst)
    }

    /// Makes the next commit fail that ends a job.
    pub fn fail_last_commit(&self) {
        self.fails.store(true, SeqCst);
    }

    /// The part of it that one sink of a job writes.
    pub fn page(&self, name: &str) -> Page {
        Page { ledger: self.clone(), name: name.to_owned() }
    }

    fn commit(&self, committable: &[u8]) -> Result {
        let (name, lines): (String, Vec<String>) = codec::decode(committable)?;
        self.edit(|all| match all.get(&name) {
            Some(before) if *before != lines => {
                Err(Error::user(format_args!("'{name}' came with other lines")))
            }
            _ => {
                all.insert(name, lines);
                Ok(())
            }
        })
    }
}

/// A sink of the ledger.
#[derive(Clone)]
pub struct Page {
    ledger: Ledger,
    name: String,
}

pub struct PageWriter {
    ledger: Ledger,
    name: String,
    epoch: Vec<String>,
    prepared: VecDeque<Vec<u8>>,
}

impl Sink<String> for Page {
    type Writer = PageWriter;

    fn recover(&self, committables: Option<Vec<Vec<u8>>>) -> Result {
        self.ledger.was_recovered.store(true, SeqCst);
        let mut all = committables.into_iter().flatten();
        all.try_for_each(|committable| self.ledger.commit(&committable))
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<PageWriter> {
        let (from, subtask) = (context.restored_from(), context.subtask());
        Ok(PageWriter {
            ledger: self.ledger.clone(),
            name: format!("{}-{from}-{subtask}", self.name),
            epoch: Vec::new(),
            prepared: VecDeque::new(),
        })
    }
}

impl SinkWriter<String> for PageWriter {
    fn write(&mut self, _: Timestamp, line: String) -> Result {
        self.epoch.push(line);
        Ok(())
    }

    fn two_phase(&mut self) -> Option<&mut dyn TwoPhaseCommit> {
        Some(self)
    }
}

impl TwoPhaseCommit for PageWriter {
    fn prepare_commit(&mut self, checkpoint: CheckpointId) -> Result {
        let name = format!("{}-{checkpoint}", self.name);
        let epoch = std::mem::take(&mut self.epoch);
        self.prepared.push_back(codec::encode(&(name, epoch))?);
        Ok(())
    }

    fn poll_committable(&mut self) -> Result<Option<Vec<u8>>> {
        Ok(self.prepared.pop_front())
    }

    fn commit(&mut self, committable: Vec<u8>, last: bool) -> Result {
        if last && self.ledger.fails.swap(false, SeqCst) {
            return Err(Error::external("as planned"));
        }
        self.ledger.commit(&committable)
    }

    fn committed(&mut self) -> Result<bool> {
        Ok(true)
    }
}
