//! The load of a job: the cores that it needs for the records that arrive, whatever its present size.
//!
//! Each task's busy time is multiplied by the rate that it must reach, over the rate that it has. A source must reach the
//! rate of arrivals, and work off its backlog. The measured rates of the edges carry that factor downstream.

use super::diagnosis::{MIN_BUSY_SHARE, MIN_WORKING_RATIO};
use super::reason::Bottleneck;
use crate::monitoring::figures::{JobFigures, VertexFigures};
use crate::monitoring::journal::{JobStatus, shortened};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::channel::EdgeId;
use tidegate_engine::graph::{JobGraph, VertexId};

/// The time in which a job should work off its backlog.
const CATCH_UP_SECONDS: f64 = 300.0;

/// Busy threads below which a job's processor time says nothing about its code.
const MIN_BUSY_THREADS: f64 = 0.5;

/// The factor by which a subtask with a hot key is busier than its siblings. Uneven key groups make it 2 at most.
const SKEW_FACTOR: f64 = 2.5;

/// The load of a job, as means over the latest window of its metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct JobLoad {
    /// The parallelism of the vertices that can be rescaled; 0 if there are none.
    pub parallelism: u32,
    /// Their highest possible parallelism.
    pub key_groups: u32,
    /// Records per second that arrive at the sources.
    pub arriving: f64,
    /// Records per second that the sources read.
    pub processed: f64,
    /// The lowest backlog in the last third of the window; `None` if no source knows its own.
    pub backlog: Option<u64>,
    /// Busy threads.
    pub busy: f64,
    /// Processor time per second, over all processes of the job.
    pub cpu: f64,
    /// Share of busy time of the busiest slot, at most.
    pub busiest: f64,
    /// Busy threads that the job needs for the arriving records, and to work off its backlog within 5 minutes.
    pub needed_cores: f64,
    /// The reason why more subtasks would not make the job faster, as a sentence.
    pub obstacle: Option<String>,
    /// `true` if checkpoints fail.
    pub has_failing_checkpoints: bool,
    /// `true` if the input of all sources has an end.
    pub is_bounded: bool,
}

/// Returns the load of a job over the last `window` of its `history`; `None` unless the attempt has run for that long.
pub fn measure_load(
    job: &JobGraph,
    history: &[Arc<JobFigures>],
    window: Duration,
) -> Option<JobLoad> {
    let window = Window::new(history, window)?;
    let ids = 0..job.vertices.len();
    let is_source = |id: &usize| job.edges_into(VertexId(*id as u32)).next().is_none();
    let scalable = || {
        ids.clone()
            .map(|id| VertexId(id as u32))
            .filter(|id| !job.fixed.contains(id))
    };
    let mut load = JobLoad {
        parallelism: scalable().map(|id| job.parallelism(id)).max().unwrap_or(0),
        key_groups: scalable()
            .map(|id| job.max_parallelism(id))
            .max()
            .unwrap_or(0),
        has_failing_checkpoints: window.latest().diagnosis.kind == Bottleneck::Checkpoints,
        is_bounded: job.bounded,
        cpu: window.mean(|one| one.cpu),
        ..JobLoad::default()
    };
    let mut factors = vec![1.0; job.vertices.len()];
    for source in ids.clone().filter(is_source) {
        let (read, backlog) = (
            window.of_vertex(source, |v| v.in_rate),
            window.backlog(source),
        );
        let arriving = (read + window.growth(source)).max(0.0);
        load.processed += read;
        load.arriving += arriving;
        if let Some(backlog) = backlog {
            load.backlog = Some(load.backlog.unwrap_or(0).saturating_add(backlog));
        }
        // Without a record, the cost of one is unknown.
        if read > 0.0 {
            factors[source] = (arriving + backlog.unwrap_or(0) as f64 / CATCH_UP_SECONDS) / read;
        }
    }
    propagate(job, &window, &mut factors);
    let tasks = measure_tasks(job, &window, &factors);
    load.busy = tasks.iter().map(|task| task.busy).sum();
    load.busiest = tasks.iter().map(|task| task.busiest).sum::<f64>().min(1.0);
    load.needed_cores = tasks.iter().map(|task| task.busy * task.factor).sum();
    load.obstacle = find_obstacle(job, &window, &tasks, &load).map(shortened);
    Some(load)
}

