//! Joins rows with those of a database or file. A thread looks up the keys of each turn together.
//!
//! Watermarks and barriers wait for its answer, so the operator has no state.

use super::pairing::{Pairing, Side};
use super::rejects::Rejects;
use crate::row::{RowChange, Value};
use crate::tables::lookup::{Index, LookupTable};
use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use std::sync::Arc;
use tidegate::operator::{Operator, Progress, StateVisitor, Waker};
use tidegate::prelude::*;

/// A join that asks a table for the partners of each row.
#[derive(Clone)]
pub struct Lookup {
    pub table: Arc<LookupTable>,
    pairing: Pairing,
    pub rejects: Rejects,
    gathered: Vec<(Timestamp, RowChange)>,
    /// The rows whose keys the thread has.
    asked: Vec<(Timestamp, RowChange)>,
    thread: Option<Thread>,
}

/// The connection to the thread that asks.
#[derive(Clone)]
struct Thread {
    questions: Sender<Vec<Value>>,
    answers: Receiver<Result<Arc<Index>>>,
    waker: Waker,
}

impl Lookup {
    pub fn new(table: LookupTable, pairing: Pairing) -> Self {
        Lookup {
            table: Arc::new(table),
            pairing,
            rejects: Rejects::default(),
            gathered: Vec::new(),
            asked: Vec::new(),
            thread: None,
        }
    }

    fn emit(&mut self, index: &Index, out: &mut impl Collector<RowChange>) -> Result {
        for (at, left) in self.asked.drain(..) {
            let partners = index.get(&left.key(self.pairing.keys)).into_iter().flatten();
            let partners =
                partners.map(|right| self.pairing.values(Side::Right, right).iter().cloned());

            for row in self.pairing.complete(
                self.pairing.values(Side::Left, left.row()),
                partners,
                &self.rejects,
            )? {
                out.collect(at, RowChange::insert(row))?;
            }
        }
        Ok(())
    }
}

impl Operator<RowChange> for Lookup {
    type Out = RowChange;

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        let (questions, asked) = bounded::<Vec<Value>>(1);
        let (found, answers) = bounded(1);
        let mut find = self.table.clone().finder()?;
        let waker = context.waker();

        std::thread::Builder::new().name("tidegate-lookup".into()).spawn(move || {
            while let Ok(keys) = asked.recv()
                && found.send(find(keys)).is_ok()
            {
                waker.wake();
            }
        })?;
        self.thread = Some(Thread { questions, answers, waker: context.waker() });
        self.rejects.open(context);
        Ok(())
    }

    fn process<C: Collector<RowChange>>(
        &mut self,
        at: Timestamp,
        row: RowChange,
        _: &mut C,
    ) -> Result {
        self.gathered.push((at, row));
        Ok(())
    }

    fn emit_gathered<C: Collector<RowChange>>(&mut self, out: &mut C) -> Result {
        let Some(thread) = self.thread.clone() else { return Ok(()) };
        let ended = || Error::internal("the thread for lookups has ended");

        match thread.answers.try_recv() {
            Ok(index) => {
                self.emit(&*index?, out)?;
                // Input may be waiting for the room that there is now.
                thread.waker.wake();
            }
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return Err(ended()),
        }

        if self.asked.is_empty() && !self.gathered.is_empty() {
            std::mem::swap(&mut self.asked, &mut self.gathered);
            thread
                .questions
                .send(self.asked.iter().map(|(_, row)| row.key(self.pairing.keys)).collect())
                .map_err(|_| ended())?;
        }
        Ok(())
    }

    fn watermark<C: Collector<RowChange>>(
        &mut self,
        _: Timestamp,
        out: &mut C,
    ) -> Result<Progress> {
        self.resume(out)
    }

    fn resume<C: Collector<RowChange>>(&mut self, _: &mut C) -> Result<Progress> {
        Ok(if self.awaits() { Progress::Suspended } else { Progress::Forward })
    }

    fn room(&self) -> bool {
        !self.awaits()
    }

    fn emitting(&self) -> bool {
        self.awaits()
    }

    fn awaits(&self) -> bool {
        !self.asked.is_empty()
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}
