//! The connection of one subtask: opened when it is needed, and again after an outage.
//!
//! Nothing outlives a transaction in the server, so a pooler may give each transaction another server connection.

use super::failure::{Failure, address, explain};
use super::rules::Rules;
use super::server::Server;
use super::statements::{insert, quote_all, quote_table};
use super::table::{Column, describe};
use super::transactions::Target;
use crate::kit::advice::OUTAGE_TIMEOUT;
use crate::kit::client::Client;
use crate::kit::deadline::{self, RequestTimer};
use crate::kit::outage::{ExternalSystem, Outage};
use crossbeam_channel::{Receiver, bounded};
use postgres::error::SqlState;
use postgres::types::{ToSql, Type};
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::metrics::Gauge;

pub(super) const POSTGRES: ExternalSystem = ExternalSystem {
    name: "PostgreSQL",
    no_server: "no server at",
    timeout_option: OUTAGE_TIMEOUT,
};

/// Shortest timeout of a statement: a sink that doesn't wait for a database that is down still lets it work.
const MIN_STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time by which each of these exceeds the one before: the timeouts of a lock, of a statement and of its answer. So the
/// error names the real reason.
const TIMEOUT_STEP: Duration = Duration::from_secs(1);

/// Shortest time that a transaction may be idle. Until the server ends it, that of a frozen or lost run blocks its successor.
const MIN_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// An open connection, and the columns of the target that it was last used for.
pub(super) struct Session {
    client: postgres::Client,
    timer: RequestTimer,
    lock_timeout: Duration,
    statement_timeout: Duration,
    described: Option<(Target, Vec<Column>)>,
}

impl Session {
    /// Returns the client for one statement. Fails if the sink no longer waits for this work.
    pub(super) fn client(&mut self) -> Result<&mut postgres::Client, Failure> {
        self.timer.restart()?;
        Ok(&mut self.client)
    }

    /// Returns the columns of a target.
    pub(super) fn columns(&mut self, target: &Target) -> Result<Vec<Column>, Failure> {
        if let Some((_, columns)) = self.described.as_ref().filter(|(known, _)| known == target) {
            return Ok(columns.clone());
        }

        let columns = describe(self.client()?, target)?;
        self.described = Some((target.clone(), columns.clone()));
        Ok(columns)
    }

    /// Begins a transaction. `settings` are further statements. After an error, [`Connection::run_once`] closes the
    /// connection, which undoes the transaction.
    pub(super) fn begin(&mut self, settings: &str) -> Result<(), Failure> {
        // Otherwise a lock that is never released, or a disk that hangs, would block the job for ever.
        let millis = |timeout: Duration| timeout.as_millis().clamp(1, i32::MAX as u128);
        let begin = format!(
            "BEGIN; SET LOCAL lock_timeout = {}; SET LOCAL statement_timeout = {}; \
             SET LOCAL idle_in_transaction_session_timeout = {}; {settings}",
            millis(self.lock_timeout),
            millis(self.statement_timeout),
            millis(MIN_IDLE_TIMEOUT.max(self.lock_timeout / 2))
        );
        Ok(self.client()?.batch_execute(&begin)?)
    }
}

pub(super) struct Connection {
    server: Server,
    timeout: Duration,
    statement_timeout: Duration,
    pub(super) client: Client,
    session: Option<Session>,
}

impl Clone for Connection {
    fn clone(&self) -> Self {
        Connection {
            server: self.server.clone(),
            client: self.client.clone(),
            session: None,
            ..*self
        }
    }
}

impl Connection {
    pub(super) fn new(server: Server, timeout: Duration, closed: Receiver<Infallible>) -> Self {
        // Before there are subtasks, only the log shows an outage.
        let outage = Outage::with_system(
            POSTGRES,
            &address(&server.config),
            timeout,
            Gauge::default(),
            None,
        );

        Connection {
            server,
            timeout,
            statement_timeout: timeout.max(MIN_STATEMENT_TIMEOUT).saturating_add(TIMEOUT_STEP),
            client: Client { outage, closed },
            session: None,
        }
    }

    /// Shows outages in the metrics and statistics of a subtask.
    pub(super) fn show_outages(&mut self, context: &OpenContext<'_>) {
        let gauge = context.metrics().add_group("postgres").gauge("silence.seconds");
        let address = address(&self.server.config);
        self.client.outage =
            Outage::with_system(POSTGRES, &address, self.timeout, gauge, Some(context.stats()));
    }

    /// Returns `true` once the sink is dropped.
    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Closes the connection, which undoes its open transaction.
    pub(super) fn close(&mut self) {
        self.session = None;
    }

