//! Diagnoses a job whose subtasks wait for room: which operator or task holds them back, and why.

use super::inputs::{awaits_its_turn, paused_by_alignment};
use super::obstacles::{Actors, Culprit};
use super::{ASYNC_CALLS, BETTER_KEY, Interval, MIN_BUSY_SHARE, MORE_CORES, ThreadUse, percent};
use crate::monitoring::figures::SubtaskFigures;
use crate::pressure::reason::{Bottleneck, Diagnosis};
use std::collections::HashMap;
use tidegate_engine::graph::{ALIGNED_KIND, FOLLOWER_KIND, OperatorId, VertexId};

/// Factor by which a subtask with too many records is busier than its siblings.
const SKEW_FACTOR: f64 = 1.6;
/// Share of the blocked time that the busiest subtask of a task causes if keys are skewed.
const MIN_SKEW_SHARE: f64 = 0.6;
/// Milliseconds without a response after which the diagnosis names the silence of an external system.
const MIN_SILENCE_MS: u64 = 2_000;

/// Returns the diagnosis for the operator or task that causes most blocked time; `None` if no subtask is blocked.
pub(super) fn diagnose(actors: &Actors<'_>, interval: &Interval<'_>) -> Option<Diagnosis> {
    let culprits = actors.culprits();

    // Several subtasks of one task may hold the job back together.
    let mut by_task: HashMap<u32, f64> = HashMap::new();
    let mut by_operator: HashMap<u32, f64> = HashMap::new();
    for (culprit, weight) in &culprits {
        match culprit {
            Culprit::Operator(operator) => *by_operator.entry(*operator).or_default() += weight,
            Culprit::Subtask(task, _) => *by_task.entry(*task).or_default() += weight,
        }
    }

    match (heaviest(by_operator), heaviest(by_task)) {
        (Some((operator, weight)), other) if other.is_none_or(|(_, other)| weight >= other) => {
            let info = &actors.job.operators[operator as usize];
            if info.kind == ALIGNED_KIND {
                return Some(paused_by_alignment(actors, interval, info.vertex.0));
            }
            if info.kind == FOLLOWER_KIND {
                return Some(awaits_its_turn(actors, info.vertex));
            }
            Some(diagnose_external_system(actors, OperatorId(operator), interval))
        }
        (_, Some((task, weight))) => {
            let of_task = culprits.iter().filter_map(|(culprit, weight)| match culprit {
                Culprit::Subtask(t, subtask) if *t == task => Some((*subtask, *weight)),
                _ => None,
            });
            let (subtask, of_subtask) = heaviest(of_task)?;
            let slow = SlowTask::new(actors, interval, task, subtask, of_subtask, weight);
            Some(slow.diagnose(interval))
        }
        _ => None,
    }
}

/// Returns the entry with the highest weight.
fn heaviest(weights: impl IntoIterator<Item = (u32, f64)>) -> Option<(u32, f64)> {
    // The smaller number wins a tie: the order of a map would change the answer each second.
    weights.into_iter().max_by(|a, b| a.1.total_cmp(&b.1).then(b.0.cmp(&a.0)))
}

/// Returns the diagnosis for an operator that takes no records although its thread is free.
fn diagnose_external_system(
    actors: &Actors<'_>,
    operator: OperatorId,
    interval: &Interval<'_>,
) -> Diagnosis {
    let info = &actors.job.operators[operator.0 as usize];
    let vertex = info.vertex.0;
    let silence = interval
        .subtasks
        .iter()
        .filter(|s| s.vertex == vertex)
        .map(|s| s.silence_ms)
        .max()
        .unwrap_or(0);
    let is_sink = info.kind == "sink";

    let reason = if silence >= MIN_SILENCE_MS {
        format!("its system has not answered for {} s", silence / 1000)
    } else if is_sink {
        "the system that it writes to is slower than the job".to_owned()
    } else {
        "it waits for responses of an external system".to_owned()
    };
    let advice = if is_sink {
        "Check the load of that system. More subtasks write over more connections."
    } else {
        "Check the load of that system, or allow more calls at the same time."
    };

    Diagnosis {
        kind: Bottleneck::Outside,
        vertex: Some(vertex),
        operator: Some(operator.0),
        text: format!("'{}' holds the job back: {reason}.", info.name),
        advice: advice.to_owned(),
        ..Diagnosis::default()
    }
}

