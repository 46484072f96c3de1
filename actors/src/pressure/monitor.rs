//! The rules of the back-pressure controller, without an actor or a clock.
//!
//! At each interval, the monitor gets the metrics of all vertices. From their differences it keeps a credit account
//! for each vertex. Sent records request and consume credit, processed records replenish it, and the measured rate
//! sets the account's limit. So credit means the same as between two pipeline stages: the used share of what the
//! receiver can process in time.

use super::topology::{JobTopology, VertexTopology};
use super::{PressureSettings, ThrottlePolicy};
use crate::protocol::PressureReport;
use std::time::Duration;
use tidegate_engine::flow::{
    CreditBasedFlowController, FlowSettings, PressureLevel, PressureSample, Surroundings, combine,
};

/// Weight of a new measurement in a smoothed value.
const SMOOTHING: f64 = 0.3;
/// Intervals that a level must last before it is reported.
const MIN_INTERVALS: u32 = 2;
/// Records over which the error rate is averaged, so that one failure in a quiet interval counts little.
const ERROR_RATE_RECORDS: f64 = 100.0;
/// Lowest rate of a throttled source, in records per second and subtask.
const MIN_RATE: f64 = 100.0;
/// Intervals in which a source must have read before its rate is known. In the first, it may only just have started.
const MEASURED_INTERVALS: u32 = 4;
/// High-water mark of an account, in percent of its most credits.
const HIGH_WATER_PERCENT: u64 = 80;

/// The metrics of a vertex, summed over its subtasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    /// Records received or read so far.
    pub records_in: u64,
    /// Records sent or written so far.
    pub records_out: u64,
    /// Records that failed so far.
    pub dead_letters: u64,
    /// Nanoseconds so far with input, but without room downstream.
    pub backpressured_ns: u64,
    /// Credit left towards the next vertices.
    pub credits: u64,
    /// Records that wait for credit or for a full batch.
    pub buffered: u64,
}

/// A decision about a source.
#[derive(Clone, Debug, PartialEq)]
pub enum Decision {
    /// Limits the rate of each subtask of a source.
    Hold {
        /// The source.
        vertex: usize,
        /// Records per second and subtask.
        rate: f64,
    },
    /// Removes the limit.
    Release {
        /// The source.
        vertex: usize,
    },
}

/// The result of one interval.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tick {
    /// The pressure of each vertex, in the order of their ids.
    pub reports: Vec<PressureReport>,
    /// Vertices whose level has changed: id and previous level.
    pub changes: Vec<(usize, PressureLevel)>,
    /// Decisions about sources.
    pub decisions: Vec<Decision>,
}

struct Watched {
    last: Measured,
    flow: CreditBasedFlowController,
    /// Records sent to the vertex for which its account had no credit.
    unfunded: u64,
    /// Records per second received, smoothed.
    rate: Option<f64>,
    /// Intervals in which it has received records since it started.
    active_intervals: u32,
    /// `true` if the latest interval is one of them.
    is_active: bool,
    /// Share of the records that failed, smoothed.
    error_rate: f64,
    /// Time without a received record, while some are in flight.
    stalled: Duration,
    pressure: f64,
    level: PressureLevel,
    /// Latest level, and the number of intervals that it has lasted.
    candidate: (PressureLevel, u32),
    held: bool,
}

/// Measures the pressure of a job's vertices and decides about its sources.
pub struct PressureMonitor {
    topology: JobTopology,
    settings: PressureSettings,
    vertices: Vec<Watched>,
    /// Sources whose records reach each vertex.
    origins: Vec<Vec<usize>>,
}

impl PressureMonitor {
    /// Creates a monitor for a job that has just started.
    pub fn new(topology: JobTopology, settings: PressureSettings) -> Self {
        let vertices = topology.0.iter().map(Watched::new).collect();
        let origins = (0..topology.0.len()).map(|id| topology.sources_of(id)).collect();
        PressureMonitor { topology, settings, vertices, origins }
    }

    /// Returns the job's topology.
    pub fn topology(&self) -> &JobTopology {
        &self.topology
    }

