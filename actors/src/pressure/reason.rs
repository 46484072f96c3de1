//! The reason for a job's pace, as the dashboard, the API and the log show it.

use serde::{Deserialize, Serialize};

/// Intervals that a reason must last before it is reported.
const MIN_INTERVALS: u32 = 3;

/// The kinds of reasons for a job's pace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Bottleneck {
    /// Not known yet.
    #[default]
    Unknown,
    /// The input: the job keeps up with it. As a problem: the job rejects it, or falls behind.
    Source,
    /// A limit that the user has set: a rate, or watermark alignment.
    RateLimit,
    /// The processor, while no subtask waits for another one.
    Speed,
    /// The processor, while subtasks wait for a busy one.
    Processor,
    /// Records that only some subtasks can take: those of a hot key, or of too few partitions.
    Skew,
    /// An external system.
    Outside,
    /// User code that blocks its thread.
    BlockingCode,
    /// Event time that waits for a source or split without records, or that has passed the records that arrive.
    EventTime,
    /// Checkpoints that fail.
    Checkpoints,
    /// A failure of the job.
    Failure,
}

impl Bottleneck {
    /// Returns `true` if the bottleneck needs attention.
    pub fn is_problem(self) -> bool {
        !matches!(
            self,
            Bottleneck::Unknown | Bottleneck::Source | Bottleneck::RateLimit | Bottleneck::Speed
        )
    }
}

/// The reason for a job's pace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Diagnosis {
    /// The kind of reason.
    pub kind: Bottleneck,
    /// `true` if the job needs attention.
    pub problem: bool,
    /// `true` if more subtasks would not make the job faster, although the kind suggests so. Only the master knows it.
    #[serde(skip)]
    pub is_obstacle: bool,
    /// The vertex that causes it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub vertex: Option<u32>,
    /// The subtask that causes it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub subtask: Option<u32>,
    /// The operator that causes it, if known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub operator: Option<u32>,
    /// The reason, as one sentence.
    pub text: String,
    /// The way to fix the problem; empty without a problem.
    pub advice: String,
    /// The time at which it began, in milliseconds since 1970.
    pub since: i64,
}

/// Adopts a diagnosis after it has lasted for some intervals, so that short peaks are not reported.
#[derive(Debug, Default)]
pub struct SteadyDiagnosis {
    current: Diagnosis,
    candidate: Diagnosis,
    intervals: u32,
}

impl SteadyDiagnosis {
    /// Adds the diagnosis of the interval that ended at `at`. Returns `true` if the reported reason has changed.
    pub fn update(&mut self, mut seen: Diagnosis, at: i64) -> bool {
        let reason = |d: &Diagnosis| (d.kind, d.vertex, d.subtask);
        seen.since = at;
        if reason(&seen) == reason(&self.current) {
            // The reason stays, but the numbers in its sentence have changed.
            seen.since = self.current.since;
            self.current = seen;
            self.intervals = 0;
            return false;
        }

        if self.intervals > 0 && reason(&seen) == reason(&self.candidate) {
            seen.since = self.candidate.since;
            self.intervals += 1;
        } else {
            self.intervals = 1;
        }
        self.candidate = seen;

        let is_steady = self.intervals >= MIN_INTERVALS;
        if is_steady {
            self.current = std::mem::take(&mut self.candidate);
            self.intervals = 0;
        }
        is_steady
    }

    /// Returns the diagnosis to report.
    pub fn current(&self) -> &Diagnosis {
        &self.current
    }
}
