//! The result of a finished job.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use tidegate_engine::checkpoint::CheckpointHistory;
use tidegate_engine::metrics::{MetricSample, MetricValue};
use tidegate_engine::observe::SubtaskSnapshot;

/// The result of a finished job: its final statistics and metrics.
///
/// ```
/// use tidegate::prelude::*;
///
/// let env = StreamEnv::with_parallelism(1);
/// env.source("orders", Values::new([120, 8, 64])).filter(|euros| *euros > 50).sink("large", Collect::new());
/// let result = env.execute("large orders")?;
/// println!("{} orders in {:?}", result.records_in("orders"), result.elapsed);
/// assert_eq!((result.job.as_str(), result.savepoint), ("large orders", None));
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobResult {
    /// The job's name.
    pub job: String,
    /// The time from the job's start to its end.
    pub elapsed: Duration,
    /// The final statistics of all subtasks.
    pub subtasks: Vec<SubtaskSnapshot>,
    /// The history of the job's latest checkpoints.
    pub checkpoints: CheckpointHistory,
    /// The location of the savepoint, if a signal stopped the job with one.
    pub savepoint: Option<String>,
    /// The final metrics of user code, from all processes.
    pub metrics: Vec<MetricSample>,
}

impl JobResult {
    fn sum(&self, number: impl Fn(&SubtaskSnapshot) -> u64) -> u64 {
        self.subtasks.iter().map(number).sum()
    }

    fn sum_of_vertex(&self, name: &str, number: impl Fn(&SubtaskSnapshot) -> u64) -> u64 {
        self.subtasks.iter().filter(|subtask| has_operator(&subtask.vertex, name)).map(number).sum()
    }

    /// Returns the sum of all counters with this name, over all subtasks and processes. User code and connectors create
    /// counters with [`OpenContext::metrics`](tidegate_engine::build::OpenContext::metrics).
    ///
    /// ```
    /// use tidegate::metrics::Counter;
    /// use tidegate::operator::{Collector, OpenContext};
    /// use tidegate::process::{ProcessFunction, RecordContext};
    /// use tidegate::{prelude::*, testing};
    ///
    /// /// Corrects negative meter readings, and counts them.
    /// #[derive(Clone)]
    /// struct Correct;
    ///
    /// impl ProcessFunction<i32> for Correct {
    ///     type Out = i32;
    ///     type State = Counter;
    ///
    ///     fn open(&mut self, context: &mut OpenContext<'_>) -> Result<Counter> {
    ///         Ok(context.metrics().counter("corrected"))
    ///     }
    ///
    ///     fn process<C: Collector<i32>>(
    ///         &mut self, corrected: &mut Counter, cx: &RecordContext<'_>, reading: i32, out: &mut C,
    ///     ) -> Result {
    ///         corrected.add(u64::from(reading < 0));
    ///         out.collect(cx.timestamp(), reading.abs())
    ///     }
    /// }
    ///
    /// let output = testing::run(2, |env| env.source("meters", Values::new([17, -18, 19, -20])).process(Correct))?;
    /// assert_eq!(output.result.counter("corrected"), 2);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn counter(&self, name: &str) -> u64 {
        self.metrics
            .iter()
            .filter(|sample| sample.name == name)
            .map(|sample| match sample.value {
                MetricValue::Counter(count) | MetricValue::Meter { count, .. } => count,
                _ => 0,
            })
            // Counters may wrap, as checksums do, so their sum must not panic.
            .fold(0, u64::wrapping_add)
    }

    /// Returns the number of records that arrived after all their windows were dropped.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let goals = Values::timestamped([(10_000, 'A'), (90_000, 'A'), (20_000, 'B')]);
    /// let output = testing::run(1, |env| {
    ///     env.source("goals", goals)
    ///         .watermarks(WatermarkStrategy::punctuated(|_, at| Some(at)))
    ///         .window_all(Tumbling::event_time(Duration::from_secs(60)))
    ///         .count()
    /// })?;
    /// assert_eq!(output.result.late(), 1, "the first minute was over");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn late(&self) -> u64 {
        self.sum(|s| s.late)
    }

    /// Returns the number of records that could not be parsed. See `OnError` of the sources.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("temperatures.jsonl");
    /// std::fs::write(&path, "21.5\nsensor offline\n22.0\n")?;
    ///
    /// let readings = FileSource::json_lines::<f64>(&path).on_error(OnError::Skip);
    /// let output = testing::run(1, |env| env.source("temperatures", readings))?;
    /// assert_eq!((output.result.dead_letters(), output.len()), (1, 2));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn dead_letters(&self) -> u64 {
        self.sum(|s| s.dead_letters)
    }

    /// Returns the number of records that a vertex received, or read as a source. The vertex is given by its name or by
    /// the name of any of its operators.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(2);
    /// env.source("flights", Values::new([("JFK", 12), ("SFO", 3), ("JFK", 40)]))
    ///     .map(|(airport, delay)| (airport.to_owned(), delay))
    ///     .key_by(|(airport, _)| airport.clone())
    ///     .reduce(|(airport, sum), (_, delay)| (airport.clone(), sum + delay))
    ///     .sink("delays", Collect::new());
    /// let result = env.execute("delays")?;
    /// assert_eq!((result.records_in("flights"), result.records_in("delays")), (3, 3));
    /// assert_eq!(result.records_in("trains"), 0, "no vertex has this name");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn records_in(&self, vertex: &str) -> u64 {
        self.sum_of_vertex(vertex, |s| s.records_in)
    }

    /// Returns the number of records that a vertex sent to the next one, or wrote as a sink. The vertex is given as for
    /// [`JobResult::records_in`].
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let env = StreamEnv::with_parallelism(1);
    /// env.source("lines", Values::new(["to be", "or not to be"]))
    ///     .flat_map(|line| line.split(' '))
    ///     .sink("words", Collect::new());
    /// let result = env.execute("words")?;
    /// assert_eq!((result.records_in("lines"), result.records_out("words")), (2, 6));
    /// # Ok::<(), Error>(())
    /// ```
    pub fn records_out(&self, vertex: &str) -> u64 {
        self.sum_of_vertex(vertex, |s| s.records_out)
    }
}

fn has_operator(vertex: &str, name: &str) -> bool {
    vertex.split(" -> ").any(|operator| operator == name)
}
