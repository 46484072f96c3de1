//! Side outputs, and forks whose branches all receive every record.
//!
//! A branch is a separate chain in the same actor. It receives records in small batches, so a dynamic call is needed
//! only once per batch.

use crate::channel::{EdgeId, Signal};
use crate::error::Result;
use crate::splits::CurrentSplit;
use crate::stage::{Collector, Delivery, Stage, Turn};
use crate::sync::Mutex;
use crate::time::Timestamp;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The typed name of a side output.
#[derive(Debug)]
pub struct SideOutput<S> {
    id: u64,
    name: String,
    record: PhantomData<fn(S)>,
}

impl<S> Clone for SideOutput<S> {
    fn clone(&self) -> Self {
        SideOutput { id: self.id, name: self.name.clone(), record: PhantomData }
    }
}

impl<S> SideOutput<S> {
    /// Creates a side output; `name` is for messages and plans.
    pub fn new(name: impl Into<String>) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        SideOutput { id: NEXT.fetch_add(1, Relaxed), name: name.into(), record: PhantomData }
    }

    /// Returns a number that is unique in this process.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns its name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Collects the records of a side output during a turn. Only one actor uses it. The lock, which is never contended,
/// lets operators with a buffer be `Send`, as prototypes must be.
pub struct SideBuffer<S>(Option<Arc<Mutex<SideRecords<S>>>>);

struct SideRecords<S> {
    records: Vec<(Timestamp, S)>,
    /// The split of each record.
    splits: Vec<usize>,
    current_split: CurrentSplit,
}

impl<S> Clone for SideBuffer<S> {
    fn clone(&self) -> Self {
        SideBuffer(self.0.clone())
    }
}

impl<S> Default for SideBuffer<S> {
    fn default() -> Self {
        SideBuffer(None)
    }
}

impl<S> SideBuffer<S> {
    /// Creates a buffer that has a reader.
    pub fn connected() -> Self {
        Self::in_task(CurrentSplit::default())
    }

    pub(crate) fn in_task(current_split: CurrentSplit) -> Self {
        let records = SideRecords { records: Vec::new(), splits: Vec::new(), current_split };
        SideBuffer(Some(Arc::new(Mutex::new(records))))
    }

    /// Returns `true` if the records have a reader.
    pub fn is_connected(&self) -> bool {
        self.0.is_some()
    }

    /// Adds a record.
    pub fn collect(&self, at: Timestamp, value: S) {
        if let Some(buffer) = &self.0 {
            let buffer = &mut *buffer.lock();
            buffer.records.push((at, value));
            buffer.splits.push(buffer.current_split.get());
        }
    }

    /// Removes and returns all records.
    pub fn drain(&self) -> Vec<(Timestamp, S)> {
        let mut records = Vec::new();
        self.take(&mut records);
        records
    }

    /// Swaps the collected records with the contents of `into`.
    pub fn take(&self, into: &mut Vec<(Timestamp, S)>) {
        if let Some(buffer) = &self.0 {
            let buffer = &mut *buffer.lock();
            std::mem::swap(&mut buffer.records, into);
            buffer.splits = vec![buffer.current_split.get(); buffer.records.len()];
        }
    }
}

/// A chain after a fork or side output, with its type erased.
pub trait Branch<T>: Stage {
    /// Processes all `records`, in order.
    fn collect_batch(&mut self, records: &mut Vec<(Timestamp, T)>) -> Result;

    /// Appends copies of the records that it doesn't ignore.
    fn copy_needed(
        &self,
        records: &[(Timestamp, T)],
        copy: fn(&T) -> T,
        into: &mut Vec<(Timestamp, T)>,
    ) {
        let needed = records.iter().filter(|(_, value)| !self.ignores(value));
        into.extend(needed.map(|(at, value)| (*at, copy(value))));
    }

    /// Returns `true` if its first stage would certainly drop a record.
    fn ignores(&self, _value: &T) -> bool {
        false
    }
}

/// Turns a chain into a [`Branch`].
pub struct BranchHead<D>(pub D);

impl<T, D: Collector<T> + Stage> Branch<T> for BranchHead<D> {
    fn collect_batch(&mut self, records: &mut Vec<(Timestamp, T)>) -> Result {
        for (at, value) in records.drain(..) {
            self.0.collect(at, value)?;
        }
        Ok(())
    }

    #[inline]
    fn ignores(&self, value: &T) -> bool {
        self.0.ignores(value)
    }
}

impl<D: Stage> Stage for BranchHead<D> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        visit(&mut self.0)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        visit(&self.0);
    }
}

/// Appends a record to a buffer. `push` would build the pair on the stack before it checks the capacity, and the processor
/// stalls on reading a large one back.
#[doc(hidden)]
#[inline(always)]
pub fn gather<T>(buffer: &mut Vec<(Timestamp, T)>, at: Timestamp, value: T) {
    buffer.extend(std::iter::once_with(|| (at, value)));
}

/// Number of records that a fork buffers before it calls its branches.
const FORK_BUFFER_RECORDS: usize = 256;

/// The end of a chain that continues in several branches. Each receives every record that it doesn't ignore.
pub struct Fork<T> {
    gathered: Vec<(Timestamp, T)>,
    /// The split of all gathered records.
    split: usize,
    current_split: CurrentSplit,
    copies: Vec<(Timestamp, T)>,
    branches: Vec<Box<dyn Branch<T>>>,
    copy: fn(&T) -> T,
}

impl<T> Fork<T> {
    /// Creates a fork into `branches`; `copy` clones a record for all but one of them.
    pub fn new(branches: Vec<Box<dyn Branch<T>>>, copy: fn(&T) -> T) -> Self {
        Fork {
            gathered: Vec::with_capacity(FORK_BUFFER_RECORDS),
            split: 0,
            current_split: CurrentSplit::default(),
            copies: Vec::new(),
            branches,
            copy,
        }
    }

