//! The stage after an operator in a harness.

use crate::channel::Signal;
use crate::checkpoint::Participant;
use crate::error::Result;
use crate::stage::{Collector, Stage};
use crate::time::Timestamp;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Keeps all records and signals that it receives.
pub struct Collected<T> {
    pub(crate) records: Rc<RefCell<Vec<(Timestamp, T)>>>,
    pub(crate) signals: Rc<RefCell<Vec<Signal>>>,
    pub(crate) room: Rc<Cell<bool>>,
    /// Notified of the barriers that arrive.
    participant: Participant,
}

impl<T> Collected<T> {
    /// Creates the end of a subtask's chain.
    pub fn leaf(participant: Participant) -> Self {
        participant.add_leaf();
        Collected { participant, ..Collected::default() }
    }
}

impl<T> Default for Collected<T> {
    fn default() -> Self {
        Collected {
            records: Rc::default(),
            signals: Rc::default(),
            room: Rc::new(Cell::new(true)),
            participant: Participant::default(),
        }
    }
}

impl<T> Clone for Collected<T> {
    fn clone(&self) -> Self {
        Collected {
            records: self.records.clone(),
            signals: self.signals.clone(),
            room: self.room.clone(),
            participant: self.participant.clone(),
        }
    }
}

impl<T> Collector<T> for Collected<T> {
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        self.records.borrow_mut().push((at, value));
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.room.get()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<T> Stage for Collected<T> {
    fn each(&mut self, _visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        Ok(())
    }

    fn each_ref(&self, _visit: &mut dyn FnMut(&dyn Stage)) {}

    fn signal(&mut self, signal: Signal) -> Result {
        if let Signal::Barrier(barrier) = signal {
            self.participant.reach_leaf(barrier);
        }
        self.signals.borrow_mut().push(signal);
        Ok(())
    }

    fn room(&self) -> bool {
        self.room.get()
    }
}
