//! The handle with which programs use the back-pressure controller of a running job.

use super::PressureBoard;
use crate::monitoring::live_board::LiveBoard;
use std::time::Duration;
use tidegate_engine::flow::{
    PipelineStatus, PressureLevel, PressureThresholds, StageControl, StageStatus,
};

/// A handle to the [`BackPressureController`](super::BackPressureController) of a job in this process. Clones share the
/// controller.
///
/// The stages of [`pipeline`](tidegate_engine::pipeline) use the same credits. Your code can join them under any name.
///
/// ```
/// use tidegate::prelude::*;
///
/// let env = StreamEnv::with_parallelism(1);
/// env.source("clicks", Generator::unbounded(|n| n)).sink("nowhere", tidegate::connectors::BlackHole);
/// let job = env.start("clicks")?;
/// let control = job.back_pressure();
///
/// let granted = control.request_credits("my own stage", 10);
/// assert_eq!(granted, 10);
/// control.replenish_credits("my own stage", granted);
/// assert!(!control.should_throttle("my own stage"));
/// assert_eq!(control.pipeline_status().stages[0].name, "my own stage");
/// job.cancel();
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct BackPressureHandle {
    pub(crate) stages: StageControl,
    pub(crate) board: PressureBoard,
    pub(crate) live: LiveBoard,
}

impl BackPressureHandle {
    /// Requests credits for `n` records of a pipeline stage. Returns the granted credits; 0 means pressure: retry after
    /// a delay.
    pub fn request_credits(&self, stage: &str, n: u32) -> u32 {
        self.stages.request_credits(stage, n)
    }

    /// Gives back the credits of `n` records that a pipeline stage has processed. Returns the number of credits that
    /// were in use.
    pub fn replenish_credits(&self, stage: &str, n: u32) -> u32 {
        self.stages.replenish_credits(stage, n)
    }

    /// Returns `true` if a pipeline stage should pause before its next request.
    pub fn should_throttle(&self, stage: &str) -> bool {
        self.stages.should_throttle(stage)
    }

    /// Returns the recommended delay of a pipeline stage before its next request.
    pub fn throttle_delay(&self, stage: &str) -> Duration {
        self.stages.throttle_delay(stage)
    }

    /// Sets the pressures from which on pipeline stages pause.
    pub fn set_thresholds(&self, thresholds: PressureThresholds) {
        self.stages.set_thresholds(thresholds);
    }

    /// Returns the pressure of all pipeline stages and vertices, and its cause. The former come first, in the order in
    /// which records pass them, with current metrics. The metrics of vertices are those of the last interval.
    pub fn pipeline_status(&self) -> PipelineStatus {
        let mut stages = self.stages.stages();
        stages.extend(self.board.latest().into_iter().map(|report| StageStatus {
            name: report.vertex,
            kind: None,
            pressure: report.pressure,
            level: report.level,
            queue: report.sample.queue,
            latency_ms: report.sample.latency_ms,
            error_rate: report.sample.error_rate,
            credits: None,
            refused: false,
        }));
        let pressure = stages.iter().map(|stage| stage.pressure).fold(0.0, f64::max);

        // Pipeline stages know their cause immediately. The diagnosis covers all operators, but waits until a cause
        // has lasted.
        let diagnosis = &self.live.latest().diagnosis;
        let root_cause =
            self.stages.root_cause().or_else(|| diagnosis.problem.then(|| diagnosis.text.clone()));
        PipelineStatus { pressure, level: PressureLevel::of(pressure), stages, root_cause }
    }
}