    pub(crate) fn in_task(self, current_split: CurrentSplit) -> Self {
        Fork { current_split, ..self }
    }

    fn flush(&mut self) -> Result {
        let Some((_, sample)) = self.gathered.last() else { return Ok(()) };

        // The records themselves go to the branch that seems to need more of them.
        if let [first, second] = &mut self.branches[..]
            && second.ignores(sample)
        {
            second.copy_needed(&self.gathered, self.copy, &mut self.copies);
            return self.current_split.replay(self.split, || {
                first.collect_batch(&mut self.gathered)?;
                second.collect_batch(&mut self.copies)
            });
        }

        let last = self.branches.len().saturating_sub(1);
        for (index, branch) in self.branches.iter_mut().enumerate() {
            let batch = if index == last {
                &mut self.gathered
            } else {
                branch.copy_needed(&self.gathered, self.copy, &mut self.copies);
                &mut self.copies
            };
            self.current_split.replay(self.split, || branch.collect_batch(batch))?;
        }

        // Without branches, the records are still in the buffer.
        self.gathered.clear();
        Ok(())
    }
}

impl<T> Collector<T> for Fork<T> {
    #[inline(always)]
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        if self.split != self.current_split.get() {
            self.flush()?;
            self.split = self.current_split.get();
        }

        gather(&mut self.gathered, at, value);
        if self.gathered.len() >= FORK_BUFFER_RECORDS { self.flush() } else { Ok(()) }
    }

    fn has_room(&self) -> bool {
        self.room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<T> Stage for Fork<T> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        for branch in &mut self.branches {
            visit(branch.as_mut())?;
        }
        Ok(())
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        for branch in &self.branches {
            visit(branch.as_ref());
        }
    }

    fn signal(&mut self, signal: Signal) -> Result {
        self.flush()?;
        self.each(&mut |branch| branch.signal(signal))
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        self.flush()?;
        self.each(&mut |branch| branch.turn(turn))
    }

    fn deliver(&mut self, edge: EdgeId, delivery: &mut Delivery<'_>) -> Result<bool> {
        for branch in &mut self.branches {
            if branch.deliver(edge, delivery)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A stage of the main stream at which a side stream leaves.
pub struct SideStage<S, D> {
    buffer: SideBuffer<S>,
    taken: Vec<(Timestamp, S)>,
    branch: Box<dyn Branch<S>>,
    down: D,
}

impl<S, D> SideStage<S, D> {
    /// Creates a stage that sends the records of `buffer` to `branch`.
    pub fn new(buffer: SideBuffer<S>, branch: Box<dyn Branch<S>>, down: D) -> Self {
        SideStage { buffer, taken: Vec::new(), branch, down }
    }

    fn flush(&mut self) -> Result {
        let Some(buffer) = &self.buffer.0 else {
            return Ok(());
        };

        // Only operators before this stage fill the buffer, so the branch never waits for the lock.
        let SideRecords { records, splits, current_split } = &mut *buffer.lock();
        let mut records = records.drain(..);
        let passed = splits.chunk_by(usize::eq).try_for_each(|run| {
            self.taken.extend(records.by_ref().take(run.len()));
            current_split.replay(run[0], || self.branch.collect_batch(&mut self.taken))
        });
        splits.clear();
        passed
    }
}

impl<T, S, D: Collector<T> + Stage> Collector<T> for SideStage<S, D> {
    #[inline(always)]
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        self.down.collect(at, value)
    }

    fn has_room(&self) -> bool {
        self.room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<S, D: Stage> Stage for SideStage<S, D> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        visit(self.branch.as_mut())?;
        visit(&mut self.down)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        visit(self.branch.as_ref());
        visit(&self.down);
    }

    fn signal(&mut self, signal: Signal) -> Result {
        self.flush()?;
        self.each(&mut |next| next.signal(signal))
    }

    fn turn(&mut self, turn: &mut Turn<'_>) -> Result {
        self.flush()?;
        self.each(&mut |next| next.turn(turn))
    }
}

/// The main stream of a [`SideStage`] that has none.
pub struct NoMainStream;

impl Stage for NoMainStream {
    fn each(&mut self, _visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        Ok(())
    }

    fn each_ref(&self, _visit: &mut dyn FnMut(&dyn Stage)) {}
}

/// A stage, and any number of side streams of its vertex.
pub struct WithSides<D> {
    sides: Vec<Box<dyn Stage>>,
    down: D,
}

impl<D> WithSides<D> {
    /// Adds side streams to `down`.
    pub fn new(sides: Vec<Box<dyn Stage>>, down: D) -> Self {
        WithSides { sides, down }
    }
}

impl<T, D: Collector<T> + Stage> Collector<T> for WithSides<D> {
    #[inline(always)]
    fn collect(&mut self, at: Timestamp, value: T) -> Result {
        self.down.collect(at, value)
    }

    fn has_room(&self) -> bool {
        self.room()
    }

    fn signal(&mut self, signal: Signal) -> Result {
        Stage::signal(self, signal)
    }
}

impl<D: Stage> Stage for WithSides<D> {
    fn each(&mut self, visit: &mut dyn FnMut(&mut dyn Stage) -> Result) -> Result {
        for side in &mut self.sides {
            visit(side.as_mut())?;
        }
        visit(&mut self.down)
    }

    fn each_ref(&self, visit: &mut dyn FnMut(&dyn Stage)) {
        for side in &self.sides {
            visit(side.as_ref());
        }
        visit(&self.down);
    }
}
