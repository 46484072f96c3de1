//! Tells an outage of Redis from a mistake, and words both.

use super::Redis;
use redis::{ErrorKind, RedisError, ServerError};
use std::fmt::Display;
use tidegate_engine::error::Error;

/// The codes of a server that is full, starts, is busy, or is not the primary at present.
const OUTAGES: [&str; 9] = [
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
];

/// Returns `true` if the same command may succeed later, on a new connection.
pub(super) fn is_outage(error: &ServerError) -> bool {
    // Redis 6 wraps the errors of a script in its own.
    let details = error.details().unwrap_or_default();
    let has_code = |code: &&str| error.code() == *code || details.contains(&format!(" -{code} "));
    OUTAGES.iter().any(has_code) || is_crowded(details)
}

/// Returns `true` if the server has no room for another connection. That has no code.
fn is_crowded(message: &str) -> bool {
    message.contains("max number of clients")
}

pub(super) fn reason_of(error: &ServerError) -> String {
    format!("{} {}", error.code(), error.details().unwrap_or_default().trim_end_matches('.'))
}

fn message(address: &str, reason: impl Display, advice: &str) -> String {
    // A server that doesn't know a command quotes its arguments, which may be a password.
    let reason = reason.to_string().replace('\n', " ");
    let reason = reason.split(", with args beginning").next().unwrap_or_default();
    format!("could not use Redis at {address}: {}; {advice}", reason.trim_end_matches('.'))
}

impl Redis {
    pub(super) fn mistake(&self, reason: impl Display, advice: &str) -> Error {
        Error::user(message(&self.address(), reason, advice))
    }

    pub(super) fn outage(&self, reason: impl Display) -> Error {
        Error::external(message(&self.address(), reason, "check the server"))
    }

    /// Explains an error that the server has answered.
    pub(super) fn refusal(&self, error: &ServerError) -> Error {
        let reason = reason_of(error);
        match error.code() {
            _ if is_outage(error) => self.outage(reason),
            "FENCED" => Error::fenced(message(&self.address(), reason, "run each job only once at a time")),
            "NOAUTH" => self.mistake(reason, "set the password"),
            "ASK" | "CROSSSLOT" | "MOVED" => {
                self.mistake(reason, "name the server as a node of a cluster")
            }
            _ => self.mistake(
                reason,
                "check the user's rights for the prefix, and a sink's for EVAL and for the keys 'tidegate:*'",
            ),
        }
    }
}

/// Explains a failure of the connection to one node.
pub(super) fn failure(node: &str, error: &RedisError) -> Error {
    match error.kind() {
        ErrorKind::Io if error.is_timeout() => {
            Error::external(message(node, "it does not answer", "check the server"))
        }
        ErrorKind::Io | ErrorKind::Parse => {
            Error::external(message(node, error, "check the server, its address and its TLS"))
        }
        _ if is_crowded(&error.to_string()) => {
            Error::external(message(node, error, "raise its maxclients"))
        }
        ErrorKind::AuthenticationFailed => {
            Error::user(message(node, error, "check the user and the password"))
        }
        _ => Error::user(message(node, error, "check the URL")),
    }
}
