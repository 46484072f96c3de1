//! A source that computes records from their numbers, for tests, benchmarks and first steps.

use crate::basic::stripes::Stripes;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidegate_engine::build::OpenContext;
use tidegate_engine::checkpoint::StateParameters;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::source::{Source, SourceReader};
use tidegate_engine::stage::{Collector, Poll};
use tidegate_engine::time::Timestamp;

/// Consecutive numbers that a subtask takes at a time.
const BLOCK: u64 = 1024;

/// The shortest pause of a limited source. The engine polls again immediately after a shorter one, which keeps a core
/// busy.
const MIN_WAIT: Duration = Duration::from_millis(1);

/// Computes record *n* with a function of *n*. The subtasks share the numbers.
///
/// After a recovery, the source continues after the numbers that the checkpoint covers, with any parallelism.
pub struct Generator<F> {
    make: Arc<F>,
    count: u64,
    per_second: Option<f64>,
}

impl<T, F: Fn(u64) -> T + Send + Sync + 'static> Generator<F> {
    /// Creates a source of the records `make(0)` to `make(count - 1)`.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let squares = Generator::new(5, |n| n * n);
    /// let output = testing::run(1, |env| env.source("squares", squares))?;
    /// assert_eq!(output.values(), [0, 1, 4, 9, 16]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn new(count: u64, make: F) -> Self {
        Generator { make: Arc::new(make), count, per_second: None }
    }

    /// Creates a source that never ends.
    ///
    /// ```
    /// use tidegate::{operator::Source, prelude::*};
    ///
    /// let users = Generator::unbounded(|n| format!("user {}", n % 100));
    /// assert!(!users.bounded());
    /// ```
    pub fn unbounded(make: F) -> Self {
        Generator::new(u64::MAX, make)
    }

    /// Limits the records per second of all subtasks together.
    ///
    /// Record *n* is emitted *n* / `rate` seconds after the start, or later. After a recovery, the time counts from the
    /// first record that is left.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let orders = Generator::new(6, |n| n).per_second(100.0);
    /// let output = testing::run(1, |env| env.source("orders", orders))?;
    /// assert!(output.result.elapsed >= Duration::from_millis(50));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn per_second(mut self, rate: f64) -> Self {
        self.per_second = Some(rate);
        self
    }
}

impl<T: 'static, F: Fn(u64) -> T + Send + Sync + 'static> Source for Generator<F> {
    type Item = T;
    type Reader = GeneratorReader<F>;

    fn check(&self) -> Result {
        match self.per_second {
            Some(rate) if !(rate > 0.0 && rate.is_finite()) => Err(Error::user(format_args!(
                "a generator can't emit {rate} records per second; give it a rate above 0"
            ))),
            _ => Ok(()),
        }
    }

    fn open(&self, context: &mut OpenContext<'_>) -> Result<GeneratorReader<F>> {
        let stripes = Stripes::open(context, BLOCK, self.count)?;
        Ok(GeneratorReader {
            make: self.make.clone(),
            next: stripes.next().unwrap_or(self.count),
            stripes,
            limit: self.per_second.map(|rate| (rate, Instant::now())),
            parallelism: context.parallelism().into(),
            caught_up: false,
        })
    }

    fn replayable(&self) -> bool {
        true
    }

    fn bounded(&self) -> bool {
        // `Generator::unbounded` asks for this many.
        self.count != u64::MAX
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("generator").fixed("number of records", self.count)
    }
}

/// Makes the records of one subtask.
pub struct GeneratorReader<F> {
    make: Arc<F>,
    stripes: Stripes,
    /// The number of the current record.
    next: u64,
    /// The records per second and the time of the start.
    limit: Option<(f64, Instant)>,
    parallelism: u64,
    /// `true` if the last poll has emitted all records that were due.
    caught_up: bool,
}

impl<F> GeneratorReader<F> {
    /// Returns the number of records that are due, and the time until the next one is.
    fn due(&self, next: u64) -> (u64, Duration) {
        let Some((rate, began)) = self.limit else {
            return (u64::MAX, Duration::ZERO);
        };

        let elapsed = began.elapsed().as_secs_f64();
        // Otherwise a recovery would pause for as long as the covered records once took.
        let next = next - self.stripes.base();
        // One more than the elapsed time allows, because record 0 is due immediately.
        let earned = ((elapsed * rate) as u64).saturating_add(1);
        let due = earned.saturating_sub(next);

        let wait = next as f64 / rate - elapsed;
        // `from_secs_f64` panics if the number is negative or too large.
        (due, Duration::from_secs_f64(wait.clamp(0.0, 3600.0)))
    }
}

