//! The parts that the example `visits` shares with its tests: its output, and failpoints at which it waits for them.

use crate::{failpoints, until};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;

/// The file with the number of the process that waits at a failpoint. The process continues when it is deleted.
pub const REACHED: &str = "reached";

/// A record of the output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// The number from the source.
    pub number: i64,
    /// `true` if the state of its key was right.
    pub is_right: bool,
    /// The version of the program.
    pub release: i64,
    /// The time of its processing, in milliseconds since 1970.
    pub at: i64,
}

/// Returns the failpoints of a handover.
pub fn handover_points() -> Vec<String> {
    let mut points = failpoints::all();
    points.retain(|point| point.starts_with("handover::"));
    points
}

/// Lets this process wait at the failpoints of a handover for which `folder` has a file, once for each file.
///
/// # Panics
///
/// Panics if the build has no failpoints.
pub fn stop_at_armed_failpoints(folder: &Path) {
    for point in handover_points() {
        let (armed, reached) = (folder.join(&point), folder.join(REACHED));
        let wait = move || {
            if armed.exists()
                && fs::write(&armed, std::process::id().to_string()).is_ok()
                && fs::rename(&armed, &reached).is_ok()
            {
                until("the test has killed a process", || !reached.exists());
            }
        };
        fail::cfg_callback(point, wait).expect("the build has failpoints");
    }
}
