//! The findings of a process about each operator: some of its latest records, and those that it has rejected.

use super::rejections::Rejections;
use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::DerefMut;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// The latest records that are kept of each operator.
const MAX_RECORDS: usize = 50;

/// The records that all processes together take of each operator in a second.
const RECORDS_PER_SECOND: u32 = 20;

/// A record that a source has read, a sink has got, or an operator has emitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SeenRecord {
    /// The time at which it was seen, in milliseconds since 1970.
    pub at: i64,
    /// The subtask that had it.
    pub subtask: u32,
    /// The place at which a source has read it.
    pub origin: Option<String>,
    /// The record as text, cut off if it is long.
    pub value: String,
}

/// The findings about one operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Findings {
    /// `true` if the operator can show its records.
    pub has_tap: bool,
    /// Some of its latest records, oldest first.
    pub records: VecDeque<SeenRecord>,
    /// The records that it has rejected in this attempt.
    pub rejections: Rejections,
}

impl Findings {
    pub(super) fn add_record(&mut self, record: SeenRecord) {
        if self.records.len() >= MAX_RECORDS {
            self.records.pop_front();
        }
        self.records.push_back(record);
    }
}

/// The place to which all subtasks of an operator report. They read it for each record, so it has its own cache lines.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Probe {
    vertex: u32,
    /// The records that it takes in a second; 0 unless the job shows records.
    pub(super) rate: AtomicU32,
    /// The records that it still takes in this second.
    pub(super) wanted: AtomicU32,
    pub(super) findings: Mutex<Findings>,
    counters: Mutex<Vec<Arc<Accepted>>>,
}

/// The records that one subtask has not rejected.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Accepted {
    pub total: AtomicU64,
    /// The part that the findings have got.
    collected: AtomicU64,
}

impl Probe {
    #[cold]
    pub(super) fn add_counter(&self) -> Arc<Accepted> {
        let counter = Arc::<Accepted>::default();
        self.counters.lock().push(counter.clone());
        counter
    }

    /// Locks the findings, with all that the subtasks have counted.
    fn latest(&self) -> impl DerefMut<Target = Findings> {
        let mut findings = self.findings.lock();
        self.counters.lock().retain(|counter| {
            let has_subtask = Arc::strong_count(counter) > 1;
            let total = counter.total.load(Relaxed);
            let new = total.saturating_sub(counter.collected.swap(total, Relaxed));
            *findings.rejections.accepted.get_or_insert(0) += new;
            has_subtask
        });
        findings
    }
}

/// The news of a worker's [`Probes`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ProbeReport {
    findings: Vec<(u32, Findings)>,
    own_times: Vec<u64>,
}

/// The findings about all operators of a job, and the time of each vertex.
#[derive(Debug, Default)]
pub struct Probes {
    operators: Vec<Arc<Probe>>,
    /// The estimated nanoseconds in each vertex since they were last taken.
    own_times: Vec<AtomicU64>,
}

impl Probes {
    /// Creates the probes of operators that are given by their vertex.
    pub(super) fn new(operators: impl IntoIterator<Item = u32>, vertices: usize) -> Self {
        let probe = |vertex| Arc::new(Probe { vertex, ..Probe::default() });
        Probes {
            operators: operators.into_iter().map(probe).collect(),
            own_times: (0..vertices).map(|_| AtomicU64::default()).collect(),
        }
    }

    /// Returns the probe of an operator; a separate one if the job has no such operator.
    pub(crate) fn of(&self, operator: u32) -> Arc<Probe> {
        self.operators.get(operator as usize).cloned().unwrap_or_default()
    }

    /// Keeps records from now on. The job runs in this many `processes`.
    pub fn show_records(&self, processes: u32) {
        let rate = RECORDS_PER_SECOND.div_ceil(processes.max(1));
        self.operators.iter().for_each(|probe| probe.rate.store(rate, Relaxed));
        self.begin_second();
    }

    /// Returns `true` if records are kept.
    pub fn shows_records(&self) -> bool {
        self.operators.first().is_some_and(|probe| probe.rate.load(Relaxed) > 0)
    }

    /// Lets each operator show its next records.
    pub fn begin_second(&self) {
        for probe in &self.operators {
            probe.wanted.store(probe.rate.load(Relaxed), Relaxed);
        }
    }

    /// Reads the findings about an operator.
    pub fn read<R>(&self, operator: u32, read: impl FnOnce(&Findings) -> R) -> R {
        read(&self.of(operator).latest())
    }

    /// Forgets the rejections of vertices that restart, as they will reject the same records again.
    pub(super) fn reset_where(&self, vertices: impl Fn(usize) -> bool) {
        for probe in self.operators.iter().filter(|probe| vertices(probe.vertex as usize)) {
            probe.latest().rejections = Rejections::default();
        }
    }

    pub(super) fn add_own_time(&self, vertex: u32, nanos: u64) {
        if let Some(time) = self.own_times.get(vertex as usize) {
            time.fetch_add(nanos, Relaxed);
        }
    }

    /// Returns the estimated nanoseconds in each vertex since the last call.
    pub fn take_own_times(&self) -> Vec<u64> {
        self.own_times.iter().map(|time| time.swap(0, Relaxed)).collect()
    }

    /// Removes and returns all that is new since the last call.
    pub fn take_report(&self) -> ProbeReport {
        let taken = self.operators.iter().map(|probe| std::mem::take(&mut *probe.latest()));
        let findings = (0..).zip(taken).filter(|(_, found)| *found != Findings::default());
        ProbeReport { findings: findings.collect(), own_times: self.take_own_times() }
    }

    /// Adds the news of another process.
    pub fn merge(&self, report: ProbeReport) {
        for (operator, news) in report.findings {
            let probe = self.of(operator);
            let mut findings = probe.findings.lock();
            findings.has_tap |= news.has_tap;
            findings.rejections.merge(news.rejections);
            news.records.into_iter().for_each(|record| findings.add_record(record));
        }

        for (vertex, nanos) in (0..).zip(report.own_times) {
            self.add_own_time(vertex, nanos);
        }
    }
}
