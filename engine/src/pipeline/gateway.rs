//! The pipeline stage that limits the rate at which records enter a pipeline.

use super::buffered::Work;
use super::check_limit;
use crate::build::OpenContext;
use crate::error::Result;
use crate::flow::{RateLimiter, StageKind, StageLimits};
use crate::metrics::Counter;
use crate::time::Timestamp;
use std::time::Duration;

/// The settings of a gateway.
///
/// ```
/// use tidegate::pipeline::*;
/// use tidegate::{prelude::*, testing};
///
/// let gateway = Gateway::new().max_requests_per_second(200.0).max_concurrent_requests(10);
/// let output = testing::run(1, |env| env.source("orders", Values::new(0..30)).gateway(gateway))?;
/// assert_eq!(output.len(), 30);
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Gateway {
    rate: f64,
    at_once: usize,
    slow: Duration,
    limits: StageLimits,
}

impl Default for Gateway {
    fn default() -> Self {
        Gateway::new()
    }
}

impl Gateway {
    /// Allows 1,000 records a second, at most 100 of them in one turn, and queues up to 1,000.
    pub fn new() -> Self {
        Gateway {
            rate: 1000.0,
            at_once: 100,
            slow: Duration::from_millis(100),
            limits: StageLimits::of(StageKind::Gateway),
        }
    }

    /// Sets the maximum rate of each subtask, in records per second.
    pub fn max_requests_per_second(mut self, records: f64) -> Self {
        self.rate = records;
        self
    }

    /// Sets the maximum number of records that pass in one turn, before later stages have had their turn.
    pub fn max_concurrent_requests(mut self, records: usize) -> Self {
        self.at_once = records;
        self
    }

    /// Sets the size of the queue. From 70 % on, input stops.
    pub fn max_queue_size(mut self, records: u32) -> Self {
        self.limits.buffer = records;
        self
    }

    /// Sets the time in the queue from which on a record counts as slow, in the metric `slow.records`.
    pub fn slow_processing_threshold(mut self, time: Duration) -> Self {
        self.slow = time;
        self
    }

    /// Sets the weights of the measurements, and the share of the queue from which on input stops.
    pub fn limits(mut self, limits: StageLimits) -> Self {
        self.limits = limits;
        self
    }
}

/// Emits records as fast as the settings allow.
#[derive(Clone)]
pub(super) struct GatewayWork {
    settings: Gateway,
    limiter: Option<(Timestamp, RateLimiter)>,
    slow: Option<Counter>,
}

impl GatewayWork {
    pub(super) fn new(settings: Gateway) -> Self {
        GatewayWork { settings, limiter: None, slow: None }
    }
}

impl<T: 'static> Work<T> for GatewayWork {
    type Out = T;

    fn limits(&self, name: &str) -> Result<StageLimits> {
        let Gateway { rate, at_once, limits, .. } = &self.settings;
        check_limit(name, "max_requests_per_second", *rate)?;
        check_limit(name, "max_concurrent_requests", *at_once as f64)?;
        check_limit(name, "max_queue_size", f64::from(limits.buffer))?;
        Ok(*limits)
    }

    fn open(&mut self, context: &mut OpenContext<'_>) -> Result {
        self.slow = Some(context.metrics().counter("slow.records"));
        Ok(())
    }

    fn most_in_a_turn(&self) -> usize {
        self.settings.at_once
    }

    fn allowance(&mut self, now: Timestamp, emitted: u64) -> (usize, Duration) {
        let rate = self.settings.rate;
        let (start, limiter) = self
            .limiter
            .get_or_insert_with(|| (now, RateLimiter::new(rate, Duration::ZERO, emitted).prompt()));
        let allowed = limiter.allowance(start.until(now), emitted);
        (allowed, limiter.pause())
    }

    fn work(&mut self, _: Timestamp, record: T, waited: Duration) -> Result<Option<T>> {
        if waited > self.settings.slow
            && let Some(slow) = &self.slow
        {
            slow.add(1);
        }
        Ok(Some(record))
    }
}