    /// Evaluates the metrics of all vertices after another `elapsed`.
    pub fn tick(&mut self, now: &[Measured], elapsed: Duration, around: Surroundings) -> Tick {
        let before: Vec<_> = self.vertices.iter().map(|watched| watched.last).collect();
        // Update all accounts first: the pressure of a vertex depends on those of its consumers.
        let samples: Vec<_> =
            (0..now.len()).map(|id| self.sample(id, &before, now, elapsed, around)).collect();

        let mut tick = Tick::default();
        for (id, mut sample) in samples.into_iter().enumerate() {
            // A vertex is also short of credit if one of its consumers is.
            let downstream = self.topology.consumers(id).map(|c| self.level_of_account(c));
            sample.credit = downstream.fold(sample.credit, f64::max);
            let pressure = combine(&sample, &self.settings.weights);

            let watched = &mut self.vertices[id];
            watched.pressure += SMOOTHING * (pressure - watched.pressure);
            if let Some(before) = watched.confirm_level() {
                tick.changes.push((id, before));
            }
            watched.last = now[id];

            tick.reports.push(PressureReport {
                vertex: self.topology.0[id].name.clone(),
                vertex_id: id as u32,
                pressure: watched.pressure,
                level: watched.level,
                sample,
                held: watched.held,
            });
        }

        self.decide(&mut tick);
        tick
    }

    /// Updates the credit account of a vertex and measures its pressure, without the accounts of its consumers.
    fn sample(
        &mut self,
        id: usize,
        before: &[Measured],
        now: &[Measured],
        elapsed: Duration,
        around: Surroundings,
    ) -> PressureSample {
        let seconds = elapsed.as_secs_f64().max(1e-9);
        let vertex = &self.topology.0[id];
        let last = before[id];
        let numbers = now[id];
        let received = numbers.records_in.saturating_sub(last.records_in);
        let failed = numbers.dead_letters.saturating_sub(last.dead_letters);
        let pressed = numbers.backpressured_ns.saturating_sub(last.backpressured_ns) as f64 / 1e9;
        let pressed = pressed / (seconds * f64::from(vertex.parallelism.max(1)));
        let waiting = numbers.buffered as f64 / (numbers.buffered + numbers.credits).max(1) as f64;

        let in_flight = self.in_flight(id, now);
        let queued_before = self.in_flight(id, before);
        let arrived = (received + in_flight).saturating_sub(queued_before);
        let credits: u64 = vertex.producers.iter().map(|producer| now[*producer].credits).sum();

        let watched = &mut self.vertices[id];
        // Lower counters show that the vertex's pipelined region has restarted, and new subtasks have no limit.
        if numbers.records_in < last.records_in {
            watched.held = false;
            watched.active_intervals = 0;
        }

        let rate = received as f64 / seconds;
        watched.update_rate(rate);
        let tried = (received + failed) as f64;
        if tried > 0.0 {
            let change = failed as f64 / tried - watched.error_rate;
            watched.error_rate += change * tried / (tried + ERROR_RATE_RECORDS);
        }

        // Without any processed record, the latency is at least the time without progress.
        let stuck = received == 0 && in_flight > 0;
        watched.stalled = if stuck { watched.stalled + elapsed } else { Duration::ZERO };
        watched.update_account(&self.topology.0[id].name, arrived, received, rate);

        // Little's law: the number of records in a system is their rate times their time in it.
        let wait = if received > 0 { in_flight as f64 * seconds / received as f64 } else { 0.0 };
        PressureSample {
            queue: in_flight as f64 / (in_flight + credits).max(1) as f64,
            credit: pressed.max(waiting).min(1.0),
            latency_ms: 1000.0 * wait.max(watched.stalled.as_secs_f64()),
            error_rate: watched.error_rate,
            memory: around.memory,
            network: waiting,
            state: around.state,
            cpu: around.cpu,
        }
    }

    /// Returns the number of records in flight to a vertex, or waiting in it. That is the number of records that its
    /// producers sent, minus all that the consumers of these producers received.
    fn in_flight(&self, id: usize, now: &[Measured]) -> u64 {
        let producers = &self.topology.0[id].producers;
        // The output count of a mixed producer also has what its sink wrote.
        if producers.iter().any(|p| self.topology.0[*p].mixed) {
            return 0;
        }

        let sent: u64 = producers.iter().map(|p| now[*p].records_out).sum();
        let shares_a_producer =
            |v: &usize| self.topology.0[*v].producers.iter().any(|p| producers.contains(p));
        let sharing: Vec<usize> = (0..now.len()).filter(shares_a_producer).collect();

        // The difference is right only if none of these consumers has another producer.
        let has_no_other_producer =
            |v: &usize| self.topology.0[*v].producers.iter().all(|p| producers.contains(p));
        if !sharing.iter().all(has_no_other_producer) {
            return 0;
        }

        sent.saturating_sub(sharing.iter().map(|v| now[*v].records_in).sum())
    }

    fn level_of_account(&self, id: usize) -> f64 {
        self.vertices[id].flow.channel_pressure(&self.topology.0[id].name)
    }

