//! The credits and the pressure of a job's pipeline stages.
//!
//! A stage asks for credits before it works on records, and returns them when it is done. It gets none while a later
//! stage is full, or while it holds too many itself. So the slowest stage sets the pace of those before it.

mod root_cause;

use super::{
    CreditBasedFlowController, FlowSettings, PressureLevel, PressureSample, PressureWeights,
    combine,
};
use crate::constants::{CRITICAL_PRESSURE, HIGH_PRESSURE, MODERATE_PRESSURE};
use crate::sync::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Weight of a new measurement in a smoothed value.
const SMOOTHING: f64 = 0.3;

/// The kind of a pipeline stage, in the order in which records pass them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StageKind {
    /// Limits the rate at which records come in.
    Gateway,
    /// Gives records a key and a partition.
    KeyGen,
    /// Validates and prepares records.
    Ingress,
    /// Asks another system.
    AsyncEgress,
    /// Writes records, and waits for acknowledgements.
    FinalSink,
}

impl fmt::Display for StageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            StageKind::Gateway => "gateway",
            StageKind::KeyGen => "key generation",
            StageKind::Ingress => "ingress",
            StageKind::AsyncEgress => "asynchronous egress",
            StageKind::FinalSink => "final sink",
        })
    }
}

/// The limits of a pipeline stage.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StageLimits {
    /// The kind of the stage, which determines its order in the pipeline. `None` for a custom stage.
    pub kind: Option<StageKind>,
    /// The maximum number of records that one subtask should hold.
    pub buffer: u32,
    /// The share of the buffer from which on earlier stages get no credit.
    pub trigger: f64,
    /// The credits that a subtask returns together, but never more than half of its buffer. One without records returns all.
    pub replenish: u32,
    /// The weights of the measurements in the stage's pressure.
    pub weights: PressureWeights,
}

impl StageLimits {
    /// Returns the defaults of a kind of stage.
    ///
    /// A full queue and missing credit weigh most in every stage. For a gateway, the shared resources count as well. For
    /// the asynchronous egress and the sink, latency and errors do, which show first that another system has problems.
    pub fn of(kind: StageKind) -> Self {
        let (buffer, trigger, replenish) = match kind {
            StageKind::Gateway => (1000, 0.7, 100),
            StageKind::KeyGen => (2000, 0.8, 200),
            StageKind::Ingress => (1500, 0.75, 150),
            StageKind::AsyncEgress => (3000, 0.9, 300),
            StageKind::FinalSink => (2500, 0.85, 250),
        };
        let (latency, error) = match kind {
            StageKind::Gateway | StageKind::KeyGen => (0.1, 0.1),
            StageKind::Ingress => (0.1, 0.2),
            StageKind::AsyncEgress | StageKind::FinalSink => (0.2, 0.2),
        };

        StageLimits {
            kind: Some(kind),
            buffer,
            trigger,
            replenish,
            weights: PressureWeights {
                queue: 0.3,
                credit: 0.25,
                latency,
                error,
                memory: 0.05,
                network: 0.05,
                state: 0.05,
                cpu: 0.0,
            },
        }
    }
}

/// The pressures above which stages pause between two requests for credit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PressureThresholds {
    /// From this pressure, they pause for 1 ms.
    pub moderate: f64,
    /// From this pressure, they pause for 2 ms.
    pub high: f64,
    /// From this pressure, they pause for 5 ms.
    pub critical: f64,
}

impl Default for PressureThresholds {
    fn default() -> Self {
        PressureThresholds {
            moderate: MODERATE_PRESSURE,
            high: HIGH_PRESSURE,
            critical: CRITICAL_PRESSURE,
        }
    }
}

/// The pressure on resources that all stages share, each from 0 to 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Surroundings {
    /// Share of the memory budget in use.
    pub memory: f64,
    /// Share of the memory for state in use.
    pub state: f64,
    /// Share of the records sent between subtasks that wait for credit.
    pub network: f64,
    /// Share of the processor in use.
    pub cpu: f64,
}

/// The work of one subtask of a stage since its last report.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StageReport {
    /// Records that it holds now.
    pub held: usize,
    /// Time that the last record spent in the stage. If none has left since the last report, the time for which records
    /// have waited.
    pub latency: Duration,
    /// Records that were emitted.
    pub done: u64,
    /// Records that failed.
    pub failed: u64,
}

/// The statistics of a stage or a vertex.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StageStatus {
    /// The name of the stage or vertex.
    pub name: String,
    /// The kind of the stage; `None` for a vertex and for a custom stage.
    pub kind: Option<StageKind>,
    /// The pressure, 0 to 1.
    pub pressure: f64,
    /// The name of the pressure.
    pub level: PressureLevel,
    /// The share of its queue in use, 0 to 1. Of several subtasks, the fullest counts.
    pub queue: f64,
    /// Time of a record in the stage, in milliseconds.
    pub latency_ms: f64,
    /// The share of records that fail, 0 to 1.
    pub error_rate: f64,
    /// Credits that are still available to it; `None` for a vertex, whose channels have their own credits.
    pub credits: Option<u32>,
    /// `true` if its last request for credit was refused.
    pub refused: bool,
}

