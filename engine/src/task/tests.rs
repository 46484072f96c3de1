//! The length of a source's slices.

use super::*;
use crate::channel::AnyBatch;
use crate::checkpoint::ParticipantSettings;
use crate::stage::Stage;
use std::cell::Cell;
use std::rc::Rc;

const LONGEST_SLICE: usize = 16 * FIRST_SLICE;
const LIMIT: Duration = Duration::from_millis(4);

/// A source that has this many records at each read.
struct Supply(Rc<Cell<usize>>);

impl Stage for Supply {
    fn each(&mut self, _: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        Ok(())
    }

    fn each_ref(&self, _: &mut dyn FnMut(&dyn Stage)) {}
}

impl Head for Supply {
    fn poll(&mut self, budget: usize) -> Result<Poll> {
        Ok(Poll::Read(budget.min(self.0.get())))
    }

    fn trigger(&mut self, _: Barrier) -> Result {
        Ok(())
    }
}

struct Nowhere;

impl Outbox for Nowhere {
    fn send(&mut self, _: EdgeId, _: u32, _: Message) -> Option<AnyBatch> {
        None
    }
}

#[test]
fn only_full_reads_lengthen_the_slice_and_any_slow_read_shortens_it() {
    let supply = Rc::new(Cell::new(0));
    let participant = Participant::new(ParticipantSettings::default());
    let mut subtask = Subtask::new(Box::new(Supply(supply.clone())), LONGEST_SLICE, participant);
    subtask.begin_short();

    let mut slice_after = |steps: usize, records: usize, took: Duration| {
        supply.set(records);
        for _ in 0..steps {
            subtask.step(Timestamp(0), &mut Nowhere).expect("it reads");
            subtask.fit_step(took, LIMIT);
        }
        subtask.slice
    };

    assert_eq!(slice_after(20, 3, Duration::ZERO), FIRST_SLICE);
    assert_eq!(slice_after(20, usize::MAX, Duration::ZERO), LONGEST_SLICE);
    assert_eq!(slice_after(1, 3, 2 * LIMIT), LONGEST_SLICE / 2);
}
