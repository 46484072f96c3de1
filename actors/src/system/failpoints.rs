//! Points at which a test can make a process fail or die. They only exist with the feature `failpoints`.
//!
//! `FAILPOINTS=name=actions;...` sets their actions when a job starts. They are those of the crate `fail`, and `exit`, which
//! ends the process like a kill, without any destructor. `3*exit` does so when the point is reached for the third time.
//! The log then names the point.

/// Fails, ends or pauses the process at this point, if `FAILPOINTS` names it. Costs nothing without the feature.
macro_rules! failpoint {
    ($name:expr) => {
        ::fail::fail_point!($name)
    };
}

pub(crate) use failpoint;

/// Reaches a failpoint of a JobManager or TaskManager. These processes start no job, which would set the points.
#[cfg_attr(not(feature = "failpoints"), allow(unused_variables))]
pub fn reach(name: &str) {
    from_environment();
    failpoint!(name);
}

/// Sets the points that `FAILPOINTS` names, once for the whole process.
#[cfg(feature = "failpoints")]
pub(crate) fn from_environment() {
    static SET: std::sync::Once = std::sync::Once::new();
    SET.call_once(|| {
        let Ok(points) = std::env::var("FAILPOINTS") else {
            return;
        };
        for point in points.split(';').filter(|point| !point.is_empty()) {
            if let Err(error) = set(point) {
                tracing::error!("invalid failpoint '{point}' in FAILPOINTS: {error}");
            }
        }
    });
}

/// Does nothing, as there are no failpoints in this build.
#[cfg(not(feature = "failpoints"))]
pub(crate) fn from_environment() {}

#[cfg(feature = "failpoints")]
fn set(point: &str) -> Result<(), String> {
    let (name, actions) = point.split_once('=').ok_or("expected name=actions")?;
    let times = match actions.strip_suffix("exit") {
        None => return fail::cfg(name, actions),
        Some("") => 1,
        Some(times) => times
            .strip_suffix('*')
            .and_then(|times| times.parse::<u64>().ok())
            .ok_or("expected exit, or TIMES*exit")?,
    };

    let reached = std::sync::atomic::AtomicU64::new(0);
    let point_name = name.to_owned();
    fail::cfg_callback(name, move || {
        let before = reached.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
        if before + 1 == times {
            tracing::warn!(times, "aborting at failpoint {point_name}");
            std::process::abort();
        }
    })
}

#[cfg(all(test, feature = "failpoints"))]
mod tests {
    use super::set;

    #[test]
    fn invalid_actions_are_errors() {
        assert!(set("nowhere").is_err());
        assert!(set("nowhere::at_all=often*exit").is_err());
        assert!(set("nowhere::at_all=7*exit").is_ok());
        fail::remove("nowhere::at_all");
    }
}
