//! The access of one of the source's threads to the database.

use super::Settings;
use crate::kit::advice::OUTAGE_TIMEOUT;
use crate::kit::outage::Outage;
use crate::postgres::connection::{Connection, POSTGRES, Session};
use crate::postgres::failure::{Failure, address};
use crate::postgres::server::Server;
use crossbeam_channel::Receiver;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};

/// Each clone has its own connection.
#[derive(Clone)]
pub(super) struct Database {
    pub settings: Arc<Settings>,
    pub server: Server,
    connection: Connection,
}

impl Database {
    pub fn new(settings: &Settings, closed: Receiver<Infallible>) -> Result<Self> {
        settings.check()?;
        let server = Server::of_url(&settings.url)?;
        let connection = Connection::new(server.clone(), settings.timeout, closed);
        Ok(Database { settings: Arc::new(settings.clone()), server, connection })
    }

    /// Shows the outages of queries in a subtask's metrics. Only they tell a server that hangs from a quiet log.
    pub fn show_outages(&mut self, context: &OpenContext<'_>) {
        self.connection.show_outages(context);
    }

    /// Returns the timer for outages of the log. A server may refuse to send it while it answers queries.
    pub fn log_outage(&self, context: &OpenContext<'_>) -> Outage {
        let gauge = context.metrics().add_group("postgres").gauge("silence.seconds");
        Outage::with_system(
            POSTGRES,
            &address(&self.server.config),
            self.settings.timeout,
            gauge,
            Some(context.stats()),
        )
    }

    pub fn run_once<R: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Session, &Settings) -> Result<R, Failure> + Send + 'static,
    ) -> Result<R, Failure> {
        let settings = self.settings.clone();
        self.connection.run_once(move |session| work(of_primary(session)?, &settings))
    }

    /// Does some work, again and again while the database is down.
    pub fn run<R: Send + 'static>(
        &mut self,
        work: impl Fn(&mut Session, &Settings) -> Result<R, Failure> + Send + Sync + 'static,
    ) -> Result<R> {
        let settings = self.settings.clone();
        self.connection
            .retry(self.settings.action(), move |session| work(of_primary(session)?, &settings))
            .map_err(|failure| self.explain(failure))
    }

    pub fn explain(&self, failure: Failure) -> Error {
        if failure.is_conflict() {
            return Error::external(format_args!(
                "could not {}: {}; end the transaction that locks the table, or raise {OUTAGE_TIMEOUT}",
                self.settings.action(),
                failure.cause()
            ));
        }
        self.connection.explain(self.settings.action(), failure)
    }

    /// Waits for a while. Fails as soon as the reader is dropped.
    pub fn pause(&self, time: Duration) -> Result {
        self.connection.client.pause(time)
    }

    /// Starts a thread with a connection of its own.
    pub fn spawn(&self, name: &str, work: impl FnOnce(Database) + Send + 'static) -> Result {
        let database = self.clone();
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(|| work(database));
        thread.map(drop).map_err(|error| {
            Error::external(format_args!("could not start a thread for the database: {error}"))
        })
    }
}

fn of_primary(session: &mut Session) -> Result<&mut Session, Failure> {
    let is_standby = session.client()?.query_one("SELECT pg_is_in_recovery()", &[])?.try_get(0)?;
    if is_standby { Err(Failure::Standby) } else { Ok(session) }
}
