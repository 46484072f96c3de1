//! Limits of time and rate that hold only on a quiet machine.
//!
//! Beside other tests, a test asserts its counts and its order of events. `make bench-limits` runs
//! it alone, and then it checks its limits, too.

use crate::PATIENCE;
use std::time::Duration;

/// Returns `true` if the test has the machine to itself, and must check its limits.
pub fn are_checked() -> bool {
    std::env::var_os("TIDEGATE_CHECK_LIMITS").is_some()
}

/// Returns `limit` if limits are checked, and otherwise [`PATIENCE`].
pub fn at_most(limit: Duration) -> Duration {
    if are_checked() { limit } else { PATIENCE }
}
