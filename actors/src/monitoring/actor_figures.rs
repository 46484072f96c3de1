//! The metrics of a job by actor. One actor runs one subtask of each vertex of its task.

use super::figures::{SubtaskFigures, VertexFigures, rounded};
use super::telemetry::Telemetry;
use crate::system::meter::ActorFigures;
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};
use tidegate_engine::graph::{JobGraph, VertexId};
use tidegate_engine::observe::BlockedBy;

/// The share of the time from which on other actors keep one from its thread.
const MIN_HELD_SHARE: f64 = 0.75;

/// All actors of a job during one second.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobActors {
    /// The end of the second, in milliseconds since 1970.
    pub at: i64,
    /// The actors that run subtasks, by task and number.
    pub subtasks: Vec<SubtaskActorFigures>,
    /// The actors of the master, which are only known of the present.
    pub master: Vec<ActorFigures>,
}

/// The metrics of an actor that runs subtasks. Shares are between 0 and 1.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SubtaskActorFigures {
    /// Its task.
    pub task: u32,
    /// Its number in the task.
    pub subtask: u32,
    /// Its worker process, if the job has any.
    pub worker: Option<u32>,
    /// The number of its thread in that process.
    pub thread: u32,
    /// Share of busy time.
    pub busy: f64,
    /// Share of the time with input, but without room downstream.
    pub blocked: f64,
    /// Waiting batches.
    pub queued: u64,
    /// The longest turn, in milliseconds.
    pub longest_turn_ms: f64,
    /// The obstacle for which it waited last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked_by: Option<BlockedBy>,
    /// The busiest other actor of its thread, if the others hardly leave it a turn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub thread_held_by: Option<ThreadHolder>,
    /// Its vertices, in the order of their numbers.
    pub vertices: Vec<VertexPart>,
}

/// An actor that keeps others from their thread.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ThreadHolder {
    /// Its task.
    pub task: u32,
    /// Its number in the task.
    pub subtask: u32,
    /// The share of the time in which it or another actor has the thread.
    pub share: f64,
}

/// The part of one vertex in an actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VertexPart {
    /// The vertex.
    pub vertex: u32,
    /// The estimated share of the time in which the actor works on it.
    pub busy: f64,
    /// Records received or read per second.
    pub in_rate: f64,
    /// Records sent or written per second.
    pub out_rate: f64,
    /// Remaining credit towards the next vertices, in records.
    pub credits: u64,
    /// Watermark in milliseconds.
    pub watermark: Option<i64>,
}

impl JobActors {
    /// Returns the actors of the latest second, or of the last one that is kept of the time up to `at`.
    pub(crate) fn of(telemetry: &Telemetry, at: Option<i64>) -> Option<Self> {
        let live = &telemetry.live;
        let threads = |worker: Option<u32>| match worker {
            Some(worker) => telemetry.workers.threads_of(worker),
            None => telemetry.threads.count(),
        };

        let Some(at) = at else {
            let figures = live.latest();
            let subtasks = by_actor(&telemetry.job, &live.subtasks(), &figures.vertices, threads);
            return Some(JobActors { at: figures.at, subtasks, master: live.meters().figures() });
        };
        let (at, subtasks) = live.subtasks_at(at)?;
        let figures = live.history().into_iter().find(|figures| figures.at >= at)?;
        let subtasks = by_actor(&telemetry.job, &subtasks, &figures.vertices, threads);
        Some(JobActors { at, subtasks, master: Vec::new() })
    }
}

/// Joins the subtasks that share an actor. `threads` returns the number of threads of a worker.
fn by_actor(
    job: &JobGraph,
    subtasks: &[SubtaskFigures],
    vertices: &[VertexFigures],
    threads: impl Fn(Option<u32>) -> u32,
) -> Vec<SubtaskActorFigures> {
    let mut actors = BTreeMap::new();
    for seen in subtasks {
        let task = job.vertices[seen.vertex as usize].task.0;
        let actor = actors.entry((task, seen.subtask)).or_insert_with(|| {
            // A worker reports ten times a second, so a second may have the times of eleven reports.
            let whole = f64::max(1.0, seen.busy + seen.blocked);
            SubtaskActorFigures {
                task,
                subtask: seen.subtask,
                worker: seen.worker,
                thread: seen.subtask % threads(seen.worker).max(1),
                busy: rounded(seen.busy / whole),
                blocked: rounded(seen.blocked / whole),
                queued: seen.queued,
                longest_turn_ms: seen.longest_turn_ms,
                blocked_by: seen.blocked_by,
                ..SubtaskActorFigures::default()
            }
        });
        actor.vertices.push(VertexPart {
            vertex: seen.vertex,
            busy: weight(job, seen, vertices),
            in_rate: seen.in_rate,
            out_rate: seen.out_rate,
            credits: seen.credits,
            watermark: seen.watermark,
        });
    }

    let mut actors: Vec<_> = actors.into_values().collect();
    actors.iter_mut().for_each(divide_time);
    find_holders(&mut actors);
    actors
}

