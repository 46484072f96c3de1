//! Live statistics of a running job, for each vertex and subtask.
//!
//! A subtask publishes its numbers at the end of a turn, never once a record. Anyone may read them at any time.
//! Reports, the progress line and the metrics endpoint all read the same [`SubtaskStats`].

mod edges;
mod meters;
mod obstacle;
mod probes;
mod rejections;
mod splits;
mod tap;
mod text;
mod vertex_timer;

pub use edges::{EdgeSnapshot, EdgeStats, RecordView, SampledRecord, Sampling};
pub use meters::{EdgeMeter, VertexMeter};
pub use obstacle::{BlockedBy, Obstacle};
pub use probes::{Findings, ProbeReport, Probes, SeenRecord};
pub use rejections::{RejectedRecord, RejectionReason, Rejections, pattern_of};
pub use splits::{SplitBoard, SplitSnapshot};
pub use tap::{RecordTap, RejectionLog};
pub use text::{text_of, text_of_bytes};
pub use vertex_timer::VertexTimer;

use crate::alignment::AlignmentBoard;
use crate::time::Timestamp;
use obstacle::ObstacleCell;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The live statistics of one subtask of one vertex.
#[derive(Debug, Default)]
pub struct SubtaskStats {
    /// Records received, or read by a source.
    pub records_in: AtomicU64,
    /// Records sent to the next vertex, or written by a sink.
    pub records_out: AtomicU64,
    /// Bytes received, or read by a source: the records' size in memory, without the data that they point to.
    pub bytes_in: AtomicU64,
    /// Bytes sent or written, measured alike.
    pub bytes_out: AtomicU64,
    /// Records that arrived after all their windows were dropped.
    pub late: AtomicU64,
    /// Records that could not be parsed or processed.
    pub dead_letters: AtomicU64,
    /// Amount of its bounded input that a source has read, in any unit such as bytes.
    pub input_read: AtomicU64,
    /// Size of that input in the same unit; 0 if unknown.
    pub input_size: AtomicU64,
    /// Event-time watermark in milliseconds; `i64::MIN` before the first.
    pub watermark: WatermarkCell,
    /// Received batches that wait.
    pub queued: AtomicU64,
    /// Remaining credit towards the next vertex, in records.
    pub credits: AtomicU64,
    /// Records that wait for credit or for their batch to fill.
    pub buffered: AtomicU64,
    /// Nanoseconds of work.
    pub busy_ns: AtomicU64,
    /// Nanoseconds without input.
    pub idle_ns: AtomicU64,
    /// Nanoseconds with input but without room downstream.
    pub backpressured_ns: AtomicU64,
    /// Nanoseconds between the job's start and the begin of the current turn; 0 between turns.
    pub turn_began: AtomicU64,
    /// Timers that are set.
    pub timers: AtomicU64,
    /// Milliseconds since the external system of a source or sink stopped answering; 0 while it answers.
    pub silence_ms: AtomicU64,
    /// Nanoseconds between the job's start and the begin of the current rest; 0 while it works. `idle_ns` and
    /// `backpressured_ns` don't contain a rest before it ends.
    pub rest_began: AtomicU64,
    /// `true` if it rests because there is no room downstream, `false` if there is no input.
    pub rest_blocked: AtomicBool,
    /// The longest turn since the last query, in nanoseconds.
    pub longest_turn_ns: AtomicU64,
    /// The obstacle of the latest rest.
    pub obstacle: ObstacleCell,
    /// The watermarks of the splits that a source reads.
    pub splits: SplitBoard,
}

/// A timestamp that is written by one thread and read by others.
#[derive(Debug)]
pub struct WatermarkCell(AtomicI64);

impl Default for WatermarkCell {
    fn default() -> Self {
        WatermarkCell(AtomicI64::new(i64::MIN))
    }
}

impl WatermarkCell {
    /// Returns the newest value.
    pub fn get(&self) -> Timestamp {
        Timestamp(self.0.load(Relaxed))
    }

    /// Stores a newer value.
    pub fn set(&self, at: Timestamp) {
        self.0.store(at.0, Relaxed);
    }
}

/// A copy of [`SubtaskStats`] at one moment, as reports show it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[allow(missing_docs, reason = "the fields are those of SubtaskStats")]
pub struct SubtaskSnapshot {
    pub vertex: String,
    pub vertex_id: u32,
    pub subtask: u32,
    pub records_in: u64,
    pub records_out: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub late: u64,
    pub dead_letters: u64,
    pub input_read: u64,
    pub input_size: u64,
    pub watermark: Option<i64>,
    pub queued: u64,
    pub credits: u64,
    pub buffered: u64,
    pub busy_ns: u64,
    pub idle_ns: u64,
    pub backpressured_ns: u64,
    pub timers: u64,
    pub silence_ms: u64,
    pub blocked_by: Option<BlockedBy>,
}

