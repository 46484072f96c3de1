//! Outages of brokers: the statistics of a client tell if any of them answers.

pub(crate) use crate::kit::outage::Outage;

use crate::kit::advice::OUTAGE_TIMEOUT;
use crate::kit::outage::ExternalSystem;
use rdkafka::Statistics;
use rdkafka::statistics::Broker;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::observe::SubtaskStats;

const KAFKA: ExternalSystem =
    ExternalSystem { name: "Kafka", no_server: "no broker of", timeout_option: OUTAGE_TIMEOUT };

/// Default for the longest outage that a running job waits for. A restart of a broker, or the election of new leaders,
/// takes less.
pub(crate) const DEFAULT_BROKER_TIMEOUT: Duration = Duration::from_secs(120);

/// Allowed values of `statistics.interval.ms`, in milliseconds. The outage timer runs on these statistics.
pub(crate) const STATISTICS_INTERVALS: RangeInclusive<u64> = 1..=10_000;

/// Explains the limits of [`STATISTICS_INTERVALS`] in an error.
pub(crate) const STATISTICS_PURPOSE: &str = "these statistics tell whether brokers answer";

/// A broker that leaves a request unanswered for longer than this counts as silent, even if it is connected.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

impl Outage {
    /// Creates the outage timer for the brokers at `servers`. The gauge and the subtask's statistics show its length.
    pub(crate) fn new(
        servers: &str,
        timeout: Duration,
        gauge: Gauge,
        stats: Option<Arc<SubtaskStats>>,
    ) -> Self {
        Outage::with_system(KAFKA, servers, timeout, gauge, stats)
    }

    /// Checks the statistics of a client: any broker that answers ends the outage.
    pub(crate) fn check_statistics(&self, statistics: &Statistics, why: &str) {
        if statistics.brokers.values().any(answers) {
            self.answered();
        } else {
            self.silent(why);
        }
    }
}

/// Returns `true` if a broker is connected and answers in time.
fn answers(broker: &Broker) -> bool {
    let has_answered = broker.rxidle <= ANSWER_LIMIT.as_micros() as i64;
    // An idle broker sends nothing either. But the connection to a coordinator may stay idle while all others fail.
    let is_idle = broker.waitresp_cnt == 0 && broker.source != "logical";
    broker.state == "UP" && (has_answered || is_idle)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(state: &str, waitresp_cnt: i64, rxidle: i64) -> Broker {
        Broker { state: state.to_owned(), waitresp_cnt, rxidle, ..Broker::default() }
    }

    #[test]
    fn a_broker_is_silent_if_it_leaves_requests_unanswered_but_not_if_it_has_none() {
        assert!(answers(&broker("UP", 1, 400_000)));
        assert!(answers(&broker("UP", 0, 99_000_000)));
        assert!(!answers(&broker("UP", 1, 9_000_000)));
        assert!(!answers(&broker("CONNECT", 0, 0)));
        assert!(!answers(&Broker { source: "logical".to_owned(), ..broker("UP", 0, 99_000_000) }));
    }

    #[test]
    fn the_error_after_the_timeout_names_the_brokers() {
        let outage = Outage::new("here:9092", Duration::ZERO, Gauge::default(), None);
        outage.unanswered(Duration::from_secs(1), "");
        std::thread::park_timeout(Duration::from_millis(5));
        outage.silent(": refused");
        let error = outage.timeout_error().expect("it lasts");
        let message = error.message();
        assert!(message.starts_with("no broker of here:9092 has answered for"), "{error}");
        assert!(
            message.ends_with(" s (.outage_timeout(..) is how long the job waits): refused"),
            "{error}"
        );
    }
}
