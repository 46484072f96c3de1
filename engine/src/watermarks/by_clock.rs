//! Watermarks that follow the clock while an input is known to be empty.

use crate::splits::Backlog;
use crate::time::Timestamp;
use std::time::Duration;

/// The time by the clock since which an input has had no record.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Emptiness(Option<Timestamp>);

impl Emptiness {
    /// Ends a turn in which the source has reported this. Returns a watermark if the input has been empty for `delay`.
    ///
    /// After an outage, producers may still have old records. So the delay begins again then, as it does after a record.
    pub fn update(
        &mut self,
        report: Option<Backlog>,
        has_records: bool,
        delay: Duration,
    ) -> Option<Timestamp> {
        if has_records {
            self.0 = None;
            return None;
        }

        let Backlog::NoneAt(until) = report? else {
            self.0 = None;
            return None;
        };
        let since = *self.0.get_or_insert(until);
        (since + delay <= until).then(|| until - delay - Duration::from_millis(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_or_an_outage_starts_the_delay_again() {
        let empty = |at| Some(Backlog::NoneAt(Timestamp(at)));
        for (report, has_records) in [(Some(Backlog::Unknown), false), (empty(150), true)] {
            let mut emptiness = Emptiness::default();
            let mut update = |report, has_records| {
                emptiness.update(report, has_records, Duration::from_millis(100))
            };

            assert_eq!(
                [empty(0), None, empty(120)].map(|report| update(report, false)),
                [None, None, Some(Timestamp(19))]
            );
            assert_eq!(update(report, has_records), None);
            assert_eq!(
                [900, 999, 1000].map(|at| update(empty(at), false)),
                [None, None, Some(Timestamp(899))]
            );
        }
    }
}
