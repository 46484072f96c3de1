//! The connection of one subtask to a store: made when it is needed, and again after each failure.

use super::advice::OUTAGE_TIMEOUT;
use super::client::{CallFailure, Client, Fault};
use super::deadline::{self, NoAnswer};
use super::late_type::LateType;
use super::outage::{ExternalSystem, Outage};
use crossbeam_channel::{Receiver, never};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Gauge;
use tidegate_engine::observe::SubtaskStats;

/// Long enough for a restart or a failover of most systems.
pub(super) const DEFAULT_OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// A job that doesn't wait for a system that is down still lets it work for this long.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A call that is given up has outlasted the timeout for outages, so no retry runs beside it.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(100);

/// An external system with a blocking client. All methods that take or return a connection run on a separate thread.
///
/// [`Error::external`] means an outage: the kit drops the connection, and tries again with a new one. Any other error fails
/// the attempt. So does a call that takes longer than the timeout for outages.
pub trait Connect: Send + Sync + 'static {
    /// The name of the system in the log, such as `Redis`.
    const SYSTEM: &'static str;

    /// The connection of one subtask.
    type Connection: Send + 'static;

    /// Returns the address for messages, without any secret.
    fn address(&self) -> String;

    /// Connects, and checks the login and the table. It must change nothing. A job doesn't start if its first call fails.
    fn connect(&self) -> Result<Self::Connection>;
}

/// The reason why a call has no result.
pub(super) enum Failure {
    NoAnswer(Duration),
    Error(Error),
    /// The caller wants no further try.
    Final(Error),
}

impl From<NoAnswer> for Failure {
    fn from(NoAnswer(waited): NoAnswer) -> Self {
        Failure::NoAnswer(waited)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Error(error)
    }
}

impl CallFailure for Failure {
    fn fault(&self, took: Duration) -> Fault {
        match self {
            Failure::NoAnswer(_) => Fault::Outage { silence: took, reason: None },
            Failure::Error(error) => error.fault(took),
            Failure::Final(_) => Fault::Final,
        }
    }
}

/// A system with its present connection.
pub(super) struct Link<C: Connect> {
    system: Arc<C>,
    connection: Option<C::Connection>,
    pub client: Client,
}

impl<C: Connect> Link<C> {
    /// Creates a link whose outages only the log shows, as there is no subtask yet.
    pub fn new(system: &Arc<C>, timeout: Duration) -> Self {
        Link::shown_in(system, timeout, Gauge::default(), None)
    }

    pub fn shown_in(
        system: &Arc<C>,
        timeout: Duration,
        gauge: Gauge,
        stats: Option<Arc<SubtaskStats>>,
    ) -> Self {
        let words = ExternalSystem {
            name: C::SYSTEM,
            no_server: "no server at",
            timeout_option: OUTAGE_TIMEOUT,
        };
        let outage = Outage::with_system(words, &system.address(), timeout, gauge, stats);
        Link {
            system: system.clone(),
            connection: None,
            client: Client { outage, closed: never() },
        }
    }

    /// Ends all waits once `closed` is disconnected.
    pub fn end_with(&mut self, closed: Receiver<Infallible>) {
        self.client.closed = closed;
    }

    /// Does some work with a new connection. It is also closed on the other thread, as some clients refuse that inside of a
    /// runtime.
    pub fn call_alone<R: Send + 'static>(
        &self,
        work: impl FnOnce(&C, &mut C::Connection) -> Result<R> + Send + 'static,
    ) -> Result<R, Failure> {
        self.within_timeout(|system| work(system, &mut system.connect()?))
    }

    /// Connects once, before the job starts.
    pub fn check(&self) -> Result {
        self.call_alone(|_, _| Ok(())).map_err(|failure| self.explain(failure))
    }

    /// Does some work with the present connection.
    pub fn call<R: Send + 'static>(
        &mut self,
        work: impl FnOnce(&C, &mut C::Connection) -> Result<R> + Send + 'static,
    ) -> Result<R, Failure> {
        let open = self.connection.take();
        let (result, connection) = self.within_timeout(|system| {
            let mut connection = open.map_or_else(|| system.connect(), Ok)?;
            Ok((work(system, &mut connection)?, connection))
        })?;

        self.connection = Some(connection);
        Ok(result)
    }

    fn within_timeout<R: Send + 'static>(
        &self,
        work: impl FnOnce(&C) -> Result<R> + Send + 'static,
    ) -> Result<R, Failure> {
        let system = self.system.clone();
        let timeout =
            self.client.outage.timeout().saturating_add(TIMEOUT_MARGIN).max(MIN_CALL_TIMEOUT);
        let late_type = LateType::current();
        deadline::run(timeout, &self.client, move |_| Ok(late_type.during(|| work(&system))?))
    }

    /// Repeats calls while the system is down. `action` completes the sentence "could not ..".
    pub fn retry<R>(
        &mut self,
        action: &str,
        mut calls: impl FnMut(&mut Self) -> Result<R, Failure>,
    ) -> Result<R> {
        let client = self.client.clone();
        let result = client.run(action, || calls(self).inspect_err(|_| self.connection = None));
        result.map_err(|failure| self.explain(failure))
    }

    pub fn explain(&self, failure: Failure) -> Error {
        match failure {
            Failure::Error(error) | Failure::Final(error) => error,
            Failure::NoAnswer(waited) => Error::external(format_args!(
                "could not reach {} at {}: no answer within {} s; check the server",
                C::SYSTEM,
                self.system.address(),
                waited.as_secs()
            )),
        }
    }
}
