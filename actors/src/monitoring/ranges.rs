//! The division of a job's subtasks among its workers.

use std::fmt;
use std::str::FromStr;

/// The subtask numbers of each worker, as ranges without gaps. Subtasks with the same number run in the same worker,
/// because records often go from one to the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubtaskRanges(
    /// The end of each worker's range.
    Vec<u32>,
);

impl SubtaskRanges {
    /// Divides subtasks evenly. `widest` is the job's highest parallelism.
    ///
    /// ```
    /// use tidegate::job::SubtaskRanges;
    ///
    /// let ranges = SubtaskRanges::even(5, 2);
    /// assert_eq!((ranges.worker_of(2), ranges.worker_of(3)), (0, 1));
    /// ```
    pub fn even(widest: u32, workers: u32) -> Self {
        let widest = u64::from(widest);
        let count = u64::from(workers.max(1));
        let ends = (1..=count).map(|worker| (worker * widest).div_ceil(count) as u32);
        SubtaskRanges(ends.collect())
    }

    /// Gives each worker as many subtask numbers as it has slots.
    pub fn of_slots(slots: &[u32]) -> Self {
        let ends = slots.iter().scan(0u32, |end, slots| {
            *end = end.saturating_add(*slots);
            Some(*end)
        });
        SubtaskRanges(ends.collect())
    }

    /// Returns the worker of a subtask. The last worker also gets all numbers above the ranges.
    pub fn worker_of(&self, subtask: u32) -> u32 {
        let worker = self.0.partition_point(|end| *end <= subtask);
        worker.min(self.0.len().saturating_sub(1)) as u32
    }

    /// Returns the number of slots of a worker: one for each of its subtask numbers.
    pub fn slots_of(&self, worker: u32) -> u32 {
        self.subtasks_of(worker).len() as u32
    }

    /// Returns the numbers of a worker's subtasks.
    pub(crate) fn subtasks_of(&self, worker: u32) -> std::ops::Range<u32> {
        let end = |worker: usize| self.0.get(worker).copied().unwrap_or(0);
        (worker as usize).checked_sub(1).map_or(0, end)..end(worker as usize)
    }

    /// Returns the number of workers.
    pub fn workers(&self) -> u32 {
        self.0.len() as u32
    }
}

impl fmt::Display for SubtaskRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ends: Vec<String> = self.0.iter().map(u32::to_string).collect();
        f.write_str(&ends.join(","))
    }
}

impl FromStr for SubtaskRanges {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.split(',').map(str::parse).collect::<Result<_, _>>().map(SubtaskRanges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn even_ranges_differ_by_one_subtask_at_most() {
        for (widest, workers) in [(1, 1), (4, 2), (5, 2), (7, 3), (128, 5)] {
            let ranges = SubtaskRanges::even(widest, workers);
            let mut counts = vec![0; workers as usize];
            let all: Vec<u32> = (0..widest).map(|s| ranges.worker_of(s)).collect();
            all.iter().for_each(|worker| counts[*worker as usize] += 1);
            assert!(all.is_sorted(), "{all:?}");
            let (least, most) = (counts.iter().min(), counts.iter().max());
            assert!(most.zip(least).is_some_and(|(m, l)| m - l <= 1), "{counts:?}");
            assert_eq!(ranges.to_string().parse(), Ok(ranges));
        }
    }

    #[test]
    fn workers_have_as_many_subtasks_as_slots() {
        let ranges = SubtaskRanges::of_slots(&[1, 3]);
        let workers: Vec<u32> = (0..6).map(|s| ranges.worker_of(s)).collect();
        assert_eq!(workers, [0, 1, 1, 1, 1, 1]);
        assert_eq!(ranges.workers(), 2);
        let slots = [0, 1, 2].map(|worker| ranges.slots_of(worker));
        assert_eq!(slots, [1, 3, 0]);
    }
}
