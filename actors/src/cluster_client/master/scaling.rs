//! A master's work for the autoscaler: measures the job's load, and adds the decisions to its events.

use crate::cluster_client::ScalingOrder;
use crate::monitoring::journal::EventKind;
use crate::monitoring::telemetry::Telemetry;
use crate::pressure::{JobLoad, measure_load};
use std::time::Duration;

/// The latest order of the autoscaler, and the latest load.
#[derive(Default)]
pub(super) struct Scaling {
    order: Option<ScalingOrder>,
    /// The uptime of the metrics from which `load` is computed.
    measured_ms: u64,
    load: Option<JobLoad>,
}

impl Scaling {
    /// Stores an order, and adds a new decision to the job's events.
    pub fn set_order(&mut self, order: Option<ScalingOrder>, telemetry: &Telemetry) {
        let known = self.order.take().and_then(|order| order.decision);
        let decision = order.as_ref().and_then(|order| order.decision.as_ref());
        if decision != known.as_ref()
            && let Some((_, text)) = decision
        {
            telemetry.journal.add(EventKind::Status, format!("autoscaler: {text}"), None);
        }
        self.order = order;
    }

    /// Returns the job's load. It is computed once for each interval of metrics.
    pub fn load(&mut self, telemetry: &Telemetry) -> Option<JobLoad> {
        let window = Duration::from_millis(self.order.as_ref()?.window_ms);
        let latest = telemetry.live.latest().uptime_ms;
        if std::mem::replace(&mut self.measured_ms, latest) != latest {
            self.load = measure_load(&telemetry.job, &telemetry.live.history(), window);
        }
        self.load.clone()
    }
}
