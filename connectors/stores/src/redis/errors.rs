//! Tells an outage of Redis from a mistake, and words both.

use super::Redis;
use redis::{ConnectionAddr, RedisError, ServerError, Value};
use std::fmt::Display;
use tidegate_engine::error::{Error, Result};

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
    // A server without room for another connection has no code for that.
    OUTAGES.iter().any(has_code) || details.contains("max number of clients")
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

    /// Returns an answer, unless it is an error.
    pub(super) fn accept(&self, answer: Value) -> Result<Value> {
        match answer {
            Value::ServerError(error) => Err(self.refusal(&error)),
            answer => Ok(answer),
        }
    }

    /// Explains an error that the server has answered.
    pub(super) fn refusal(&self, error: &ServerError) -> Error {
        let reason = reason_of(error);
        match error.code() {
            _ if is_outage(error) => self.outage(reason),
            "FENCED" => {
                Error::fenced(message(&self.address(), reason, "run each job only once at a time"))
            }
            code => self.mistake(&reason, advice_for(code, &reason.to_lowercase())),
        }
    }
}

/// Returns the remedy for an error. Many have only the code `ERR`, so their words must tell.
fn advice_for(code: &str, words: &str) -> &'static str {
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| words.contains(phrase));
    let is_unknown = |commands: &[&str]| {
        let named = words.strip_prefix("err unknown command ").unwrap_or_default();
        commands.iter().any(|command| named.trim_start_matches(['\'', '`']).starts_with(command))
    };

    match code {
        "NOAUTH" => "set the password",
        "ASK" | "CROSSSLOT" | "MOVED" => "name the server as a node of a cluster",
        _ if code == "NOPERM" || has_any(&["user executing the script", "acl failure"]) => {
            "check the user's rights for the prefix, and a sink's for EVAL and for the keys 'tidegate:*'"
        }
        _ if is_unknown(&["type", "get", "hgetall", "select"]) => {
            "if this is a Sentinel, name the primary instead"
        }
        _ if is_unknown(&["eval"]) => "the sink needs a server that runs scripts",
        _ if has_any(&["password"]) || is_unknown(&["auth"]) => "check the user and the password",
        _ if has_any(&["db index", "select is not allowed"]) => "check the database in the URL",
        _ if has_any(&["invalid bulk length"]) => "raise the server's proto-max-bulk-len",
        _ => "check the server",
    }
}

/// Explains a failure of the connection to one node.
pub(super) fn failure(node: &ConnectionAddr, error: &RedisError) -> Error {
    let node = node.to_string();
    if error.is_timeout() {
        return Error::external(message(&node, "it does not answer", "check the server"));
    }
    Error::external(message(&node, error, "check the server, its address and its TLS"))
}
