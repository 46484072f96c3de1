//! Recognizes a job that keeps failing in the same way, which no restart can repair.

use super::restart::MAX_CRASHES;
use crate::error::{Error, ErrorKind};
use std::collections::VecDeque;

/// The limit for equal failures on the same record.
const RECORD_LIMIT: u32 = 3;

/// The limit for failures with the same cause on any record. The record may vary with timing, as
/// for a failure in a window.
const CAUSE_LIMIT: u32 = 8;

/// The limit for failures of external systems, which may recover. The growing pauses add up to more
/// than a minute until then.
const EXTERNAL_LIMIT: u32 = 12;

/// The number of failures that are remembered.
const MAX_FAILURES: usize = 64;

/// The failures since the newest checkpoint, newest first.
#[derive(Clone, Debug, Default)]
pub(super) struct RepeatedFailures(VecDeque<Error>);

impl RepeatedFailures {
    /// Forgets the failures before the newest checkpoint. Keeps the last one: it ended the attempt
    /// after that checkpoint.
    pub fn keep_last(&mut self) {
        self.0.truncate(1);
    }

    /// Adds crashes that an earlier process has seen.
    pub fn add_crashes(&mut self, count: u32) {
        let crashes = count.min(MAX_CRASHES) as usize;
        self.0.resize(self.0.len() + crashes, Error::crashed(""));
    }

    /// Adds a failure. Returns the reason to give up the job if the failure has come too often.
    pub fn add(&mut self, error: &Error) -> Option<String> {
        self.0.truncate(MAX_FAILURES - 1);
        self.0.push_front(error.clone());

        let count = |is_same: fn(&Error, &Error) -> bool| {
            self.0.iter().filter(|known| is_same(known, error)).count() as u32
        };
        // A crash names neither its record nor its operator, and the signal may vary with timing.
        if error.is_crash() {
            let crashes = count(|known, _| known.is_crash());
            return (crashes >= MAX_CRASHES).then(|| crash_reason(crashes));
        }

        let same_record = count(Error::eq);
        let same_cause = count(Error::has_cause_of);
        let too_often = match error.kind() {
            ErrorKind::External => same_cause >= EXTERNAL_LIMIT,
            _ => same_record >= RECORD_LIMIT || same_cause >= CAUSE_LIMIT,
        };
        too_often.then(|| {
            format!(
                "this failure came {same_cause} times without a newer checkpoint in between; mend its cause, or choose \
                 --restart exponential to keep trying"
            )
        })
    }
}

/// Returns the reason to give up a job whose processes crashed this many times.
fn crash_reason(crashes: u32) -> String {
    format!(
        "processes of this job crashed {crashes} times without a newer checkpoint in between; look for endless recursion, for \
         memory that runs out or for a fault in a C library, or choose --restart exponential to keep trying"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(line: u32) -> Error {
        Error::user("no such month").on_record(|| format!("a.csv:{line}"))
    }

    /// Returns the number of failures after which the job is given up.
    fn failures_until_given_up(mut error: impl FnMut(u32) -> Error) -> usize {
        let mut failures = RepeatedFailures::default();
        let given_up = (0..100).position(|n| failures.add(&error(n)).is_some());
        given_up.expect("the job is given up") + 1
    }

    #[test]
    fn a_job_is_given_up_after_three_failures_of_one_record_or_more_of_one_cause() {
        assert_eq!(failures_until_given_up(|_| at(7)), 3);
        assert_eq!(failures_until_given_up(|n| at(n % 2)), 5, "subtasks may fail in turn");
        assert_eq!(failures_until_given_up(at), 8);
        assert_eq!(failures_until_given_up(|_| Error::external("no answer")), 12);
    }

    #[test]
    fn a_job_is_given_up_after_three_crashes_whatever_their_signals() {
        let crash = |n| Error::crashed(format_args!("worker {n} crashed"));
        assert_eq!(failures_until_given_up(crash), 3);
        let mut failures = RepeatedFailures::default();
        failures.add_crashes(2);
        assert_eq!(failures.add(&Error::user("something else")), None);
        let reason = failures.add(&crash(0)).expect("a reason");
        assert!(reason.contains("crashed 3 times"), "{reason}");
    }

    #[test]
    fn different_failures_never_give_up_the_job() {
        let mut failures = RepeatedFailures::default();
        for n in 0..10 * MAX_FAILURES {
            assert_eq!(failures.add(&Error::user(n)), None);
        }
        assert_eq!(failures.0.len(), MAX_FAILURES);
    }

    #[test]
    fn failures_before_the_newest_checkpoint_do_not_count() {
        let mut failures = RepeatedFailures::default();
        for _ in 0..10 {
            assert_eq!(failures.add(&at(7)), None);
            failures.keep_last();
        }
        assert_eq!(failures.add(&at(7)), None);
        let reason = failures.add(&at(7)).expect("a reason");
        assert!(reason.starts_with("this failure came 3 times"), "{reason}");
    }
}