/// A task that does not process its input in time.
struct SlowTask {
    /// The vertex that the diagnosis names.
    vertex: u32,
    name: String,
    /// The subtask that causes most of the blocked time, and its share of the records.
    subtask: u32,
    share: f64,
    is_skewed: bool,
    /// The number of the task's subtasks, and their mean share of busy time.
    parallelism: usize,
    busy: f64,
    /// The number of threads that the whole job keeps busy.
    busy_threads: f64,
}

impl SlowTask {
    /// Measures a task that causes the blocked time `of_task`, of which `subtask` causes `of_subtask`.
    fn new(
        actors: &Actors<'_>,
        interval: &Interval<'_>,
        task: u32,
        subtask: u32,
        of_subtask: f64,
        of_task: f64,
    ) -> Self {
        let siblings = &actors.by_task[task as usize];
        let parallelism = siblings.len();
        let busy = |s: &&SubtaskFigures| s.busy;
        let busiest = siblings.get(subtask as usize).map_or(0.0, busy);
        let all: f64 = siblings.iter().map(busy).sum();
        let others = (all - busiest) / (parallelism.saturating_sub(1)).max(1) as f64;

        let (vertex, share) = actors.highest_share(task, subtask, interval.subtasks);
        // With no more records than its siblings, a subtask is slow for another reason.
        let has_most_records = parallelism > 1 && share > SKEW_FACTOR / parallelism as f64;

        SlowTask {
            vertex,
            name: actors.job.vertex_name(VertexId(vertex)),
            subtask,
            share,
            is_skewed: has_most_records
                && of_subtask > MIN_SKEW_SHARE * of_task
                && busiest > SKEW_FACTOR * others,
            parallelism,
            busy: all / parallelism.max(1) as f64,
            busy_threads: actors.busy_threads(),
        }
    }

    fn diagnose(&self, interval: &Interval<'_>) -> Diagnosis {
        if self.is_skewed {
            return self.skew();
        }

        // Threads that are hardly busy can't tell how they spend their time. In a wide task, each subtask has a small share.
        let has_busy_subtasks = self.busy >= MIN_BUSY_SHARE / 2.0;
        let has_busy_threads = self.busy * self.parallelism as f64 >= MIN_BUSY_SHARE / 2.0;
        match interval.thread_use(self.busy_threads) {
            ThreadUse::Starved if has_busy_threads => self.starved(interval),
            ThreadUse::Blocked if has_busy_subtasks => self.blocking_code(),
            _ => self.too_much_work(interval),
        }
    }

    /// One subtask gets most of the records.
    fn skew(&self) -> Diagnosis {
        Diagnosis {
            kind: Bottleneck::Skew,
            vertex: Some(self.vertex),
            subtask: Some(self.subtask),
            text: format!(
                "Subtask {} of '{}' holds the job back: it gets {} % of the records, and the others wait for it.",
                self.subtask,
                self.name,
                percent(self.share)
            ),
            advice: BETTER_KEY.to_owned(),
            ..Diagnosis::default()
        }
    }

    /// Other programs use the processor.
    fn starved(&self, interval: &Interval<'_>) -> Diagnosis {
        let received = interval.received_cores();
        let reason = format!("other programs use the processor, and {received}");
        self.held_back_by(Bottleneck::Processor, &reason, MORE_CORES.to_owned())
    }

    /// User code waits while the processor is idle.
    fn blocking_code(&self) -> Diagnosis {
        let reason = "its code blocks its thread and waits, while the processor is idle";
        self.held_back_by(Bottleneck::BlockingCode, reason, ASYNC_CALLS.to_owned())
    }

    /// The task needs more cores or more subtasks.
    fn too_much_work(&self, interval: &Interval<'_>) -> Diagnosis {
        let cores = interval.cores;
        let (reason, advice) = if interval.is_full(self.busy_threads) {
            (
                format!("all {cores} cores of the job are busy"),
                "Use more cores or more machines, or make its operators cheaper.".to_owned(),
            )
        } else {
            let subtasks = if self.parallelism == 1 { "subtask is" } else { "subtasks are" };
            (
                format!(
                    "its {} {subtasks} busy {} % of the time",
                    self.parallelism,
                    percent(self.busy)
                ),
                format!(
                    "Give it more subtasks: the job uses {:.1} of {cores} cores.",
                    self.busy_threads
                ),
            )
        };
        self.held_back_by(Bottleneck::Processor, &reason, advice)
    }

    fn held_back_by(&self, kind: Bottleneck, reason: &str, advice: String) -> Diagnosis {
        Diagnosis {
            kind,
            vertex: Some(self.vertex),
            text: format!("'{}' holds the job back: {reason}.", self.name),
            advice,
            ..Diagnosis::default()
        }
    }
}
