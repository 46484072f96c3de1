//! Combines the measurements of a pipeline stage into one pressure, with a name for each range.
//!
//! Queue, credit, latency, errors and shared resources have different units. Each is normalized to 0..=1 and weighted
//! by the stage's settings. The sum is named by half-open ranges, so that a dashboard, an alert and a throttle agree on
//! "high".

use serde::{Deserialize, Serialize};
use std::fmt;

/// The latency that counts as full pressure, in milliseconds.
const FULL_LATENCY_MS: f64 = 1000.0;

/// The name of a pressure; the ranges include their lower and exclude their upper end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum PressureLevel {
    /// Below 0.3.
    Healthy,
    /// From 0.3 to below 0.6.
    Moderate,
    /// From 0.6 to below 0.8.
    High,
    /// From 0.8.
    Critical,
}

impl PressureLevel {
    /// Returns the level of a pressure from 0 to 1. NaN counts as critical, because it was not measured.
    pub fn of(pressure: f64) -> Self {
        match pressure {
            p if p < 0.3 => Self::Healthy,
            p if p < 0.6 => Self::Moderate,
            p if p < 0.8 => Self::High,
            _ => Self::Critical,
        }
    }
}

impl fmt::Display for PressureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Healthy => "HEALTHY",
            Self::Moderate => "MODERATE PRESSURE",
            Self::High => "HIGH PRESSURE",
            Self::Critical => "CRITICAL PRESSURE",
        })
    }
}

/// The measurements of one stage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PressureSample {
    /// Share of the queue in use, 0 to 1; see [`queue_ratio`].
    pub queue: f64,
    /// Share of the credits in use, 0 to 1.
    pub credit: f64,
    /// Processing latency in milliseconds; a second or more is full pressure.
    pub latency_ms: f64,
    /// Share of the records that failed, 0 to 1.
    pub error_rate: f64,
    /// Share of the memory budget in use, 0 to 1.
    pub memory: f64,
    /// Share of the sent records that wait for credit of another subtask, 0 to 1.
    pub network: f64,
    /// Share of the memory for state in use, 0 to 1.
    pub state: f64,
    /// Share of the processor in use, 0 to 1.
    pub cpu: f64,
}

/// The weight of each measurement; only their proportions matter.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PressureWeights {
    /// Weight of the queue.
    pub queue: f64,
    /// Weight of the credits.
    pub credit: f64,
    /// Weight of the latency.
    pub latency: f64,
    /// Weight of the errors.
    pub error: f64,
    /// Weight of the memory.
    pub memory: f64,
    /// Weight of the network.
    pub network: f64,
    /// Weight of the state's memory.
    pub state: f64,
    /// Weight of the processor. A busy one alone is harmless.
    pub cpu: f64,
}

impl Default for PressureWeights {
    fn default() -> Self {
        Self {
            queue: 0.3,
            credit: 0.25,
            latency: 0.2,
            error: 0.15,
            memory: 0.1,
            network: 0.0,
            state: 0.0,
            cpu: 0.0,
        }
    }
}

/// Returns the share of a queue that is in use: `size / max(1, max)`, at most 1.
pub fn queue_ratio(size: usize, max: usize) -> f64 {
    (size as f64 / max.max(1) as f64).min(1.0)
}

/// Returns the weighted pressure of a sample, from 0 to 1.
///
/// Each measurement is clamped to 0..=1 first. NaN counts as zero, because it comes from a rate without any records. Without
/// any positive weight, the highest measurement decides.
pub fn combine(sample: &PressureSample, weights: &PressureWeights) -> f64 {
    let terms = [
        (unit(sample.queue), weights.queue),
        (unit(sample.credit), weights.credit),
        (unit(sample.latency_ms / FULL_LATENCY_MS), weights.latency),
        (unit(sample.error_rate), weights.error),
        (unit(sample.memory), weights.memory),
        (unit(sample.network), weights.network),
        (unit(sample.state), weights.state),
        (unit(sample.cpu), weights.cpu),
    ];

    let usable = |weight: f64| if weight.is_finite() { weight.max(0.0) } else { 0.0 };
    let total: f64 = terms.iter().map(|(_, weight)| usable(*weight)).sum();
    if total <= 0.0 {
        return terms.iter().map(|(pressure, _)| *pressure).fold(0.0, f64::max);
    }
    unit(terms.iter().map(|(pressure, weight)| pressure * (usable(*weight) / total)).sum())
}

fn unit(value: f64) -> f64 {
    // `clamp` would return NaN.
    if value.is_nan() { 0.0 } else { value.clamp(0.0, 1.0) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn ranges_are_half_open_and_named() {
        let cases = [
            (0.0, "HEALTHY"),
            (0.299_999, "HEALTHY"),
            (0.3, "MODERATE PRESSURE"),
            (0.6, "HIGH PRESSURE"),
            (0.799_999, "HIGH PRESSURE"),
            (0.8, "CRITICAL PRESSURE"),
            (1.0, "CRITICAL PRESSURE"),
            (f64::NAN, "CRITICAL PRESSURE"),
        ];
        for (pressure, name) in cases {
            assert_eq!(PressureLevel::of(pressure).to_string(), name, "{pressure}");
        }
        assert!(PressureLevel::Healthy < PressureLevel::Critical);
    }

    #[test]
    fn each_measurement_is_scaled_and_weighted() {
        let only = |queue, latency| PressureWeights {
            queue,
            latency,
            credit: 0.0,
            error: 0.0,
            memory: 0.0,
            ..PressureWeights::default()
        };
        let sample = PressureSample {
            queue: queue_ratio(500, 1000),
            latency_ms: 250.0,
            error_rate: 7.0,
            ..PressureSample::default()
        };
        assert_eq!(combine(&sample, &only(1.0, 0.0)), 0.5);
        assert_eq!(combine(&sample, &only(0.0, 1.0)), 0.25);
        assert_eq!(combine(&sample, &only(2.0, 2.0)), 0.375);
        assert_eq!(combine(&sample, &only(0.0, 0.0)), 1.0, "the highest measurement decides");
        assert_eq!(queue_ratio(3, 0), 1.0);
    }

    proptest! {
        #[test]
        fn always_within_the_unit_range(v in prop::array::uniform16(any::<f64>())) {
            let sample = PressureSample {
                queue: v[0], credit: v[1], latency_ms: v[2], error_rate: v[3], memory: v[4],
                network: v[10], state: v[11], cpu: v[12],
            };
            let weights = PressureWeights {
                queue: v[5], credit: v[6], latency: v[7], error: v[8], memory: v[9],
                network: v[13], state: v[14], cpu: v[15],
            };
            prop_assert!((0.0..=1.0).contains(&combine(&sample, &weights)));
        }
    }
}