/// Returns the time of one subtask, in no unit. That of a whole vertex is measured, and divided by the records of its subtasks.
fn weight(job: &JobGraph, seen: &SubtaskFigures, vertices: &[VertexFigures]) -> f64 {
    let Some(vertex) = vertices.get(seen.vertex as usize) else { return 0.0 };
    let even = 1.0 / f64::from(job.parallelism(VertexId(seen.vertex)));
    let share = if vertex.in_rate > 0.0 { seen.in_rate / vertex.in_rate } else { even };
    vertex.own_share.unwrap_or(1.0) * share
}

/// Replaces the weights of an actor's vertices by their parts of its busy time.
fn divide_time(actor: &mut SubtaskActorFigures) {
    let all: f64 = actor.vertices.iter().map(|part| part.busy).sum();
    let even = 1.0 / actor.vertices.len() as f64;
    for part in &mut actor.vertices {
        part.busy = rounded(actor.busy * if all > 0.0 { part.busy / all } else { even });
    }
}

/// Tells each actor whose thread the others fill which of them is the busiest.
fn find_holders(actors: &mut [SubtaskActorFigures]) {
    let mut threads = HashMap::<_, (f64, usize)>::new();
    for (index, actor) in actors.iter().enumerate() {
        let (busy, busiest) = threads.entry((actor.worker, actor.thread)).or_insert((0.0, index));
        *busy += actor.busy;
        if actor.busy > actors[*busiest].busy {
            *busiest = index;
        }
    }

    for index in 0..actors.len() {
        let (busy, busiest) = threads[&(actors[index].worker, actors[index].thread)];
        let share = rounded(f64::min(1.0, busy - actors[index].busy));
        if share >= MIN_HELD_SHARE && busiest != index {
            let SubtaskActorFigures { task, subtask, .. } = actors[busiest];
            actors[index].thread_held_by = Some(ThreadHolder { task, subtask, share });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tidegate_engine::graph::JobSettings;
    use tidegate_engine::job::{GraphRef, Job};

    /// Returns a job whose two vertices share four actors.
    fn job() -> Job {
        let graph = GraphRef::default();
        graph.edit(|graph| {
            let task = graph.add_task();
            for name in ["light", "heavy"] {
                let vertex = graph.add_vertex(task);
                graph.add_operator(vertex, name, "source");
            }
            graph.set_factory(task, Arc::new(|_| unreachable!("nothing runs")));
        });
        let settings = JobSettings { parallelism: 4, ..JobSettings::default() };
        graph.finish("shared", settings).expect("a sound graph")
    }

    #[test]
    fn vertices_that_share_an_actor_divide_its_time() {
        let subtasks = (0..8).map(|index| {
            let (vertex, subtask) = (index / 4, index % 4);
            let is_hot = subtask == 1;
            SubtaskFigures {
                vertex,
                subtask,
                busy: if is_hot { 0.9 } else { 0.1 },
                blocked: if is_hot { 0.0 } else { 1.0 },
                in_rate: if vertex == 0 { 25.0 } else { 100.0 * f64::from(u8::from(is_hot)) },
                ..SubtaskFigures::default()
            }
        });
        let vertices = [0.2, 0.8].map(|share| VertexFigures {
            in_rate: 100.0,
            own_share: Some(share),
            ..VertexFigures::default()
        });

        let actors = by_actor(&job(), &subtasks.collect::<Vec<_>>(), &vertices, |_| 2);
        let parts =
            |index: usize| actors[index].vertices.iter().map(|part| part.busy).collect::<Vec<_>>();
        assert_eq!(actors.len(), 4);
        assert_eq!((parts(0), parts(1)), (vec![0.091, 0.0], vec![0.053, 0.847]));
        assert!(actors.iter().all(|actor| actor.busy + actor.blocked <= 1.0));

        let held = actors.iter().map(|actor| Some(actor.thread_held_by?.subtask));
        assert_eq!(held.collect::<Vec<_>>(), [None, None, None, Some(1)], "1 and 3 share a thread");
    }
}