/// The metrics of consecutive intervals of one attempt.
struct Window<'a> {
    /// The interval before them, which has the backlog at their start.
    before: &'a JobFigures,
    /// At least one.
    intervals: &'a [Arc<JobFigures>],
}

impl<'a> Window<'a> {
    fn new(history: &'a [Arc<JobFigures>], length: Duration) -> Option<Self> {
        let latest = history.last()?;
        let start = latest
            .uptime_ms
            .checked_sub(length.as_millis().max(1) as u64)?;
        let first = history.iter().rposition(|one| one.uptime_ms <= start)?;
        let runs = |one: &Arc<JobFigures>| {
            one.status == JobStatus::Running && one.attempt == latest.attempt
        };
        history[first..].iter().all(runs).then(|| Window {
            before: &history[first],
            intervals: &history[first + 1..],
        })
    }

    fn latest(&self) -> &JobFigures {
        self.intervals.last().map_or(self.before, |latest| latest)
    }

    fn mean(&self, value: impl Fn(&JobFigures) -> f64) -> f64 {
        let sum: f64 = self.intervals.iter().map(|one| value(one)).sum();
        sum / self.intervals.len() as f64
    }

    fn of_vertex(&self, vertex: usize, value: impl Fn(&VertexFigures) -> f64) -> f64 {
        self.mean(|one| one.vertices.get(vertex).map_or(0.0, &value))
    }

    /// Returns the records per second by which the backlog of a source grows.
    fn growth(&self, source: usize) -> f64 {
        let known = |one: &JobFigures| {
            Some((
                one.uptime_ms as f64,
                one.vertices.get(source)?.pending? as f64,
            ))
        };
        let later = self.intervals.iter().filter_map(|one| known(one));
        let mut all = known(self.before).into_iter().chain(later);
        match (all.next(), all.next_back()) {
            (Some(first), Some(last)) if last.0 > first.0 => {
                (last.1 - first.1) / (last.0 - first.0) * 1000.0
            }
            _ => 0.0,
        }
    }

    /// Returns the backlog of a source that has lasted. Records that arrive in bursts don't count.
    fn backlog(&self, source: usize) -> Option<u64> {
        let recent = self
            .intervals
            .iter()
            .rev()
            .take(self.intervals.len().div_ceil(3));
        recent
            .filter_map(|one| one.vertices.get(source)?.pending)
            .min()
    }
}

/// Gives each vertex with inputs the factors of its producers, weighted by the rates of their edges.
fn propagate(job: &JobGraph, window: &Window<'_>, factors: &mut [f64]) {
    let edge = |edge: usize| {
        let (from, to) = job.ends(EdgeId(edge as u32));
        let rate = window.mean(|one| one.edges.get(edge).map_or(0.0, |edge| edge.rate));
        (from.0 as usize, to.0 as usize, rate)
    };
    let edges: Vec<_> = (0..job.edges.len()).map(edge).collect();
    // Each round carries the factors one edge further.
    for _ in 0..factors.len() {
        let mut inputs = vec![(0.0, 0.0); factors.len()];
        for (from, to, rate) in &edges {
            inputs[*to].0 += rate * factors[*from];
            inputs[*to].1 += rate;
        }
        let mut has_changed = false;
        for (factor, (needed, present)) in factors
            .iter_mut()
            .zip(inputs)
            .filter(|(_, input)| input.1 > 0.0)
        {
            has_changed |= std::mem::replace(factor, needed / present) != needed / present;
        }
        if !has_changed {
            break;
        }
    }
}

