//! The records of the example `life`.

use serde::{Deserialize, Serialize};

/// The number of keys. That of an event is the remainder of its id.
pub const KEYS: i64 = 4;

/// A record of the input.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Event {
    /// Its number, from 0 on.
    pub id: i64,
    /// Its event time, in milliseconds since 1970.
    pub at: i64,
}

/// The output for each event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Row {
    /// The number of the event.
    pub id: i64,
    /// The events of its key so far.
    pub count: i64,
    /// The version of the program that has counted it.
    pub release: i64,
}

/// The output for each window and key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WindowSum {
    /// The start of the window.
    pub start: i64,
    /// The key.
    pub key: i64,
    /// The sum of the ids of its events.
    pub sum: i64,
}