/// The state of a whole pipeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PipelineStatus {
    /// The highest pressure of all stages, 0 to 1.
    pub pressure: f64,
    /// The name of this pressure.
    pub level: PressureLevel,
    /// The stages, in the order in which records pass them.
    pub stages: Vec<StageStatus>,
    /// A sentence that names the cause of the pressure, if there is any.
    pub root_cause: Option<String>,
}

/// The credits and the pressure of the pipeline stages of a job. Clones share them.
///
/// ```
/// use tidegate::operator::StageControl;
/// use tidegate::pipeline::{StageKind, StageLimits, StageReport};
///
/// let control = StageControl::default();
/// control.join("sink", 0, 1, StageLimits::of(StageKind::FinalSink));
/// control.join("gateway", 0, 1, StageLimits::of(StageKind::Gateway));
/// assert_eq!(control.request_credits("gateway", 10), 10);
/// assert_eq!(control.replenish_credits("gateway", 10), 10);
///
/// control.report("sink", 0, StageReport { held: 2400, ..StageReport::default() });
/// assert_eq!(control.request_credits("gateway", 10), 0, "the sink is full");
/// ```
#[derive(Clone, Default)]
pub struct StageControl(Arc<Mutex<Stages>>);

#[derive(Default)]
struct Stages {
    stages: BTreeMap<String, Stage>,
    surroundings: Surroundings,
    thresholds: PressureThresholds,
    alarms: Vec<Alarm>,
}

type Alarm = Arc<dyn Fn(&str) + Send + Sync>;

struct Stage {
    limits: StageLimits,
    flow: CreditBasedFlowController,
    /// The records that each subtask holds.
    held: BTreeMap<u32, usize>,
    latency_ms: f64,
    error_rate: f64,
    refused: bool,
}

impl Stage {
    fn new(limits: StageLimits, parallelism: u32) -> Self {
        let credits = limits.buffer.saturating_mul(parallelism).max(2);
        // The triggers throttle early. The credits of a stage are those of its whole buffer.
        let flow = FlowSettings::builder()
            .max_credits_per_channel(credits)
            .high_water_mark(credits)
            .low_water_mark(credits - 1);

        Stage {
            limits,
            flow: CreditBasedFlowController::new(flow.build().unwrap_or_default()),
            held: BTreeMap::new(),
            latency_ms: 0.0,
            error_rate: 0.0,
            refused: false,
        }
    }

    /// Returns the share of the fullest subtask's buffer that is in use.
    fn queue(&self) -> f64 {
        let most = self.held.values().max().copied().unwrap_or(0);
        super::queue_ratio(most, self.limits.buffer as usize)
    }

    fn sample(&self, surroundings: &Surroundings) -> PressureSample {
        PressureSample {
            queue: self.queue(),
            credit: self.flow.back_pressure_level(),
            latency_ms: self.latency_ms,
            error_rate: self.error_rate,
            memory: surroundings.memory,
            network: surroundings.network,
            state: surroundings.state,
            cpu: surroundings.cpu,
        }
    }

    fn pressure(&self, surroundings: &Surroundings) -> f64 {
        combine(&self.sample(surroundings), &self.limits.weights)
    }

    fn status(&self, name: &str, surroundings: &Surroundings) -> StageStatus {
        let sample = self.sample(surroundings);
        let pressure = combine(&sample, &self.limits.weights);
        let used: u32 = self
            .flow
            .status()
            .into_iter()
            .map(|channel| channel.available + channel.in_flight)
            .sum();
        let left = self.flow.most_credits().saturating_sub(used);

        StageStatus {
            name: name.to_owned(),
            kind: self.limits.kind,
            pressure,
            level: PressureLevel::of(pressure),
            queue: sample.queue,
            latency_ms: sample.latency_ms,
            error_rate: sample.error_rate,
            credits: Some(if self.refused { 0 } else { left }),
            refused: self.refused,
        }
    }
}

impl Stages {
    /// Returns a stage. One that no subtask has joined gets the default limits.
    fn stage(&mut self, name: &str) -> &mut Stage {
        // `BTreeMap::entry` would need an owned name for every request.
        if !self.stages.contains_key(name) {
            let limits = StageLimits { kind: None, ..StageLimits::of(StageKind::Gateway) };
            self.stages.insert(name.to_owned(), Stage::new(limits, 1));
        }
        self.stages.get_mut(name).expect("the stage is known or was inserted above")
    }

    /// Returns the stages after `name`, whose pressure holds it back.
    fn later_stages(&self, name: &str) -> impl Iterator<Item = &Stage> {
        let kind = self.stages.get(name).and_then(|stage| stage.limits.kind);
        self.stages.values().filter(move |stage| kind.is_some() && stage.limits.kind > kind)
    }

