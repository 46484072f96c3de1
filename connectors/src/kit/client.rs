//! Repeats the calls to an external system. A connector only says whether a failure is an outage, a conflict or final.

use super::outage::Outage;
use crossbeam_channel::{Receiver, RecvTimeoutError, TryRecvError};
use std::convert::Infallible;
use std::fmt::Display;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, ErrorKind, Result};
use tidegate_engine::hash::random;

/// Most faults are one lost connection, so the second try follows soon.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A job goes on about this long after its system is back.
pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The most time of a failed call that counts as an outage: that of one request with its retries. A longer call had answers,
/// like the scan of a large table.
const MAX_SILENCE_OF_CALL: Duration = Duration::from_secs(60);

/// Returns the delay before a try that follows `retries` earlier repetitions. It varies by a quarter, so that subtasks that
/// have failed together don't come back together.
pub(crate) fn retry_delay(retries: u32) -> Duration {
    let doubled = FIRST_RETRY_DELAY.saturating_mul(2_u32.saturating_pow(retries));
    let percent = 75 + (random() % 51) as u32;
    doubled.min(MAX_RETRY_DELAY) * percent / 100
}

/// The meaning of a failure for the next try.
pub(crate) enum Fault {
    /// The system is down. The call has waited for an answer during `silence`.
    Outage { silence: Duration, reason: Option<String> },
    /// Others are in the way. The log gets the first `warning`.
    Conflict { warning: Option<String> },
    /// Another try would fail, too.
    Final,
}

/// The failure of a call.
pub(crate) trait CallFailure: From<Error> {
    /// Returns its meaning, if the call has failed after the time `took`.
    fn fault(&self, took: Duration) -> Fault;
}

impl CallFailure for Error {
    fn fault(&self, took: Duration) -> Fault {
        if self.kind() != ErrorKind::External {
            return Fault::Final;
        }
        Fault::Outage { silence: took.min(MAX_SILENCE_OF_CALL), reason: Some(self.to_string()) }
    }
}

/// The calls of one subtask to one system, for a thread that may block.
#[derive(Clone)]
pub(crate) struct Client {
    pub outage: Outage,
    /// Disconnected once the subtask has ended.
    pub closed: Receiver<Infallible>,
}

impl Client {
    /// Repeats a call until it succeeds, the timeout of outages is over, or the subtask ends. `action` completes the sentence
    /// "could not ..".
    pub fn run<R, F: CallFailure>(
        &self,
        action: impl Display,
        mut call: impl FnMut() -> Result<R, F>,
    ) -> Result<R, F> {
        let first_try = Instant::now();
        let mut retries = 0;

        loop {
            let began = Instant::now();
            let result = call();
            let fault = result.as_ref().err().map(|failure| failure.fault(began.elapsed()));
            if !matches!(fault, Some(Fault::Outage { .. })) {
                self.outage.answered();
            }

            match fault {
                Some(Fault::Outage { silence, reason }) => {
                    let why = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
                    self.outage.unanswered(silence, &why);
                    self.outage.check(&action)?;
                }
                Some(Fault::Conflict { warning })
                    if first_try.elapsed() < self.outage.timeout() =>
                {
                    if let (0, Some(warning)) = (retries, warning) {
                        let address = self.outage.servers();
                        tracing::warn!(%address, "could not {action}, retrying: {warning}");
                    }
                }
                _ => return result,
            }

            if self.pause(retry_delay(retries)).is_err() {
                return result;
            }
            retries += 1;
        }
    }

    /// Waits for a while. Fails as soon as the subtask has ended.
    pub fn pause(&self, time: Duration) -> Result {
        pause(&self.closed, time)
    }

    pub fn is_closed(&self) -> bool {
        self.closed.try_recv() == Err(TryRecvError::Disconnected)
    }
}

/// Waits for a while. Fails as soon as `closed` is disconnected.
pub(super) fn pause(closed: &Receiver<Infallible>, time: Duration) -> Result {
    match closed.recv_timeout(time) {
        Err(RecvTimeoutError::Timeout) => Ok(()),
        _ => Err(subtask_ended()),
    }
}

pub(super) fn subtask_ended() -> Error {
    Error::cancelled("the subtask has ended")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::advice::OUTAGE_TIMEOUT;
    use crate::kit::outage::ExternalSystem;
    use crossbeam_channel::{bounded, never};
    use tidegate_engine::metrics::Gauge;

    fn client(timeout: Duration, closed: Receiver<Infallible>) -> Client {
        let shop = ExternalSystem {
            name: "the shop",
            no_server: "no till at",
            timeout_option: OUTAGE_TIMEOUT,
        };
        Client {
            outage: Outage::with_system(shop, "here:80", timeout, Gauge::default(), None),
            closed,
        }
    }

    #[test]
    fn only_an_outage_is_tried_again() {
        let client = client(Duration::MAX, never());
        let mut results =
            [Err(Error::external("down")), Ok(7), Err(Error::user("wrong"))].into_iter();

        assert_eq!(client.run("pay", || results.next().unwrap()), Ok(7));
        assert_eq!(client.run("pay", || results.next().unwrap()), Err(Error::user("wrong")));
        assert!(!client.outage.lasts());
    }

    #[test]
    fn the_timeout_and_the_end_of_the_subtask_end_the_tries() {
        let down = || Err::<(), _>(Error::external("down"));
        let error = client(Duration::ZERO, never()).run("pay", down).unwrap_err();
        assert!(error.message().starts_with("could not pay: no till at here:80"), "{error}");

        let (_, closed) = bounded(0);
        assert_eq!(client(Duration::MAX, closed).run("pay", down), down());
    }

    #[test]
    fn delays_double_up_to_a_limit() {
        for (retries, millis) in [(0, 37..=62), (2, 150..=250), (u32::MAX, 1500..=2500)] {
            assert!(millis.contains(&retry_delay(retries).as_millis()));
        }
    }
}
