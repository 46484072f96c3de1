//! Describes the pipeline stage that holds the others back, in one sentence.

use super::{Stage, StageControl, StageKind};
use std::cmp::Reverse;

/// The share of its trigger below which a stage no longer counts as full after it has held back others.
const DRAINED_SHARE: f64 = 0.5;
/// The share of a gateway's queue above which records are waiting for its rate limit.
const WAITING_SHARE: f64 = 0.05;

impl StageControl {
    /// Returns a sentence about the stage that currently holds the others back. `None` if no stage has reached its limit
    /// or waits for another system.
    ///
    /// ```
    /// use tidegate::operator::StageControl;
    /// use tidegate::pipeline::{StageKind, StageLimits, StageReport};
    ///
    /// let control = StageControl::default();
    /// control.join("orders", 0, 1, StageLimits::of(StageKind::FinalSink));
    /// assert_eq!(control.root_cause(), None);
    /// control.report("orders", 0, StageReport { held: 2400, ..StageReport::default() });
    /// let cause = control.root_cause().expect("it is full");
    /// assert_eq!(cause, "'orders' holds the pipeline back: 2400 records wait for their acknowledgement.");
    /// ```
    pub fn root_cause(&self) -> Option<String> {
        let (name, why) = self.full_stage()?;
        Some(format!("'{name}' holds the pipeline back: {why}."))
    }

    /// Returns the name of the stage that holds the others back, and the reason.
    pub fn full_stage(&self) -> Option<(String, String)> {
        let all = self.0.lock();
        let mut stages: Vec<(StageKind, &str, &Stage)> = Vec::new();
        for (name, stage) in &all.stages {
            stages.extend(stage.limits.kind.map(|kind| (kind, name.as_str(), stage)));
        }
        // Stages before a full one fill up because of it, so the last full one is the cause.
        stages.sort_by_key(|(kind, ..)| Reverse(*kind));

        let is_full = |kind, stage: &Stage| {
            // A stage that holds back others drains a little before they ask again.
            let holds =
                stages.iter().any(|(other_kind, _, other)| *other_kind < kind && other.refused);
            let share = if holds { DRAINED_SHARE } else { 1.0 };
            let waits =
                kind == StageKind::Gateway && !stage.refused && stage.queue() >= WAITING_SHARE;
            waits || stage.queue() >= stage.limits.trigger * share
        };
        let (kind, name, stage) = stages.iter().find(|(kind, _, stage)| is_full(*kind, stage))?;

        let held: usize = stage.held.values().sum();
        let why = match kind {
            StageKind::Gateway => "more records come than it may let pass".to_owned(),
            // These wait for the processor, or for an operator that isn't a pipeline stage.
            StageKind::KeyGen | StageKind::Ingress => return None,
            StageKind::AsyncEgress => {
                let seconds = stage.latency_ms / 1000.0;
                format!("{held} calls wait for an answer, which takes {seconds:.1} s")
            }
            StageKind::FinalSink => format!("{held} records wait for their acknowledgement"),
        };
        Some(((*name).to_owned(), why))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{StageLimits, StageReport};
    use super::*;
    use std::time::Duration;

    fn report(held: usize, latency: Duration) -> StageReport {
        StageReport { held, latency, ..StageReport::default() }
    }

    #[test]
    fn the_last_full_stage_is_the_cause_and_a_gateway_only_while_it_has_credit() {
        let control = StageControl::default();
        let kinds = [
            ("gateway", StageKind::Gateway),
            ("prices", StageKind::AsyncEgress),
            ("table", StageKind::FinalSink),
        ];
        for (name, kind) in kinds {
            control.join(name, 0, 1, StageLimits::of(kind));
        }
        let names = |name: &str| {
            let cause = control.root_cause().unwrap_or_default();
            assert!(cause.starts_with(&format!("'{name}' ")), "{cause}");
            cause
        };
        control.request_credits("gateway", 1);
        control.report("gateway", 0, report(900, Duration::ZERO));
        names("gateway");
        control.report("prices", 0, report(2800, Duration::from_secs(3)));
        let cause = names("prices");
        assert!(cause.contains("2800 calls") && cause.contains("3.0 s"), "{cause}");
        control.request_credits("gateway", 1);
        control.report("prices", 0, report(2600, Duration::ZERO));
        names("prices");
        control.report("prices", 0, report(10, Duration::ZERO));
        control.request_credits("gateway", 1);
        names("gateway");
        control.report("gateway", 0, report(0, Duration::ZERO));
        assert_eq!(control.root_cause(), None);
    }
}