impl SubtaskStats {
    /// Returns the nanoseconds of idleness and of back pressure up to now, including the current rest.
    pub fn rest(&self, since_start: Duration) -> (u64, u64) {
        let rest = match self.rest_began.load(Relaxed) {
            0 => 0,
            began => (since_start.as_nanos() as u64).saturating_sub(began),
        };

        let blocked = self.rest_blocked.load(Relaxed);
        let (idle, pressed) = if blocked { (0, rest) } else { (rest, 0) };
        (self.idle_ns.load(Relaxed) + idle, self.backpressured_ns.load(Relaxed) + pressed)
    }

    /// Replaces the numbers by those of a subtask in another process. `turn_began` is [`SubtaskStats::turn_began`].
    pub fn show(&self, seen: &SubtaskSnapshot, turn_began: u64) {
        let numbers = [
            (&self.records_in, seen.records_in),
            (&self.records_out, seen.records_out),
            (&self.bytes_in, seen.bytes_in),
            (&self.bytes_out, seen.bytes_out),
            (&self.late, seen.late),
            (&self.dead_letters, seen.dead_letters),
            (&self.input_read, seen.input_read),
            (&self.input_size, seen.input_size),
            (&self.queued, seen.queued),
            (&self.credits, seen.credits),
            (&self.buffered, seen.buffered),
            (&self.busy_ns, seen.busy_ns),
            (&self.idle_ns, seen.idle_ns),
            (&self.backpressured_ns, seen.backpressured_ns),
            (&self.timers, seen.timers),
            (&self.silence_ms, seen.silence_ms),
            (&self.turn_began, turn_began),
        ];
        for (number, seen) in numbers {
            number.store(seen, Relaxed);
        }

        let watermark = seen.watermark.map_or(Timestamp::MIN, Timestamp);
        self.watermark.set(watermark);
        self.obstacle.set(seen.blocked_by);
    }

    /// Copies the numbers.
    pub fn snapshot(&self, vertex: &str, vertex_id: u32, subtask: u32) -> SubtaskSnapshot {
        let watermark = self.watermark.get();
        SubtaskSnapshot {
            vertex: vertex.to_owned(),
            vertex_id,
            subtask,
            records_in: self.records_in.load(Relaxed),
            records_out: self.records_out.load(Relaxed),
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            late: self.late.load(Relaxed),
            dead_letters: self.dead_letters.load(Relaxed),
            input_read: self.input_read.load(Relaxed),
            input_size: self.input_size.load(Relaxed),
            watermark: (watermark != Timestamp::MIN).then_some(watermark.0),
            queued: self.queued.load(Relaxed),
            credits: self.credits.load(Relaxed),
            buffered: self.buffered.load(Relaxed),
            busy_ns: self.busy_ns.load(Relaxed),
            idle_ns: self.idle_ns.load(Relaxed),
            backpressured_ns: self.backpressured_ns.load(Relaxed),
            timers: self.timers.load(Relaxed),
            silence_ms: self.silence_ms.load(Relaxed),
            blocked_by: self.obstacle.get(),
        }
    }
}

/// The live statistics of a whole job.
#[derive(Debug, Default)]
pub struct JobStats {
    vertices: Vec<(String, Vec<Arc<SubtaskStats>>)>,
    /// The sending ends of each edge, by producer subtask.
    edges: Vec<Vec<Arc<EdgeStats>>>,
    /// The board on which aligned sources share their watermarks.
    pub alignment: AlignmentBoard,
    /// The records and rejections of each operator.
    #[doc(hidden)]
    pub probes: Probes,
}

impl JobStats {
    /// Creates the statistics of vertices that are given by name and parallelism.
    pub fn new(vertices: impl IntoIterator<Item = (String, u32)>) -> Self {
        let subtasks = |count: u32| (0..count).map(|_| Arc::default()).collect();
        JobStats {
            vertices: vertices.into_iter().map(|(name, count)| (name, subtasks(count))).collect(),
            edges: Vec::new(),
            alignment: AlignmentBoard::default(),
            probes: Probes::default(),
        }
    }

