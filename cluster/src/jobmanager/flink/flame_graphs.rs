//! Flame graphs for Flink's dashboard. Sampling takes some seconds, so clients repeat the request until a graph is ready.

use super::query::Options;
use super::view::{JobView, Vertex, now};
use super::{Answer, FlinkError, ok};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::jobs::masters::query_master;
use crate::jobmanager::relay::{MasterAddress, Masters};
use actix_web::web::Data;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tidegate_actors::flame_graph::FlameGraph;
use tidegate_actors::flink_metrics::flink_vertex_id;
use tidegate_engine::graph::PlanVertex;
use tidegate_engine::sync::Mutex;

/// The time after which a request starts the next flame graph.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The longest wait for a flame graph: two seconds of samples, and up to thirty for the names of functions.
const SAMPLING_TIMEOUT: Duration = Duration::from_secs(35);

/// Flink's values of `endTimestamp` in answers without a graph.
const JOB_ENDED: i64 = -1;
const FEATURE_DISABLED: i64 = -2;
const NOT_READY: i64 = -3;

pub(super) const ROUTES: &[Entry] = routes! {
    /// Returns the functions in which the busiest subtask of a vertex spends its time, or the subtask subtaskindex.
    GET(Read) "/jobs/{id}/vertices/{vertex}/flamegraph" => flame_graph, asks::<Choice>();
};

/// The latest flame graphs of subtasks, which all threads of the server share.
#[derive(Default)]
pub(in crate::jobmanager) struct FlameGraphs(Mutex<HashMap<(String, u32), Taken>>);

struct Taken {
    asked: Instant,
    answer: Value,
}

impl FlameGraphs {
    /// Returns the latest answer, and `true` if the caller has to start the next graph.
    fn latest(&self, key: &(String, u32)) -> (Value, bool) {
        let mut all = self.0.lock();
        all.retain(|_, taken| taken.asked.elapsed() < 10 * REFRESH_INTERVAL);

        let must_sample = all.get(key).is_none_or(|taken| taken.asked.elapsed() > REFRESH_INTERVAL);
        let taken = all
            .entry(key.clone())
            .or_insert_with(|| Taken { asked: Instant::now(), answer: without_graph(NOT_READY) });
        if must_sample {
            taken.asked = Instant::now();
        }
        (taken.answer.clone(), must_sample)
    }
}

#[derive(Deserialize, JsonSchema)]
struct Choice {
    /// `full`, `on_cpu` or `off_cpu`.
    #[serde(rename = "type")]
    kind: Option<String>,
    /// The subtask; by default, the busiest one.
    #[serde(rename = "subtaskindex")]
    subtask: Option<u32>,
}

fn without_graph(reason: i64) -> Value {
    json!({ "endTimestamp": reason })
}

/// Returns the busiest subtask of a vertex.
fn busiest(view: &JobView, vertex: &PlanVertex) -> u32 {
    view.subtasks(vertex)
        .into_iter()
        .max_by(|a, b| a.busy.total_cmp(&b.busy))
        .map_or(0, |subtask| subtask.subtask)
}

async fn flame_graph(
    Options(choice): Options<Choice>,
    Vertex(view, vertex): Vertex,
    masters: Data<Masters>,
    graphs: Data<FlameGraphs>,
) -> Answer {
    let subtask = choice.subtask.unwrap_or_else(|| busiest(&view, &vertex));
    if subtask >= vertex.parallelism {
        let id = flink_vertex_id(&vertex);
        return Err(FlinkError::missing(format!("vertex {id} has no subtask {subtask}")));
    }

    let Some(master) = masters.cluster.replica.read(|state| MasterAddress::of(state, &view.id))
    else {
        return ok(without_graph(JOB_ENDED));
    };
    // Only running threads are sampled, so there are no graphs of waiting ones.
    if choice.kind.as_deref().is_some_and(|kind| kind.eq_ignore_ascii_case("off_cpu")) {
        return ok(without_graph(FEATURE_DISABLED));
    }

    let key = (view.id, subtask);
    let (latest, must_sample) = graphs.latest(&key);
    if must_sample {
        actix_web::rt::spawn(async move {
            let path = format!("/subtasks/{subtask}/flame-graph?seconds=2");
            let text = query_master(&masters, &master, &path, SAMPLING_TIMEOUT).await;
            let answer = match serde_json::from_str::<FlameGraph>(&text) {
                Ok(graph) => json!({ "endTimestamp": now(), "data": tree(&graph) }),
                // The program was built without the feature `flame-graph`.
                Err(_) if text.contains("built without") => without_graph(FEATURE_DISABLED),
                Err(_) => without_graph(NOT_READY),
            };

            if let Some(taken) = graphs.0.lock().get_mut(&key) {
                taken.answer = answer;
            }
        });
    }
    ok(latest)
}

/// Converts a graph to a tree of calls.
fn tree(graph: &FlameGraph) -> Value {
    let call = |name: &str, samples: u64| json!({ "name": name, "value": samples, "children": [] });
    let mut open = vec![call(&graph.thread, graph.samples)];
    // Closes the innermost calls, so that `left` remain open.
    let close = |open: &mut Vec<Value>, left: usize| {
        while open.len() > left.max(1) {
            let closed = open.pop();
            let caller = open.last_mut().map(|caller| &mut caller["children"]);
            if let (Some(Value::Array(calls)), Some(closed)) = (caller, closed) {
                calls.push(closed);
            }
        }
    };

    for frame in &graph.frames {
        close(&mut open, frame.depth as usize + 1);
        open.push(call(&frame.name, frame.samples));
    }
    close(&mut open, 1);
    open.pop().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_actors::flame_graph::Frame;

    #[test]
    fn calls_become_a_tree() {
        let frame =
            |name: &str, depth, samples| Frame { name: name.to_owned(), depth, begin: 0, samples };
        let graph = FlameGraph {
            thread: "t".to_owned(),
            samples: 10,
            frames: vec![frame("a", 0, 7), frame("b", 1, 5), frame("c", 0, 3)],
            ..FlameGraph::default()
        };
        let call = |name: &str, value: u64, children: Value| json!({ "name": name, "value": value, "children": children });
        let a = call("a", 7, json!([call("b", 5, json!([]))]));
        let expected = call("t", 10, json!([a, call("c", 3, json!([]))]));
        assert_eq!(tree(&graph), expected);
    }
}
