//! Measures for how long an external system has not answered. Reports it in the log, in a metric and on the dashboard,
//! and decides when the job has waited long enough.

use super::advice::Advice;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tidegate_engine::error::Error;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::observe::SubtaskStats;
use tidegate_engine::sync::Mutex;

/// Shorter outages are normal and not reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// Interval of the reports during an outage.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// The words for a system in messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExternalSystem {
    /// The subject of log messages, such as `Kafka`.
    pub(crate) name: &'static str,
    /// Precedes the address in the error after the timeout, such as `no broker of`.
    pub(crate) no_server: &'static str,
    /// The option that sets the timeout.
    pub(crate) timeout_option: Advice,
}

/// Measures one outage and decides when to report it. The caller passes the time, so tests need no clock.
#[derive(Debug, Default)]
struct OutageTimer {
    since: Option<Duration>,
    last_report: Option<Duration>,
    why: String,
}

/// The message that the caller must log.
#[derive(Debug, PartialEq, Eq)]
enum OutageReport {
    /// Nothing to report.
    Nothing,
    /// The outage continues; it has lasted this long.
    Lasts(Duration),
    /// The outage has ended; it lasted this long.
    Over(Duration),
}

impl OutageTimer {
    /// Starts the outage with a request that has waited for an answer for some time.
    fn extend_by(&mut self, waited: Duration, now: Duration, why: &str) -> OutageReport {
        self.since.get_or_insert(now.saturating_sub(waited));
        self.extend(now, why)
    }

    fn extend(&mut self, now: Duration, why: &str) -> OutageReport {
        let since = *self.since.get_or_insert(now);
        // Keep the last known reason for the final error.
        if !why.is_empty() {
            why.clone_into(&mut self.why);
        }

        let lasts = now.saturating_sub(since);
        let due = self.last_report.map_or(since + REPORT_AFTER, |last| last + REPORT_EVERY);
        if now < due {
            return OutageReport::Nothing;
        }
        self.last_report = Some(now);
        OutageReport::Lasts(lasts)
    }

    fn end(&mut self, now: Duration) -> OutageReport {
        let ended = std::mem::take(self);
        match (ended.since, ended.last_report) {
            (Some(since), Some(_)) => OutageReport::Over(now.saturating_sub(since)),
            // Without an earlier warning, the end of the outage isn't reported either.
            _ => OutageReport::Nothing,
        }
    }

    fn length(&self, now: Duration) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }
}

/// Outage of the system that one subtask uses. Clones share it.
#[derive(Clone)]
pub(crate) struct Outage(Arc<Shared>);

struct Shared {
    system: ExternalSystem,
    servers: String,
    /// [`Duration::MAX`] if the connector limits the wait by other means.
    timeout: Duration,
    /// Shows the length of the outage, in seconds.
    gauge: Gauge,
    stats: Option<Arc<SubtaskStats>>,
    epoch: Instant,
    silence: Mutex<OutageTimer>,
    /// Length of the outage in milliseconds, 0 if the system answers. Atomic, because readers check it in every turn.
    millis: AtomicU64,
}

impl fmt::Debug for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outage({} ms)", self.0.millis.load(Relaxed))
    }
}

impl Outage {
    /// Creates the outage timer for a system at `servers`. The gauge and the subtask's statistics show its length.
    pub(crate) fn with_system(
        system: ExternalSystem,
        servers: &str,
        timeout: Duration,
        gauge: Gauge,
        stats: Option<Arc<SubtaskStats>>,
    ) -> Self {
        Outage(Arc::new(Shared {
            system,
            servers: servers.to_owned(),
            timeout,
            gauge,
            stats,
            epoch: Instant::now(),
            silence: Mutex::default(),
            millis: AtomicU64::new(0),
        }))
    }

    fn change(
        &self,
        change: impl FnOnce(&mut OutageTimer, Duration) -> OutageReport,
    ) -> OutageReport {
        let Shared { gauge, stats, epoch, silence, millis, .. } = &*self.0;
        let mut silence = silence.lock();
        let now = epoch.elapsed();
        let report = change(&mut silence, now);

        let length = silence.length(now);
        let before = millis.swap(length.as_millis() as u64, Relaxed);
        // `stats` is shared: a healthy client must not reset the outage that another client reports.
        if before > 0 || !length.is_zero() {
            gauge.set(length.as_secs_f64());
            if let Some(stats) = stats {
                stats.silence_ms.store(length.as_millis() as u64, Relaxed);
            }
        }
        report
    }

    /// Ends the outage, because the system has answered.
    pub(crate) fn answered(&self) {
        if let OutageReport::Over(lasted) = self.change(OutageTimer::end) {
            let Shared { system, servers, .. } = &*self.0;
            tracing::info!(servers, ?lasted, "{} answers again", system.name);
        }
    }