impl<T: 'static, F: Fn(u64) -> T + Send + Sync + 'static> SourceReader for GeneratorReader<F> {
    type Item = T;

    fn poll<C: Collector<T>>(&mut self, budget: usize, out: &mut C) -> Result<Poll> {
        let Some(next) = self.stripes.next() else {
            return Ok(Poll::End);
        };
        let (due, wait) = self.due(next);
        // Records that have become due since the last poll wait too, so that a high rate leaves in batches.
        if std::mem::take(&mut self.caught_up) || due == 0 {
            return Ok(Poll::Wait(wait.max(MIN_WAIT)));
        }

        self.caught_up = due <= budget as u64;
        let budget = (budget as u64).min(due);
        let mut left = budget;
        while let Some((begin, end)) = self.stripes.run(left) {
            // An empty run means that the budget is used up, not that the input has ended.
            if begin == end {
                break;
            }
            for n in begin..end {
                // `position` names this record if `make` or a later operator fails.
                self.next = n;
                out.collect(Timestamp::MIN, (self.make)(n))?;
            }
            self.stripes.emitted(end);
            left -= end - begin;
        }

        self.next = self.stripes.next().unwrap_or(self.next + 1);
        Ok(Poll::Read((budget - left) as usize))
    }

    fn progress(&self) -> Option<(u64, u64)> {
        self.stripes.progress()
    }

    fn pending(&self) -> Option<u64> {
        let next = self.limit.and(self.stripes.next())?;
        // The numbers that are due include those of the other subtasks.
        Some(self.due(next).0 / self.parallelism.max(1))
    }

    fn splits(&mut self) -> Result<Vec<Vec<u8>>> {
        self.stripes.save()
    }

    fn positions(&self) -> Vec<String> {
        self.stripes.positions()
    }

    fn position(&self) -> String {
        format!("generated record {}", self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::testing::{Attempt, Reading, read_all, read_in_attempts};
    use tidegate_engine::testing::Collected;

    #[test]
    fn a_recovery_with_another_parallelism_emits_the_rest() {
        let source = Generator::new(20_000, |n| n);
        let cuts = [(2, 1500, 30), (3, 4000, 0), (1, 100, 2000)];
        let mut got = read_in_attempts(&source, &cuts, 700, 2).unwrap();
        got.sort_unstable();
        assert_eq!(got, (0..20_000).collect::<Vec<_>>());
    }

    #[test]
    fn a_rate_beyond_all_numbers_limits_nothing() {
        let source = Generator::new(3000, |n| n).per_second(1e30);
        assert_eq!(read_all(&source, 1).values, (0..3000).collect::<Vec<_>>());
    }

    #[test]
    fn records_that_are_due_are_the_backlog() {
        let pending = |source: &Generator<fn(u64) -> u64>| {
            Reading::open(source, 0, 2).unwrap().reader.pending()
        };
        let numbers = || Generator::unbounded(std::convert::identity as fn(u64) -> u64);
        assert_eq!(pending(&numbers()), None, "without a rate, none is due");
        assert_eq!(pending(&numbers().per_second(0.001)), Some(0));
        assert!(pending(&numbers().per_second(1e15)) > Some(1000));
    }

    #[test]
    fn a_high_rate_lets_its_core_rest_between_batches() {
        let source = Generator::new(u64::MAX, |n| n).per_second(1_000_000.0);
        let mut reader = Reading::open(&source, 0, 1).unwrap().reader;
        let mut out = Collected::default();
        let polled = reader.poll(usize::MAX, &mut out).unwrap();
        assert!(matches!(polled, Poll::Read(1..)), "{polled:?}");
        let polled = reader.poll(usize::MAX, &mut out).unwrap();
        assert_eq!(polled, Poll::Wait(MIN_WAIT));
    }

    #[test]
    fn after_a_recovery_the_rate_counts_from_the_first_record_that_is_left() {
        let source = Generator::new(1_000_000, |n| n).per_second(0.001);
        let fast = Generator::new(1_000_000, |n| n);
        let mut reading = Reading::begin(&fast, 0, 1, &Attempt::first()).unwrap();
        reading.some(5000, 5000).unwrap();
        let splits = reading.reader.splits().unwrap();
        let attempt = Attempt::after(1, vec![splits]);
        let mut reading = Reading::begin(&source, 0, 1, &attempt).unwrap();
        reading.some(1, 100).unwrap();
        assert_eq!(
            reading.take_records(),
            [(Timestamp::MIN, 5000)],
            "the first record is due at once"
        );
        reading.once(100).unwrap();
        assert_eq!(reading.kept(), 0);
    }
}
