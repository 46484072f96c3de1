//! Failpoints: tests inject errors at them. They exist only with the feature `failpoints`.

/// Lets a test, or the environment variable `FAILPOINTS`, make the calling function fail, panic or pause at this line.
/// Costs nothing without the feature.
macro_rules! failpoint {
    ($name:expr) => {
        ::fail::fail_point!($name, |_| Err(tidegate_engine::error::Error::external(format_args!(
            "failpoint {}",
            $name
        ))));
    };
}

pub(crate) use failpoint;
