//! Flame graphs: the functions in which a thread spends its time.
//!
//! A signal interrupts the process many times per second of processor time, and its handler records the stack of the
//! working thread. So a flame graph contains no waiting time. Subtasks with the same number share a thread and a flame
//! graph.

#[cfg(feature = "flame-graph")]
mod sampler;
#[cfg(not(feature = "flame-graph"))]
mod without_sampler;

#[cfg(not(feature = "flame-graph"))]
use without_sampler as sampler;

use crate::system::threads::SubtaskThreads;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The functions in which a thread spent its processor time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FlameGraph {
    /// The name of the thread.
    pub thread: String,
    /// The time over which stacks were sampled, in milliseconds.
    pub lasted_ms: u64,
    /// The number of sampled stacks.
    pub samples: u64,
    /// The functions. Each comes directly before the functions that it called.
    pub frames: Vec<Frame>,
}

/// A function that was called by the frame above it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Frame {
    /// The function's name, without most of its path.
    pub name: String,
    /// The number of frames above it.
    pub depth: u32,
    /// The number of samples to the left of it.
    pub begin: u64,
    /// The number of sampled stacks that contain it.
    pub samples: u64,
}

/// A request for the flame graph of the thread that runs the subtasks with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FlameGraphRequest {
    pub subtask: u32,
    pub seconds: u32,
}

/// The error of a request while another flame graph is being recorded.
pub(crate) const IN_USE: &str = "another flame graph is being recorded; try again in a few seconds";

/// A sampled stack: the full names of its functions from the thread's start on, and the number of its samples.
type Stack = (Vec<String>, u64);

/// Frames with a smaller share of all samples are left out, because they would be invisible.
const MIN_FRAME_SHARE: f64 = 0.002;

/// Occurs in the name of the function that runs a subtask's turn.
const TURN_FUNCTION: &str = "task::Subtask";

/// The prefixes of functions that are left out: they call closures and catch panics.
const HIDDEN_FUNCTIONS: [&str; 5] = [
    "core::ops::function",
    "std::panic",
    "core::panic",
    "__rust_try",
    "tidegate_engine::error::catch",
];

impl FlameGraphRequest {
    /// Returns the time over which stacks are sampled.
    pub fn time(self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }

    /// Samples the stacks of the thread, which is one of `threads`.
    pub async fn record(self, threads: SubtaskThreads) -> Result<FlameGraph, String> {
        let recording = tokio::task::spawn_blocking(move || {
            let thread = threads
                .name_of(self.subtask)
                .ok_or("the job has not started yet; try again in a moment")?;
            let stacks = sampler::sample(thread, self.time())?;
            Ok(FlameGraph::new(thread, self.time(), stacks))
        });
        recording
            .await
            .unwrap_or_else(|error| Err(format!("could not record a flame graph: {error}")))
    }
}

impl FlameGraph {
    fn new(thread: &str, time: Duration, stacks: Vec<Stack>) -> Self {
        let root = Call::merge(stacks);
        let mut frames = Vec::new();
        let min_samples = (root.samples as f64 * MIN_FRAME_SHARE).ceil() as u64;
        let samples = root.samples;
        root.add_frames(min_samples, 0, 0, &mut frames);

        FlameGraph {
            thread: thread.to_owned(),
            lasted_ms: time.as_millis() as u64,
            samples,
            frames,
        }
    }
}

/// A function, with the functions that it called.
#[derive(Default)]
struct Call {
    name: String,
    samples: u64,
    calls: Vec<Call>,
}

impl Call {
    /// Merges stacks into one tree.
    fn merge(stacks: Vec<Stack>) -> Self {
        let mut root = Call::default();
        for (stack, samples) in stacks {
            root.samples += samples;
            let Some(turn) = stack.iter().rposition(|name| name.contains(TURN_FUNCTION)) else {
                root.call("between turns").samples += samples;
                continue;
            };

            let mut call = &mut root;
            for name in stack[turn + 1..].iter().filter(|name| !is_hidden(name)) {
                call = call.call(&short_name(name));
                call.samples += samples;
            }
        }
        root
    }

    /// Returns the called function with this name. Adds it if necessary.
    fn call(&mut self, name: &str) -> &mut Call {
        let known = self.calls.iter().position(|call| call.name == name);
        let index = known.unwrap_or_else(|| {
            self.calls.push(Call { name: name.to_owned(), ..Call::default() });
            self.calls.len() - 1
        });
        &mut self.calls[index]
    }

