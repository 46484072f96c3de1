//! Lets a test decide when its job ends. Only builds with the feature `failpoints` have this.
//!
//! Sources read slowly until the file exists that `TIDEGATE_TEST_RELEASE_FILE` names, and at full speed from then on.

use super::{SubtaskActor, rate_limiter};
use std::path::PathBuf;
use std::sync::LazyLock;

/// Records per second at the start of an attempt, when most faults of a test happen.
const FIRST_RATE: f64 = 400.0;

/// The number of records that an attempt reads at the first rate.
const FIRST_RECORDS: u64 = 3_000;

/// Records per second after that. They keep flowing, and the input outlasts the timeout of any test.
const LATER_RATE: f64 = 20.0;

static RELEASE_FILE: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("TIDEGATE_TEST_RELEASE_FILE").map(PathBuf::from));

impl SubtaskActor {
    /// Replaces the source's rate, if a test holds the job.
    pub(super) fn apply_hold(&mut self) {
        let Some(file) = &*RELEASE_FILE else {
            return;
        };

        let read = self.records_read();
        let rate = if file.exists() {
            None
        } else if read < FIRST_RECORDS {
            Some(FIRST_RATE)
        } else {
            Some(LATER_RATE)
        };

        if rate != self.shared.source_rate {
            self.shared.source_rate = rate;
            self.rate_limiter = rate_limiter(rate, self.shared.began, read);
        }
    }
}
