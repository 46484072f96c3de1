//! Follows the share of its latest records that a step has lost, because they were late or rejected.

/// The records that one verdict needs.
const MIN_RECORDS: u64 = 10;

/// The latest share of lost records, with the counters at that time. It holds while no records arrive.
#[derive(Clone, Default)]
pub(super) struct Share {
    records: u64,
    lost: u64,
    /// The number of records of which it is a share.
    judged: u64,
    share: f64,
}

impl Share {
    /// Takes the present counters, and returns the share.
    pub fn update(&mut self, records: u64, lost: u64) -> f64 {
        // The counters start again when the vertex's pipelined region restarts.
        if records < self.records {
            *self = Share::default();
        }

        let arrived = records - self.records;
        if arrived >= MIN_RECORDS {
            let share = lost.saturating_sub(self.lost) as f64 / arrived as f64;
            *self = Share { records, lost, judged: arrived, share: share.min(1.0) };
        } else if arrived == 0 && self.judged > 0 && lost > self.lost {
            // A service may refuse the last records long after its sink has taken them.
            let more = lost - std::mem::replace(&mut self.lost, lost);
            self.share = (self.share + more as f64 / self.judged as f64).min(1.0);
        }

        self.share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_follows_the_latest_records() {
        let mut share = Share::default();
        let counters =
            [(0, 0), (2, 2), (3, 2), (1000, 2), (1100, 52), (1101, 52), (1200, 52), (20, 5)];
        let shares = counters.map(|(records, lost)| share.update(records, lost));
        assert_eq!(shares, [0.0, 0.0, 0.0, 0.002, 0.5, 0.5, 0.0, 0.25]);
        assert_eq!(share.update(20, 15), 0.75, "answers that come later");
    }
}