/// The load of the actors of one task.
struct TaskLoad {
    /// A vertex with all its actors.
    widest: VertexId,
    /// Busy threads, and the share of busy time of the busiest actor.
    busy: f64,
    busiest: f64,
    /// The rate that the task must reach, over the rate that it has.
    factor: f64,
    can_grow: bool,
}

fn measure_tasks(job: &JobGraph, window: &Window<'_>, factors: &[f64]) -> Vec<TaskLoad> {
    let mut by_task = vec![Vec::new(); job.tasks.len()];
    for (id, vertex) in (0..).map(VertexId).zip(&job.vertices) {
        by_task[vertex.task.0 as usize].push(id);
    }
    let measure = |vertices: &Vec<VertexId>| {
        // The vertices of a task share actors, so they all report the same busy time.
        let widest = *vertices.iter().max_by_key(|id| job.parallelism(**id))?;
        let rate = |id: &VertexId| window.of_vertex(id.0 as usize, |v| v.in_rate);
        let present: f64 = vertices.iter().map(rate).sum();
        let needed: f64 = vertices
            .iter()
            .map(|id| rate(id) * factors[id.0 as usize])
            .sum();
        let can_grow = |id: &VertexId| !job.fixed.contains(id) && job.max_parallelism(*id) > 1;
        Some(TaskLoad {
            widest,
            busy: window.of_vertex(widest.0 as usize, |v| v.busy)
                * f64::from(job.parallelism(widest)),
            busiest: window.of_vertex(widest.0 as usize, |v| v.busiest),
            factor: if present > 0.0 { needed / present } else { 1.0 },
            can_grow: vertices.iter().any(can_grow),
        })
    };
    by_task.iter().filter_map(measure).collect()
}

/// Returns the reason why more subtasks would not make a job faster.
fn find_obstacle(
    job: &JobGraph,
    window: &Window<'_>,
    tasks: &[TaskLoad],
    &JobLoad { busy, cpu, .. }: &JobLoad,
) -> Option<String> {
    let kinds = [
        Bottleneck::Skew,
        Bottleneck::Outside,
        Bottleneck::BlockingCode,
        Bottleneck::RateLimit,
    ];
    let diagnoses = window.intervals.iter().map(|one| &one.diagnosis);
    let found: Vec<_> = diagnoses.filter(|one| kinds.contains(&one.kind)).collect();
    if let Some(latest) = found
        .last()
        .filter(|_| 2 * found.len() > window.intervals.len())
    {
        return Some(latest.text.clone());
    }
    if busy >= MIN_BUSY_THREADS && cpu < MIN_WORKING_RATIO * busy {
        return Some(format!(
            "The job's code blocks its threads, or other programs use the processor: {busy:.1} threads are busy, and get {cpu:.2} cores."
        ));
    }
    let mut full = tasks.iter().filter(|task| task.busiest >= MIN_BUSY_SHARE);
    full.find_map(|task| task.describe_limit(job))
}

impl TaskLoad {
    /// Returns the reason why more subtasks would not relieve the busiest one.
    fn describe_limit(&self, job: &JobGraph) -> Option<String> {
        let (name, siblings) = (
            job.vertex_name(self.widest),
            job.parallelism(self.widest) - 1,
        );
        if !self.can_grow {
            return Some(format!(
                "'{name}' holds the job back, and its parallelism is fixed."
            ));
        }
        // The diagnosis misses a hot key whose subtask shares its actor with the source, because no subtask waits then.
        let others = (self.busy - self.busiest).max(0.0) / f64::from(siblings);
        (siblings > 0 && self.busiest > SKEW_FACTOR * others).then(|| {
            let [busiest, others] = [self.busiest, others].map(|share| (100.0 * share).round());
            format!("The load of '{name}' is skewed: one subtask is busy {busiest} % of the time, and the others {others} %.")
        })
    }
}

#[cfg(test)]
#[path = "load_tests.rs"]
mod tests;