    /// Does some work once. After an error, the next work has a new connection.
    pub(super) fn run_once<R: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Session) -> Result<R, Failure> + Send + 'static,
    ) -> Result<R, Failure> {
        let open = self.session.take();
        let server = self.server.clone();
        let lock_timeout = self.timeout;
        let statement_timeout = self.statement_timeout;
        let answer_timeout = statement_timeout.saturating_add(TIMEOUT_STEP);

        let worked: Result<_, Failure> =
            deadline::run(answer_timeout, &self.client, move |timer| {
                let mut session = match open {
                    Some(session) => Session { timer, ..session },
                    None => Session {
                        client: server.connect()?,
                        timer,
                        lock_timeout,
                        statement_timeout,
                        described: None,
                    },
                };
                // An error drops the session: it may be dead, or inside of a transaction that the error has aborted.
                let result = work(&mut session)?;
                Ok((session, result))
            });

        // An error such as a rejected row is an answer too, so it ends the outage.
        if !matches!(&worked, Err(failure) if failure.is_outage()) {
            self.client.outage.answered();
        }
        let (session, result) = worked?;
        self.session = Some(session);
        Ok(result)
    }

    /// Does some work, again and again while the database is down or other transactions are in its way. `action`
    /// completes the sentence "could not ..".
    pub(super) fn run<R: Send + 'static>(
        &mut self,
        action: impl Display,
        work: impl Fn(&mut Session) -> Result<R, Failure> + Send + Sync + 'static,
    ) -> Result<R> {
        self.retry(&action, work).map_err(|failure| self.explain(action, failure))
    }

    /// Does some work like [`Connection::run`], for callers that treat some failures themselves.
    pub(super) fn retry<R: Send + 'static>(
        &mut self,
        action: impl Display,
        work: impl Fn(&mut Session) -> Result<R, Failure> + Send + Sync + 'static,
    ) -> Result<R, Failure> {
        let work = Arc::new(work);
        self.client.clone().run(action, || {
            let work = work.clone();
            self.run_once(move |session| work(session))
        })
    }

    /// Returns the error for the user.
    pub(super) fn explain(&self, action: impl Display, failure: Failure) -> Error {
        explain(&self.server.config, action, failure)
    }
}

/// Checks before the job starts that the database takes its rows.
pub(super) fn check(
    server: &Server,
    target: &Target,
    rules: Option<Rules>,
    timeout: Duration,
) -> Result {
    // Lives until the end, because dropping it stops the work.
    let (_open, closed) = bounded(0);
    let mut connection = Connection::new(server.clone(), timeout, closed);
    let table = &target.table;

    connection
        .run_once(|_| Ok(()))
        .map_err(|failure| explain(&server.config, "connect to the database", failure))?;

    let described = target.clone();
    connection.run_once(move |session| session.columns(&described)).map_err(|failure| {
        let action = format_args!("read the columns of '{table}'");
        explain(&server.config, action, failure)
    })?;

    let tried = target.clone();
    let inserted = connection.run_once(move |session| insert_nothing(session, &tried, rules));
    inserted.map_err(|failure| match failure {
        Failure::Database(error) if error.code() == Some(&SqlState::INVALID_COLUMN_REFERENCE) => {
            let quoted = quote_table(table);
            let key = quote_all(&target.key);
            Error::user(format_args!(
                "could not upsert on {key}: table '{table}' has no unique index on these columns; create it with \
                 CREATE UNIQUE INDEX ON {quoted} ({key})"
            ))
        }
        failure => explain(&server.config, format_args!("write to table '{table}'"), failure),
    })
}

/// Inserts no row. The database still checks types, privileges and the index.
fn insert_nothing(
    session: &mut Session,
    target: &Target,
    rules: Option<Rules>,
) -> Result<(), Failure> {
    let columns = session.columns(target)?;
    let no_values = Vec::<Option<String>>::new();
    let parameters: Vec<(&(dyn ToSql + Sync), Type)> =
        columns.iter().map(|_| (&no_values as _, Type::TEXT_ARRAY)).collect();

    session.begin("")?;
    session.client()?.execute_typed(&insert(target, &columns, rules), &parameters)?;
    Ok(session.client()?.batch_execute("ROLLBACK")?)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{real_server, silent_server};
    use super::*;
    use std::thread;

    #[test]
    fn the_server_ends_an_idle_transaction_and_that_is_an_outage() {
        let Some(url) = real_server() else { return };
        let (_open, closed) = bounded(0);
        let name = format!("idle {}", std::process::id());
        let mut server = Server::parse(&url).unwrap();
        server.config.application_name(&name);
        let mut connection = Connection::new(server, Duration::ZERO, closed);
        let limit = connection.run_once(|session| {
            session.begin("")?;
            Ok(session
                .client()?
                .query_one("SHOW idle_in_transaction_session_timeout", &[])?
                .get::<_, String>(0))
        });
        assert_eq!(limit.unwrap(), "30s");

        // Long enough for the first call to return on a busy machine.
        let idle = "SET LOCAL idle_in_transaction_session_timeout = 1000";
        connection.run_once(|session| session.begin(idle)).unwrap();
        let mut client = postgres::Client::connect(&url, postgres::NoTls).unwrap();
        let sessions = "SELECT 1 FROM pg_stat_activity WHERE application_name = $1";
        while !client.query(sessions, &[&name]).unwrap().is_empty() {}
        let failure = connection.run_once(|session| session.begin(""));
        assert!(failure.unwrap_err().is_outage());
    }

    #[test]
    fn a_silent_server_is_an_error_after_the_timeout() {
        let (url, _connections) = silent_server();
        let (done, result) = bounded(1);
        thread::spawn(move || {
            let (_open, closed) = bounded(0);
            let mut connection =
                Connection::new(Server::parse(&url).unwrap(), Duration::ZERO, closed);
            connection.statement_timeout = Duration::ZERO;
            done.send(connection.run("write rows", |session| session.begin("")))
        });
        let result = result.recv_timeout(Duration::from_secs(20));
        let error = result.expect("it waits for ever").unwrap_err();
        let message = error.message();
        assert!(message.starts_with("could not write rows: no server at 127.0.0.1:"), "{error}");
        let waits = "has answered for 1 s (.outage_timeout(..) is how long the job waits)";
        assert!(message.ends_with(waits), "{error}");
    }
}
