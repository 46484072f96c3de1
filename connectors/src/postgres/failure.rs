//! Reasons why the database did not do its work, and the errors that users read about them.

use crate::kit::advice::{DATABASE_LOGIN, OUTAGE_TIMEOUT, OWNS_TABLE, UPSERT_ON};
use crate::kit::client::{CallFailure, Fault};
use crate::kit::deadline::NoAnswer;
use postgres::Config;
use postgres::config::Host;
use postgres::error::SqlState;
use std::fmt::Display;
use std::time::Duration;
use tidegate_engine::error::Error;

/// A reason why the database did not do its work.
#[derive(Debug)]
pub(super) enum Failure {
    Database(postgres::Error),
    /// The table rejects a row.
    Rejected(Rejection),
    /// Another sink or subtask of the job may soon write the row that a foreign key needs.
    Waiting(Rejection),
    /// The server has not answered a statement for this long.
    NoAnswer(Duration),
    /// The server is a standby, which may soon take over.
    Standby,
    /// Another try would fail again.
    Final(Error),
}

/// A row that violates a rule of its table.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) error: postgres::Error,
    /// The row, unless the database names it.
    pub(super) row: Option<RejectedRow>,
    /// `true` if a complete checkpoint holds the row, so that only a change of the table helps.
    pub(super) is_held: bool,
    /// `true` if the row is a change of another table.
    pub(super) is_change: bool,
}

/// A row that its table rejects.
#[derive(Debug)]
pub(super) struct RejectedRow {
    /// Its columns with their values.
    pub(super) text: String,
    /// The column whose type doesn't take the row's value.
    pub(super) column: Option<String>,
}

impl From<postgres::Error> for Failure {
    fn from(error: postgres::Error) -> Self {
        Failure::Database(error)
    }
}

impl From<NoAnswer> for Failure {
    fn from(NoAnswer(waited): NoAnswer) -> Self {
        Failure::NoAnswer(waited)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Final(error)
    }
}

impl Failure {
    /// Notes that a complete checkpoint holds the row.
    pub(super) fn held(mut self) -> Self {
        if let Failure::Rejected(rejection) | Failure::Waiting(rejection) = &mut self {
            rejection.is_held = true;
        }
        self
    }

    /// Returns `true` if the database is down, or can't do any work.
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Failure::Database(error) => is_transient(error) && !is_conflict(error),
            Failure::NoAnswer(_) | Failure::Standby => true,
            _ => false,
        }
    }

    /// Returns `true` if the same work may succeed once other transactions are out of its way.
    pub(super) fn is_conflict(&self) -> bool {
        match self {
            Failure::Database(error) => is_conflict(error),
            Failure::Waiting(_) => true,
            _ => false,
        }
    }

    /// Returns the reason without advice.
    pub(super) fn cause(&self) -> String {
        match self {
            Failure::Database(error) => cause(error),
            Failure::Rejected(rejection) | Failure::Waiting(rejection) => cause(&rejection.error),
            Failure::NoAnswer(waited) => format!("no answer within {} s", waited.as_secs()),
            Failure::Standby => "the server is a standby".to_owned(),
            Failure::Final(error) => error.message().to_owned(),
        }
    }
}

impl CallFailure for Failure {
    fn fault(&self, _took: Duration) -> Fault {
        match self {
            Failure::NoAnswer(waited) => Fault::Outage { silence: *waited, reason: None },
            // A row often waits for that of another sink, so that is worth no warning.
            Failure::Waiting(_) => Fault::Conflict { warning: None },
            _ if self.is_outage() => {
                Fault::Outage { silence: Duration::ZERO, reason: Some(self.cause()) }
            }
            _ if self.is_conflict() => Fault::Conflict { warning: Some(self.cause()) },
            _ => Fault::Final,
        }
    }
}

impl Rejection {
    fn advice(&self) -> String {
        match (self.error.code(), self.is_held) {
            (Some(&SqlState::UNIQUE_VIOLATION), _) if self.is_change => {
                "drop that constraint, and restart the job: only a single subtask keeps the order of the source, and no snapshot does".to_owned()
            }
            (Some(&SqlState::FOREIGN_KEY_VIOLATION), _) if self.is_change => format!(
                "insert the missing row or drop the foreign key; if the job copies both tables, set {OWNS_TABLE} on their sinks, and let the \
                 user set session_replication_role"
            ),
            (Some(&SqlState::UNIQUE_VIOLATION), false) => {
                format!("filter such records, replace the rows with {UPSERT_ON}, or remove those in the table")
            }
            (Some(&SqlState::FOREIGN_KEY_VIOLATION), false) => {
                "insert the missing row first, or filter such records".to_owned()
            }
            (Some(&SqlState::INSUFFICIENT_PRIVILEGE), false) => {
                "grant the privilege to the user of the URL, or change the policy of the table".to_owned()
            }
            (_, false) => "filter such records, or change the table".to_owned(),
            (Some(&SqlState::UNIQUE_VIOLATION), true) => {
                format!("a checkpoint holds this row: remove the one in its way, or set {UPSERT_ON}, and restart the job")
            }
            (Some(&SqlState::FOREIGN_KEY_VIOLATION), true) => {
                "a checkpoint holds this row: insert the missing one, or drop the foreign key, and restart the job".to_owned()
            }
            (_, true) => {
                "a checkpoint holds this row: change the table so that it takes the row, and restart the job".to_owned()
            }
        }
    }
}