    /// Starts or extends the outage. `why` is appended to the warning; it is empty if no reason is known.
    pub(crate) fn silent(&self, why: &str) {
        self.unanswered(Duration::ZERO, why);
    }

    /// Starts or extends the outage like [`Outage::silent`]. A request has already waited for an answer.
    pub(crate) fn unanswered(&self, waited: Duration, why: &str) {
        let report = self.change(|silence, now| silence.extend_by(waited, now, why));
        if let OutageReport::Lasts(lasts) = report {
            let Shared { system, servers, timeout, .. } = &*self.0;
            let timeout = (*timeout < Duration::MAX).then(|| tracing::field::debug(timeout));
            tracing::warn!(
                servers,
                ?lasts,
                timeout,
                "{} doesn't answer; the job waits{why}",
                system.name
            );
        }
    }

    /// Returns the addresses of the system.
    pub(crate) fn servers(&self) -> &str {
        &self.0.servers
    }

    /// Returns `true` if the system has not answered for some time.
    pub(crate) fn lasts(&self) -> bool {
        self.0.millis.load(Relaxed) > 0
    }

    /// Returns the time for which the job waits.
    pub(crate) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Fails if the outage has exceeded the timeout. `action` completes the sentence "could not ..".
    pub(crate) fn check(&self, action: impl fmt::Display) -> Result<(), Error> {
        match self.timeout_error() {
            Some(error) => {
                Err(Error::external(format_args!("could not {action}: {}", error.message())))
            }
            None => Ok(()),
        }
    }

    /// Returns the error that ends the job if the outage has exceeded the timeout.
    pub(crate) fn timeout_error(&self) -> Option<Error> {
        let Shared { system, servers, timeout, silence, millis, .. } = &*self.0;
        let lasts = Duration::from_millis(millis.load(Relaxed));
        if lasts <= *timeout {
            return None;
        }

        let silence = silence.lock();
        Some(Error::external(format_args!(
            "{} {servers} has answered for {} s ({} is how long the job waits){}",
            system.no_server,
            lasts.as_secs(),
            system.timeout_option,
            silence.why
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: ExternalSystem = ExternalSystem {
        name: "the shop",
        no_server: "no till at",
        timeout_option: Advice(".patience(..)"),
    };

    fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn an_outage_is_reported_after_three_seconds_and_then_at_intervals() {
        let mut silence = OutageTimer::default();
        assert_eq!(silence.extend(s(10), ": refused"), OutageReport::Nothing);
        assert_eq!(silence.extend(s(12), ""), OutageReport::Nothing);
        assert_eq!(silence.extend(s(13), ""), OutageReport::Lasts(s(3)));
        assert_eq!(silence.why, ": refused", "an empty reason does not replace it");
        assert_eq!(silence.extend(s(42), ""), OutageReport::Nothing);
        assert_eq!(silence.extend(s(43), ""), OutageReport::Lasts(s(33)));
        assert_eq!(silence.length(s(50)), s(40));
        assert_eq!(silence.end(s(50)), OutageReport::Over(s(40)));
        assert_eq!(silence.end(s(51)), OutageReport::Nothing);
        silence.extend(s(60), "");
        assert_eq!(silence.end(s(61)), OutageReport::Nothing, "a short outage was never reported");
        assert_eq!(silence.length(s(70)), s(0));
    }

    #[test]
    fn an_outage_is_an_error_only_after_the_timeout() {
        let gauge = Gauge::default();
        let outage = Outage::with_system(SHOP, "here:80", Duration::ZERO, gauge.clone(), None);
        assert!(outage.timeout_error().is_none());
        outage.silent(": refused");
        std::thread::park_timeout(Duration::from_millis(5));
        assert!(!outage.lasts());
        outage.silent("");
        assert!(outage.lasts());
        let error = outage.timeout_error().expect("it lasts");
        assert_eq!(
            error.message(),
            "no till at here:80 has answered for 0 s (.patience(..) is how long the job waits): refused"
        );
        assert!(gauge.get() > 0.0);
        outage.answered();
        assert!(outage.timeout_error().is_none());
        assert_eq!(gauge.get(), 0.0);
    }

    #[test]
    fn an_outage_includes_the_wait_for_the_answer_before() {
        let mut silence = OutageTimer::default();
        let waited = silence.extend_by(s(12), s(100), "");
        assert_eq!(waited, OutageReport::Lasts(s(12)));
        silence.extend_by(s(20), s(108), "");
        assert_eq!(silence.length(s(108)), s(20));
    }
}