    /// Adds the called functions with at least `min_samples` to `frames`, the most frequent first.
    fn add_frames(mut self, min_samples: u64, depth: u32, mut begin: u64, frames: &mut Vec<Frame>) {
        self.calls.sort_by(|a, b| (b.samples, &a.name).cmp(&(a.samples, &b.name)));
        for mut call in self.calls {
            if call.samples < min_samples {
                return;
            }

            let samples = call.samples;
            frames.push(Frame { name: std::mem::take(&mut call.name), depth, begin, samples });
            call.add_frames(min_samples, depth + 1, begin, frames);
            begin += samples;
        }
    }
}

fn is_hidden(name: &str) -> bool {
    let name = name.trim_start_matches('<');
    HIDDEN_FUNCTIONS.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the last names of a path, without type parameters: `Map::process` for
/// `<engine::operators::Map<F> as engine::Operator>::process`.
fn short_name(full: &str) -> String {
    let mut names: Vec<String> = Vec::new();
    let mut is_closure = false;
    for segment in split_path(full) {
        if segment.starts_with("{closure") || segment.starts_with("{{closure") {
            is_closure = true;
            continue;
        }

        let name = match segment.strip_prefix('<') {
            // A type, perhaps with the trait whose function is called. Its path is split again.
            Some(inner) if segment.ends_with('>') => {
                let inner = inner.trim_end_matches('>');
                let of_type = inner.split(" as ").next().unwrap_or(inner);
                split_path(of_type).pop().map(without_parameters)
            }
            _ => Some(without_parameters(segment)),
        };

        // The compiler ends a symbol with `h` and 16 hexadecimal digits.
        let is_hash = |name: &String| {
            name.len() == 17 && name.bytes().skip(1).all(|byte| byte.is_ascii_hexdigit())
        };
        if let Some(name) = name.filter(|name| !name.is_empty() && !is_hash(name)) {
            is_closure = false;
            names.push(name);
        }
    }

    let mut short = names[names.len().saturating_sub(2)..].join("::");
    if is_closure {
        short += "::{closure}";
    }
    short
}

/// Splits a path at each `::` that is not within brackets.
fn split_path(path: &str) -> Vec<&str> {
    let mut segments = Vec::new();
    let mut begin = 0;
    let mut depth = 0i32;
    let bytes = path.as_bytes();

    for (index, byte) in bytes.iter().enumerate() {
        match byte {
            b'<' | b'(' | b'[' | b'{' => depth += 1,
            // The arrow of a function type closes nothing.
            b'>' if index > 0 && bytes[index - 1] == b'-' => {}
            b'>' | b')' | b']' | b'}' => depth -= 1,
            b':' if depth == 0 && index >= begin && bytes.get(index + 1) == Some(&b':') => {
                segments.push(&path[begin..index]);
                begin = index + 2;
            }
            _ => {}
        }
    }

    segments.push(path.get(begin..).unwrap_or_default());
    segments
}

fn without_parameters(name: &str) -> String {
    name.split('<').next().unwrap_or(name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_keep_the_type_and_the_function() {
        let cases = [
            ("shop::appraise", "shop::appraise"),
            ("shop::main::{closure#2}", "shop::main::{closure}"),
            ("shop::main::{{closure}}::h0123456789abcdef", "shop::main::{closure}"),
            (
                "<engine::node::Node<O, fn(u8) -> engine::X> as engine::Collector<T>>::collect",
                "Node::collect",
            ),
            ("<alloc::vec::Vec<u8>>::push", "Vec::push"),
            ("alloc::vec::Vec<T,A>::push", "Vec::push"),
            ("memcpy", "memcpy"),
            ("shop::überweise_betrag", "shop::überweise_betrag"),
        ];
        for (full, short) in cases {
            assert_eq!(short_name(full), short, "{full}");
        }
    }

    #[test]
    fn stacks_are_merged_below_the_turn_of_a_subtask() {
        let stack = |names: &[&str]| -> Vec<String> {
            let begin = ["start", "tidegate_engine::task::Subtask::step", "std::panic::x"];
            let names = begin.iter().chain(names);
            names.map(|name| (*name).to_owned()).collect()
        };
        let stacks = vec![
            (stack(&["shop::read"]), 100),
            (stack(&["shop::work", "shop::add"]), 600),
            (stack(&["shop::work"]), 299),
            (stack(&["shop::rare"]), 1),
            (vec!["start".to_owned()], 500),
        ];
        let graph = FlameGraph::new("subtasks-0", Duration::from_secs(1), stacks);
        let frames = graph.frames.iter();
        let seen: Vec<_> = frames.map(|f| (&*f.name, f.depth, f.begin, f.samples)).collect();
        let wanted = [
            ("shop::work", 0, 0, 899),
            ("shop::add", 1, 0, 600),
            ("between turns", 0, 899, 500),
            ("shop::read", 0, 1399, 100),
        ];
        assert_eq!((graph.samples, seen), (1500, wanted.to_vec()));
    }
}