    /// Adds the statistics of all edges, which are given by the number of their producer subtasks.
    pub fn with_edges(mut self, producers: impl IntoIterator<Item = u32>) -> Self {
        let ends = |count: u32| (0..count).map(|_| Arc::default()).collect();
        self.edges = producers.into_iter().map(ends).collect();
        self
    }

    /// Adds the probes of all operators, which are given by their vertex.
    #[doc(hidden)]
    pub fn with_operators(self, operators: impl IntoIterator<Item = u32>) -> Self {
        JobStats { probes: Probes::new(operators, self.vertices.len()), ..self }
    }

    /// Resets all numbers for a new attempt.
    pub fn reset(&self) {
        self.reset_where(|_| true, |_| true);
    }

    /// Resets the numbers of the vertices and edges that restart.
    pub fn reset_where(&self, vertices: impl Fn(usize) -> bool, edges: impl Fn(usize) -> bool) {
        self.each(|vertex, _, stats| {
            if !vertices(vertex) {
                return;
            }

            // Without `..`, so that the compiler reports a new field that is not reset.
            let SubtaskStats {
                records_in,
                records_out,
                bytes_in,
                bytes_out,
                late,
                dead_letters,
                input_read,
                input_size,
                watermark,
                queued,
                credits,
                buffered,
                busy_ns,
                idle_ns,
                backpressured_ns,
                turn_began,
                timers,
                silence_ms,
                rest_began,
                rest_blocked,
                longest_turn_ns,
                obstacle,
                splits,
            } = stats;

            let numbers = [
                records_in,
                records_out,
                bytes_in,
                bytes_out,
                late,
                dead_letters,
                input_read,
                input_size,
            ];
            let gauges = [
                queued,
                credits,
                buffered,
                turn_began,
                timers,
                rest_began,
                silence_ms,
                longest_turn_ns,
            ];
            let times = [busy_ns, idle_ns, backpressured_ns];
            for number in numbers.into_iter().chain(gauges).chain(times) {
                number.store(0, Relaxed);
            }

            watermark.set(Timestamp::MIN);
            rest_blocked.store(false, Relaxed);
            obstacle.set(None);
            splits.clear();
        });

        self.probes.reset_where(vertices);
        for (_, ends) in self.edges.iter().enumerate().filter(|(edge, _)| edges(*edge)) {
            ends.iter().for_each(|end| end.show(&EdgeSnapshot::default()));
        }
    }

    /// Returns the statistics of a subtask; separate ones if the vertex has no such subtask.
    pub fn subtask(&self, vertex: u32, subtask: u32) -> Arc<SubtaskStats> {
        self.vertices
            .get(vertex as usize)
            .and_then(|(_, subtasks)| subtasks.get(subtask as usize))
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the statistics of an edge's sending end; separate ones if the edge has no such producer subtask.
    pub fn edge(&self, edge: u32, producer: u32) -> Arc<EdgeStats> {
        self.edges
            .get(edge as usize)
            .and_then(|ends| ends.get(producer as usize))
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the sending ends of an edge, by producer subtask.
    pub fn edge_ends(&self, edge: u32) -> &[Arc<EdgeStats>] {
        self.edges.get(edge as usize).map_or(&[], Vec::as_slice)
    }

    /// Calls `visit` with each vertex number, subtask number and statistics.
    pub fn each(&self, mut visit: impl FnMut(usize, usize, &SubtaskStats)) {
        for (vertex, (_, subtasks)) in self.vertices.iter().enumerate() {
            for (subtask, stats) in subtasks.iter().enumerate() {
                visit(vertex, subtask, stats);
            }
        }
    }

    /// Copies all numbers like [`JobStats::snapshot`], including rests in progress. `since_start` is the time since the
    /// job's start.
    pub fn snapshot_at(&self, since_start: Duration) -> Vec<SubtaskSnapshot> {
        let mut all = self.snapshot();
        let subtasks = self.vertices.iter().flat_map(|(_, subtasks)| subtasks);
        for (snapshot, stats) in all.iter_mut().zip(subtasks) {
            (snapshot.idle_ns, snapshot.backpressured_ns) = stats.rest(since_start);
        }
        all
    }

    /// Copies all numbers, by vertex and subtask.
    pub fn snapshot(&self) -> Vec<SubtaskSnapshot> {
        let mut all = Vec::new();
        for (id, (name, subtasks)) in self.vertices.iter().enumerate() {
            for (subtask, stats) in subtasks.iter().enumerate() {
                all.push(stats.snapshot(name, id as u32, subtask as u32));
            }
        }
        all
    }
}