/// Returns the error for the user. `action` completes the sentence "could not ..".
pub(super) fn explain(config: &Config, action: impl Display, failure: Failure) -> Error {
    let address = address(config);
    let cause = failure.cause();
    let error = match failure {
        Failure::Final(error) => return error,
        Failure::NoAnswer(_) | Failure::Standby => {
            return Error::external(format_args!(
                "could not {action}: {cause}; check the database at {address}"
            ));
        }
        Failure::Database(error) => error,
        Failure::Rejected(rejection) | Failure::Waiting(rejection) => {
            let advice = rejection.advice();
            let row = rejection.row.as_ref();
            let column = row
                .and_then(|row| row.column.as_ref())
                .map_or_else(String::new, |name| format!("column '{name}': "));
            let row = row.map_or_else(String::new, |row| format!(" (row {})", row.text));
            return Error::user(format_args!("could not {action}: {column}{cause}{row}; {advice}"));
        }
    };

    if error.code() == Some(&SqlState::QUERY_CANCELED) {
        return Error::external(format_args!(
            "could not {action}: {cause}; find out what slows the database at {address} down, or raise \
             {OUTAGE_TIMEOUT}"
        ));
    }
    if is_transient(&error) {
        return Error::external(format_args!(
            "could not {action}: {cause}; check the database at {address}"
        ));
    }

    let advice = match error.code() {
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => "grant the privilege to the user of the URL",
        // The classes of a refused login and of an unknown database.
        Some(code) if ["28", "3D"].contains(&class(code)) => &format!("check {DATABASE_LOGIN}"),
        _ => "change the table or the records",
    };
    Error::user(format_args!("could not {action}: {cause}; {advice}"))
}

/// Returns `true` if the same work may succeed later: the server is down, starts, has no room or is a standby, or the
/// transaction was in the way of another one.
pub(super) fn is_transient(error: &postgres::Error) -> bool {
    // The server gives every error a code, so the connection itself has failed.
    let Some(code) = error.code() else {
        return true;
    };

    // Connection, rollback, resources, operator intervention and system errors.
    ["08", "40", "53", "57", "58"].contains(&class(code))
        || [
            SqlState::LOCK_NOT_AVAILABLE,
            SqlState::READ_ONLY_SQL_TRANSACTION,
            SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
        ]
        .contains(code)
}

/// Returns `true` if other transactions were in the way, or too much work for the timeout.
fn is_conflict(error: &postgres::Error) -> bool {
    error.code().is_some_and(|code| {
        class(code) == "40"
            || [SqlState::LOCK_NOT_AVAILABLE, SqlState::QUERY_CANCELED].contains(code)
    })
}

/// Returns `true` if a row is missing to which another one refers.
pub(super) fn lacks_reference(error: &postgres::Error) -> bool {
    error.code() == Some(&SqlState::FOREIGN_KEY_VIOLATION)
}

/// Returns `true` if the error can be that of a single row: a value, a rule of the table, a function or a policy.
pub(super) fn concerns_row(error: &postgres::Error) -> bool {
    error.code().is_some_and(|code| {
        ["22", "23", "38", "39", "44", "P0"].contains(&class(code))
            || *code == SqlState::INSUFFICIENT_PRIVILEGE
    })
}

/// Returns `true` if a value doesn't fit the type of its column.
pub(super) fn concerns_value(error: &postgres::Error) -> bool {
    error.code().is_some_and(|code| class(code) == "22")
}

fn class(code: &SqlState) -> &str {
    code.code().get(..2).unwrap_or_default()
}

fn cause(error: &postgres::Error) -> String {
    match error.as_db_error() {
        Some(error) => match error.detail() {
            Some(detail) => format!("{} ({})", error.message(), detail.trim_end_matches('.')),
            None => error.message().to_owned(),
        },
        // The client's own words, such as "error performing TLS handshake", lack the reason.
        None => match std::error::Error::source(error) {
            Some(reason) => format!("{error}: {reason}"),
            None => error.to_string(),
        },
    }
}

/// Returns the address without the user's password.
pub(super) fn address(config: &Config) -> String {
    let host = match config.get_hosts().first() {
        Some(Host::Tcp(name)) => name.clone(),
        #[cfg(unix)]
        Some(Host::Unix(path)) => path.display().to_string(),
        None => "localhost".to_owned(),
    };
    format!("{host}:{}", config.get_ports().first().unwrap_or(&5432))
}
