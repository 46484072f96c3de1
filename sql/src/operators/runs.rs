//! Sorts more rows than fit into memory: sorted runs of them go into pages, and are merged at the end.
//!
//! Inserting each row at its place would read and write a page for each. Here, the rank of a row is only its run.

use super::sorting::Sorting;
use crate::row::{Row, Value};
use std::collections::VecDeque;
use tidegate::Result;
use tidegate_engine::state::Size;
use tidegate_engine::state::paged::{ListOrder, Place, Tree};

const RUN_BYTES: usize = if cfg!(test) { 100 } else { 4 << 20 };

/// The runs of one key. A row's place has the index at which its run starts, and its position in that.
pub type Runs<'a> = Tree<'a, Value, Place<Value>, Row>;

/// Returns `true` if so many rows like this one are enough for a run.
pub fn is_full(rows: usize, row: &[Value]) -> bool {
    rows * Size::of(&row).bytes >= RUN_BYTES
}

/// Moves sorted rows into a new run.
pub fn add_run(runs: &mut Runs<'_>, rows: &mut VecDeque<Row>) -> Result {
    let run = Value::Int(runs.count()? as i64);
    for (position, row) in (0..).zip(rows.drain(..)) {
        runs.at(usize::MAX)?.insert(((run.clone(), position), row))?;
    }
    Ok(())
}

/// A merge in progress. No checkpoint is taken meanwhile, as a barrier waits for the output of the watermark before it.
pub struct Merge {
    /// The next row of each run, the first of them last.
    next: Vec<(Place<Value>, Row)>,
    taken: usize,
}

impl Merge {
    pub fn new(runs: &mut Runs<'_>, sorting: &Sorting<'_>) -> Result<Self> {
        let mut merge = Merge { next: Vec::new(), taken: 0 };
        let mut end = runs.count()?;
        while end > 0 {
            let ((run, _), _) = runs.item(end - 1)?;
            end = run.int() as usize;
            merge.load(&(run.clone(), 0), runs, sorting)?;
        }
        Ok(merge)
    }

    fn load(&mut self, place: &Place<Value>, runs: &mut Runs<'_>, sorting: &Sorting<'_>) -> Result {
        let Some(cursor) = runs.find(place)? else { return Ok(()) };
        let (place, row) = cursor.remove()?;

        let later = self.next.partition_point(|(other_place, other)| {
            let tie = || if *other_place > place { sorting.tie } else { sorting.tie.reverse() };
            sorting.compare(other, &row).then_with(tie).is_gt()
        });
        self.next.insert(later, (place, row));
        Ok(())
    }

    /// Removes the first row that is left, and returns it with its index.
    pub fn pop(
        &mut self,
        runs: &mut Runs<'_>,
        sorting: &Sorting<'_>,
    ) -> Result<Option<(usize, Row)>> {
        let Some(((run, position), row)) = self.next.pop() else { return Ok(None) };
        self.load(&(run, position + 1), runs, sorting)?;
        self.taken += 1;
        Ok(Some((self.taken - 1, row)))
    }
}
