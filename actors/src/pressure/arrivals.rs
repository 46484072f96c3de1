//! Recognises input that arrives in bursts. A topic that is written in transactions shows the records of minutes within
//! one second, so a short window sees either none or far too many.

use std::collections::VecDeque;

/// The intervals that are kept: half an hour, which has three commits of a job with checkpoints each 10 minutes.
const MAX_INTERVALS: usize = 1800;

/// An interval is a jump if it has this many records, and this many times the median of the intervals around it.
const MIN_JUMP_RECORDS: f64 = 100.0;
const JUMP_FACTOR: f64 = 4.0;
const NEIGHBOURS: usize = 10;

/// The shortest time over which a rate is measured.
const MIN_SECONDS: f64 = 30.0;

/// The share of the longest pause between two jumps that a measured period has at least.
const MIN_PERIOD_SHARE: f64 = 0.75;

/// The time that a first burst is taken to cover. A long one avoids growth that the second burst would prove needless.
const ASSUMED_SECONDS: f64 = 600.0;

/// The input of a source that gets most of its records in bursts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bursts {
    /// The mean number of records that arrive per second.
    pub rate: f64,
    /// The time of that mean: whole periods from one burst to another.
    pub seconds: f64,
    /// `false` until the second burst, while that time is a guess.
    pub is_measured: bool,
}

/// The records that have arrived at a source in each interval of an attempt.
#[derive(Clone, Default)]
pub(crate) struct Arrivals {
    total: Option<u64>,
    intervals: VecDeque<Arrival>,
}

#[derive(Clone, Copy)]
struct Arrival {
    second: f64,
    records: f64,
    is_jump: bool,
}

impl Arrivals {
    /// Adds the interval that ends at `second`. `total` counts the records that were read and those that wait, if known.
    pub fn add(&mut self, second: f64, total: Option<u64>) {
        let before = std::mem::replace(&mut self.total, total);
        let Some((before, total)) = before.zip(total) else {
            return;
        };

        if self.intervals.len() == MAX_INTERVALS {
            self.intervals.pop_front();
        }
        self.intervals.push_back(Arrival {
            second,
            records: total as f64 - before as f64,
            is_jump: false,
        });

        // The first seconds of a lasting rise look like jumps until more of them follow.
        for index in self.intervals.len().saturating_sub(NEIGHBOURS + 1)..self.intervals.len() {
            self.intervals[index].is_jump = self.is_jump(index);
        }
    }

    fn is_jump(&self, index: usize) -> bool {
        let around =
            index.saturating_sub(NEIGHBOURS)..self.intervals.len().min(index + NEIGHBOURS + 1);
        let mut around: Vec<f64> =
            self.intervals.range(around).map(|arrival| arrival.records).collect();
        around.sort_by(f64::total_cmp);
        let median = around[around.len() / 2];

        self.intervals[index].records >= MIN_JUMP_RECORDS.max(JUMP_FACTOR * median)
    }

    /// Returns the bursts; `None` if most records arrive steadily.
    pub fn bursts(&self) -> Option<Bursts> {
        let now = self.intervals.back()?.second;
        let jumps: Vec<&Arrival> =
            self.intervals.iter().filter(|arrival| arrival.is_jump).collect();
        let end = jumps.last()?.second;

        // Several producers commit at different times, so a whole period has the longest pause in it.
        let longest_pause =
            jumps.windows(2).map(|pair| pair[1].second - pair[0].second).fold(0.0, f64::max);
        let shortest = MIN_SECONDS.max(MIN_PERIOD_SHARE * longest_pause);
        let start = jumps.iter().map(|jump| jump.second).rfind(|second| end - second >= shortest);
        let seconds = start.map_or(ASSUMED_SECONDS, |start| end - start);

        let counted = jumps.iter().filter(|jump| Some(jump.second) > start);
        let in_bursts = counted.map(|jump| jump.records).sum::<f64>() / seconds;
        let between = self
            .intervals
            .iter()
            .filter(|arrival| !arrival.is_jump && now - arrival.second < MIN_SECONDS);
        let steady = between.map(|arrival| arrival.records).sum::<f64>().max(0.0) / MIN_SECONDS;

        let has_stopped = now - end > 2.0 * seconds;
        (in_bursts > steady && !has_stopped).then_some(Bursts {
            rate: in_bursts + steady,
            seconds,
            is_measured: start.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rate of bursts after an hour in which this many records arrive in each second.
    fn rate(records: fn(u64) -> u64) -> Option<u64> {
        let mut arrivals = Arrivals::default();
        let mut total = 0;
        for second in 0..3600 {
            total += records(second);
            arrivals.add(second as f64, Some(total));
        }
        arrivals.bursts().map(|bursts| bursts.rate.round() as u64)
    }

    #[test]
    fn the_rate_is_that_of_whole_periods() {
        assert_eq!(rate(|second| 3600 * u64::from(second % 36 == 0)), Some(100));
        assert_eq!(rate(|second| 10 + 2000 * u64::from(second % 600 < 3)), Some(20));
        assert_eq!(rate(|second| 30_000 * u64::from([0, 40].contains(&(second % 600)))), Some(100));
    }

    #[test]
    fn a_rise_a_hiccup_and_bursts_that_have_ended_are_none() {
        assert_eq!(rate(|second| 9000 * u64::from(second > 3585)), None);
        assert_eq!(rate(|second| if second == 3590 { 9000 } else { 1000 }), None);
        assert_eq!(rate(|second| 6000 * u64::from(second % 60 == 0 && second < 3400)), None);
    }
}
