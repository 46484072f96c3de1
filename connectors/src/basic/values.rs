//! A source of values from memory, for tests and first steps.

use crate::basic::stripes::Stripes;
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::Result;
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// Emits given values in order; several subtasks take turns.
///
/// After a recovery, the source continues after the values that the checkpoint covers, with any parallelism. It must
/// have as many values as before.
///
/// ```
/// use tidegate::{prelude::*, testing};
///
/// let squares: Values<u64> = (0..10).map(|n| n * n).collect();
/// let output = testing::run(2, |env| env.source("squares", squares))?;
/// assert_eq!(output.sorted(), [0, 1, 4, 9, 16, 25, 36, 49, 64, 81]);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Values<T> {
    values: Arc<Vec<(Timestamp, T)>>,
}

impl<T> Values<T> {
    /// Creates a source of values without event time.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let words = Values::new(["to", "be", "or", "not"]);
    /// let output = testing::run(1, |env| env.source("words", words))?;
    /// assert_eq!(output.values(), ["to", "be", "or", "not"]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(values: impl IntoIterator<Item = T>) -> Self {
        values.into_iter().collect()
    }

    /// Creates a source of values with their event time.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let celsius = Values::timestamped([(1_000, 19), (2_000, 23), (61_000, 21)]);
    /// let output = testing::run(1, |env| {
    ///     env.source("thermometer", celsius)
    ///         .watermarks(WatermarkStrategy::monotonous())
    ///         .window_all(Tumbling::event_time(Duration::from_secs(60)))
    ///         .reduce(|a, b| b.max(*a))
    ///         .map(|highest| highest.value)
    /// })?;
    /// assert_eq!(output.values(), [23, 21]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn timestamped<A: Into<Timestamp>>(values: impl IntoIterator<Item = (A, T)>) -> Self {
        let values = values.into_iter().map(|(at, value)| (at.into(), value)).collect();
        Values { values: Arc::new(values) }
    }
}

impl<T> FromIterator<T> for Values<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Values::timestamped(values.into_iter().map(|value| (Timestamp::MIN, value)))
    }
}

impl<T: Clone + Send + Sync + 'static> Source for Values<T> {
    type Item = T;
    type Reader = ValuesReader<T>;

    fn open(&self, context: &mut OpenContext<'_>) -> Result<ValuesReader<T>> {
        let count = self.values.len() as u64;
        Ok(ValuesReader {
            values: self.values.clone(),
            // Blocks of one value, so that even a few values reach all subtasks.
            stripes: Stripes::open(context, 1, count)?,
            next: 0,
        })
    }

    fn replayable(&self) -> bool {
        true
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("values").fixed("number of records", self.values.len())
    }
}

/// Emits the values of one subtask.
pub struct ValuesReader<T> {
    values: Arc<Vec<(Timestamp, T)>>,
    stripes: Stripes,
    /// The index of the next value.
    next: u64,
}

impl<T: Clone + Send + Sync + 'static> SourceReader for ValuesReader<T> {
    type Item = T;

    fn poll<C: Collector<T>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        let mut emitted = 0;
        while emitted < budget {
            let Some((begin, end)) = self.stripes.run((budget - emitted) as u64) else {
                break;
            };
            for (at, value) in &self.values[begin as usize..end as usize] {
                out.collect(*at, value.clone())?;
            }
            self.stripes.emitted(end);
            self.next = end;
            emitted += (end - begin) as usize;
        }
        Ok(if emitted == 0 { Poll::End } else { Poll::Read(emitted) })
    }

    fn position(&self) -> String {
        format!("value {}", self.next)
    }

    fn progress(&self) -> Option<(u64, u64)> {
        self.stripes.progress()
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.stripes.save()
    }

    fn positions(&self) -> Vec<String> {
        self.stripes.positions()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::testing::{Reading, read_all, read_in_attempts};

    #[test]
    fn subtasks_take_turns() {
        let source = Values::new(0..7);
        assert_eq!(read_all(&source, 1).values, [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(read_all(&source, 3).values, [0, 3, 6, 1, 4, 2, 5]);
        assert!(read_all(&Values::<u8>::new([]), 2).values.is_empty());
    }

    #[test]
    fn a_recovery_with_another_parallelism_emits_the_rest() {
        let source = Values::new(0..50);
        let cuts = [(2, 7, 3), (3, 4, 0), (1, 5, 5)];
        let mut got = read_in_attempts(&source, &cuts, 3, 2).unwrap();
        got.sort_unstable();
        assert_eq!(got, (0..50).collect::<Vec<_>>());
    }

    #[test]
    fn timestamped_values_keep_their_event_time() {
        let mut reading = Reading::open(&Values::timestamped([(7, 'a'), (9, 'b')]), 0, 1).unwrap();
        reading.until(|_| false).unwrap();
        assert_eq!(reading.take_records(), [(Timestamp(7), 'a'), (Timestamp(9), 'b')]);
    }
}