    fn decide(&mut self, tick: &mut Tick) {
        if self.settings.throttle == ThrottlePolicy::Off {
            return;
        }

        for id in (0..self.topology.0.len()).filter(|id| self.topology.is_source(*id)) {
            let errors = tick
                .reports
                .iter()
                .filter(|report| self.origins[report.vertex_id as usize].contains(&id))
                // Errors of the source itself don't count: to read invalid records more slowly does not make them valid.
                .filter(|report| !self.topology.is_source(report.vertex_id as usize))
                .map(|report| report.sample.error_rate)
                .fold(0.0, f64::max);
            let memory = tick.reports[id].sample.memory;
            let worst = errors.max(memory);

            let held = self.vertices[id].held;
            // The gap between `critical` and `high` keeps a source from being held and released in turns.
            if !held && worst >= self.settings.critical && self.vertices[id].has_rate() {
                let rate = self.sustained(id);
                self.vertices[id].held = true;
                tick.decisions.push(Decision::Hold { vertex: id, rate });
            } else if held && worst < self.settings.high {
                self.vertices[id].held = false;
                tick.decisions.push(Decision::Release { vertex: id });
            }
            tick.reports[id].held = self.vertices[id].held;
        }
    }

    /// Returns the rate that the slowest vertex after a source sustains, in records of the source per second and
    /// subtask. That is the vertex's rate, divided by the records that it receives for each record of the source.
    fn sustained(&self, source: usize) -> f64 {
        let rate = |watched: &Watched| watched.rate.unwrap_or_default();
        let mut slowest = rate(&self.vertices[source]);
        let read = self.vertices[source].last.records_in as f64;

        for (id, watched) in self.vertices.iter().enumerate() {
            // After two sources, records can't be attributed to one of them.
            if id == source || self.origins[id] != [source] {
                continue;
            }
            let received = watched.last.records_in as f64;
            if received > 0.0 {
                slowest = slowest.min(rate(watched) * read / received);
            }
        }

        let parallelism = f64::from(self.topology.0[source].parallelism.max(1));
        (slowest / parallelism).max(MIN_RATE)
    }
}

impl Watched {
    fn new(vertex: &VertexTopology) -> Self {
        // The builder requires `low < high <= most`, also for a source without any input.
        let most = vertex.most_credits.max(2);
        let high = (u64::from(most) * HIGH_WATER_PERCENT / 100).max(1) as u32;
        let flow = FlowSettings::builder()
            .max_credits_per_channel(most)
            .high_water_mark(high)
            .low_water_mark(vertex.least_credits.min(high - 1))
            .build();

        Watched {
            last: Measured::default(),
            flow: CreditBasedFlowController::new(flow.unwrap_or_default()),
            unfunded: 0,
            rate: None,
            active_intervals: 0,
            is_active: false,
            error_rate: 0.0,
            stalled: Duration::ZERO,
            pressure: 0.0,
            level: PressureLevel::Healthy,
            candidate: (PressureLevel::Healthy, 0),
            held: false,
        }
    }

    /// Adds the rate of an interval, in records per second.
    fn update_rate(&mut self, rate: f64) {
        self.rate = Some(match self.rate {
            Some(before) => before + SMOOTHING * (rate - before),
            None => rate,
        });
        self.is_active = rate > 0.0;
        self.active_intervals = self.active_intervals.saturating_add(self.is_active.into());
    }

    /// Returns `true` if a source has a rate at which it can be held. One that is starting, idle or blocked has none:
    /// it would get [`MIN_RATE`], and keep that for as long as memory stays full.
    fn has_rate(&self) -> bool {
        self.is_active && self.active_intervals >= MEASURED_INTERVALS
    }

    /// Runs one round of the credit cycle with the measured numbers.
    fn update_account(&mut self, name: &str, arrived: u64, processed: u64, rate: f64) {
        let bounded = |n: u64| u32::try_from(n).unwrap_or(u32::MAX);
        // Records that arrived and were processed in this interval need no credit.
        let through = arrived.min(processed);
        let mut completed = processed - through;
        self.flow.adapt(name, rate);

        // Records without credit are completed last, as the account does not contain them.
        completed -= u64::from(self.flow.replenish(name, bounded(completed)));
        self.unfunded = self.unfunded.saturating_sub(completed) + arrived - through;

        let granted = self.flow.request_credits(name, bounded(self.unfunded));
        if granted > 0 && self.flow.consume_credits(name, granted).is_ok() {
            self.unfunded -= u64::from(granted);
        }
    }

    /// Adopts a level that has lasted long enough. Returns the previous level if it changed.
    fn confirm_level(&mut self) -> Option<PressureLevel> {
        let seen = PressureLevel::of(self.pressure);
        let count = if self.candidate.0 == seen { self.candidate.1 + 1 } else { 1 };
        self.candidate = (seen, count);

        let change = count >= MIN_INTERVALS && seen != self.level;
        change.then(|| std::mem::replace(&mut self.level, seen))
    }
}

#[cfg(test)]
mod tests;
