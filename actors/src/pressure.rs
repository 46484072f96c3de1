//! Measures the back pressure of a job's vertices, and throttles its sources if necessary.
//!
//! Credits already limit the records in flight: a vertex that can't keep up stops its producers, hop by hop, up to
//! the sources. Credits don't cover other problems, such as full memory or an operator whose records fail.
//! [`PressureMonitor`] measures all of them from the subtasks' metrics and decides. [`BackPressureController`] is the
//! actor that calls it and sends its decisions to the sources.
//!
//! [`diagnose`] names the bottleneck, for users who want to know why a job is slow. [`measure_load`] computes the cores that
//! it needs, for the autoscaler.

mod arrivals;
mod backlog;
mod controller;
mod diagnosis;
mod failures;
mod handle;
mod late;
mod load;
mod monitor;
mod reason;
mod rejections;
mod share;
mod topology;

pub(crate) use arrivals::Arrivals;
pub use arrivals::Bursts;
pub(crate) use backlog::BacklogWatch;
pub use controller::{BackPressureController, PressureBoard};
pub(crate) use diagnosis::diagnose_with_obstacle;
pub use diagnosis::{Interval, blame_stage, diagnose};
pub(crate) use failures::add_lost_file;
pub use failures::{add_checkpoints, diagnose_end};
pub use handle::BackPressureHandle;
pub(crate) use late::LateWatch;
pub use load::{JobLoad, PartitionLimit, measure_load};
pub use monitor::{Decision, Measured, PressureMonitor, Tick};
pub use reason::{Bottleneck, Diagnosis, SteadyDiagnosis};
pub(crate) use rejections::RejectionWatch;
pub use topology::JobTopology;

use std::time::Duration;
use tidegate_engine::constants::{CRITICAL_PRESSURE, HIGH_PRESSURE, LOCAL_MONITORING_INTERVAL};
use tidegate_engine::flow::PressureWeights;

/// Conditions for throttling sources, in addition to credits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ThrottlePolicy {
    /// Sources are never throttled.
    Off,
    /// Sources are throttled while memory use or the error rate of a vertex after them is critical.
    #[default]
    OnCritical,
}

/// The settings of the back-pressure controller.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PressureSettings {
    /// Time between two measurements.
    pub interval: Duration,
    /// Weights of the measurements in a vertex's pressure.
    pub weights: PressureWeights,
    /// Conditions for throttling sources.
    pub throttle: ThrottlePolicy,
    /// Share of memory or errors from which on sources are throttled.
    pub critical: f64,
    /// Share below which they are released.
    pub high: f64,
}

impl Default for PressureSettings {
    fn default() -> Self {
        PressureSettings {
            interval: LOCAL_MONITORING_INTERVAL,
            weights: VERTEX_WEIGHTS,
            throttle: ThrottlePolicy::default(),
            critical: CRITICAL_PRESSURE,
            high: HIGH_PRESSURE,
        }
    }
}

/// The weights of a vertex. A blocked vertex (full queue, no credit, no progress) reaches 0.85, which is critical,
/// even without errors and with free memory.
pub const VERTEX_WEIGHTS: PressureWeights = PressureWeights {
    queue: 0.35,
    credit: 0.35,
    latency: 0.15,
    error: 0.1,
    memory: 0.05,
    network: 0.0,
    state: 0.0,
    cpu: 0.0,
};
