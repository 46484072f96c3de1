//! The version of the cluster state, and of the messages between JobManagers.
//!
//! During a rolling update, two versions of this program share one cluster state. The cluster state has the latest version
//! that all JobManagers understand. The leader raises it automatically when the last JobManager runs the newer program.
//! Until then, each of them can be rolled back; afterwards, the older program refuses to start.
//!
//! If you add a command, a field that older programs must not ignore, or another kind of message, raise [`LATEST_VERSION`],
//! and write the new form only if the cluster state has that version.

use std::sync::OnceLock;

/// The latest version that this program understands.
const LATEST_VERSION: u32 = 7;

/// Environment variable with which tests choose another version.
const VERSION_VARIABLE: &str = "TIDEGATE_TEST_VERSION";

/// Returns the latest version that this process understands.
pub(crate) fn supported() -> u32 {
    static SUPPORTED: OnceLock<u32> = OnceLock::new();
    *SUPPORTED.get_or_init(|| {
        std::env::var(VERSION_VARIABLE)
            .ok()
            .and_then(|text| text.parse().ok())
            .unwrap_or(LATEST_VERSION)
    })
}

/// Returns the higher version that all members understand, if there is one. `known` returns the version that a member has
/// reported.
pub(crate) fn next(
    current: u32,
    members: impl IntoIterator<Item = u64>,
    known: impl Fn(u64) -> Option<u32>,
) -> Option<u32> {
    // `None` is the minimum: a member without a report may run any version.
    let lowest = members.into_iter().map(known).min()??;
    (lowest > current).then_some(lowest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_rises_when_all_members_understand_it() {
        let next = |known: [Option<u32>; 3]| next(1, 0..3, |id| known[id as usize]);
        assert_eq!(next([Some(1), Some(2), Some(2)]), None);
        assert_eq!(next([Some(2), None, Some(2)]), None, "one has not reported");
        assert_eq!(next([Some(2), Some(3), Some(2)]), Some(2));
    }
}