    /// Returns the highest pressure of a stage and those after it.
    fn highest_pressure_from(&self, name: &str) -> f64 {
        self.stages
            .get(name)
            .into_iter()
            .chain(self.later_stages(name))
            .map(|stage| stage.pressure(&self.surroundings))
            .fold(0.0, f64::max)
    }
}

impl StageControl {
    /// Adds a subtask of a stage.
    pub fn join(&self, name: &str, subtask: u32, parallelism: u32, limits: StageLimits) {
        let mut all = self.0.lock();
        let stage =
            all.stages.entry(name.to_owned()).or_insert_with(|| Stage::new(limits, parallelism));
        if stage.held.insert(subtask, 0).is_some() {
            // The subtask was restarted, and the credits that it had are never returned.
            *stage = Stage::new(limits, parallelism);
            stage.held.insert(subtask, 0);
        }
    }

    /// Forgets all stages and alarms, because the job restarts.
    pub fn reset(&self) {
        let mut all = self.0.lock();
        all.stages.clear();
        all.alarms.clear();
    }

    /// Sets the thresholds for pauses.
    pub fn set_thresholds(&self, thresholds: PressureThresholds) {
        self.0.lock().thresholds = thresholds;
    }

    /// Sets the pressure on resources that all stages share.
    pub fn set_surroundings(&self, surroundings: Surroundings) {
        self.0.lock().surroundings = surroundings;
    }

    /// Adds a function that is called with the name of a stage when its request for credit is refused. Further refusals
    /// are not reported until the stage has received credit again.
    pub fn on_refusal(&self, alarm: impl Fn(&str) + Send + Sync + 'static) {
        self.0.lock().alarms.push(Arc::new(alarm));
    }

    /// Requests credits to work on `n` records. Returns how many are granted; 0 means that the stage has to wait.
    pub fn request_credits(&self, stage: &str, n: u32) -> u32 {
        let mut all = self.0.lock();
        let is_full = |later: &Stage| later.queue() >= later.limits.trigger;
        let is_held = all.later_stages(stage).any(is_full);

        let requester = all.stage(stage);
        let granted = if is_held { 0 } else { requester.flow.request_credits(stage, n) };
        // Granted credits are spent immediately: the stage works on the records now.
        let spent = requester.flow.consume_credits(stage, granted).is_ok();
        let granted = if spent { granted } else { 0 };

        let was_refused = std::mem::replace(&mut requester.refused, granted == 0 && n > 0);
        if requester.refused && !was_refused {
            // An alarm may query the stages, so the lock must be released.
            let alarms = all.alarms.clone();
            drop(all);
            alarms.iter().for_each(|alarm| alarm(stage));
        }
        granted
    }

    /// Returns the credits of `n` records that the stage is done with. Returns how many were really in use.
    pub fn replenish_credits(&self, stage: &str, n: u32) -> u32 {
        self.0.lock().stage(stage).flow.replenish(stage, n)
    }

    /// Reports the work of one subtask of a stage.
    pub fn report(&self, stage: &str, subtask: u32, report: StageReport) {
        let mut all = self.0.lock();
        let stage = all.stage(stage);
        stage.held.insert(subtask, report.held);
        // A stage without records waits for no credit.
        stage.refused &= report.held > 0;

        let tried = report.done + report.failed;
        let latency = report.latency.as_secs_f64() * 1000.0;
        if tried > 0 {
            let failed = report.failed as f64 / tried as f64;
            stage.error_rate += SMOOTHING * (failed - stage.error_rate);
            stage.latency_ms += SMOOTHING * (latency - stage.latency_ms);
        } else if report.held > 0 {
            stage.latency_ms = stage.latency_ms.max(latency);
        }
    }

    /// Returns `true` if a stage should pause before its next request: it or a later stage is under pressure.
    pub fn should_throttle(&self, stage: &str) -> bool {
        !self.throttle_delay(stage).is_zero()
    }

    /// Returns how long a stage should pause before its next request for credit.
    pub fn throttle_delay(&self, stage: &str) -> Duration {
        let all = self.0.lock();
        let pressure = all.highest_pressure_from(stage);
        let thresholds = all.thresholds;

        Duration::from_millis(match pressure {
            p if p >= thresholds.critical => 5,
            p if p >= thresholds.high => 2,
            p if p >= thresholds.moderate => 1,
            _ => 0,
        })
    }

    /// Returns the statistics of all stages, in the order in which records pass them.
    pub fn stages(&self) -> Vec<StageStatus> {
        let all = self.0.lock();
        let mut stages: Vec<_> =
            all.stages.iter().map(|(name, stage)| stage.status(name, &all.surroundings)).collect();
        stages.sort_by_key(|stage| stage.kind);
        stages
    }
}

impl fmt::Debug for StageControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.stages()).finish()
    }
}

#[cfg(test)]
mod tests;
