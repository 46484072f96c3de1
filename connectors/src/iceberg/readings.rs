//! Tells the rows that a source has sent again from the older ones, by the names of their files. A sweep then drops whole files.

use serde::{Deserialize, Serialize};
use tidegate_engine::checkpoint::marks::Step;
use tidegate_engine::hash::random;

/// Another subtask may commit rows of a reading after its end, but not after this many more.
const REMEMBERED_READINGS: usize = 4;

const RANDOM_DIGITS: usize = 32;

/// The way in which the rows of a data file have got there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Origin {
    /// They have arrived outside of any reading.
    Bundle,
    Reading(u64),
    /// They may come from any other files, through a compaction.
    Unknown,
}

impl Origin {
    pub fn new_name(self) -> String {
        let suffix = match self {
            Origin::Bundle => String::new(),
            Origin::Reading(id) => format!("-reading-{id}"),
            Origin::Unknown => "-compacted".to_owned(),
        };
        format!("{:016x}{:016x}{suffix}.parquet", random(), random())
    }

    pub fn of(url: &str) -> Self {
        let name = url.rsplit('/').next().unwrap_or_default().trim_end_matches(".parquet");
        match name.split_once("-reading-") {
            Some((_, id)) => id.parse().map_or(Origin::Unknown, Origin::Reading),
            None if name.len() == RANDOM_DIGITS && u128::from_str_radix(name, 16).is_ok() => {
                Origin::Bundle
            }
            None => Origin::Unknown,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Reading {
    pub id: u64,
    /// The sequence number of its first snapshot.
    pub since: i64,
    /// That of its sweep, or of the snapshot that has given it up.
    end: Option<i64>,
}

/// The latest readings of a job.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Readings(Vec<Reading>);

impl Readings {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes a bundle of the snapshot with this sequence number. Returns the reading if that snapshot is to sweep.
    pub fn note(&mut self, (step, id): (Step, u64), sequence: i64) -> Option<Reading> {
        if !self.0.iter().any(|known| known.id == id) {
            self.0.truncate(REMEMBERED_READINGS - 1);
            self.0.insert(0, Reading { id, since: sequence, end: None });
        }

        let reading = self.0.iter_mut().find(|known| known.id == id && known.end.is_none())?;
        reading.end = (step != Step::Begin).then_some(sequence);
        let swept = (step == Step::Sweep).then_some(*reading)?;

        // Earlier readings were given up.
        self.0.iter_mut().for_each(|reading| reading.end = reading.end.or(Some(sequence)));
        Some(swept)
    }

    /// Undoes all that has happened after the snapshot with this sequence number.
    pub fn rolled_back_to(mut self, sequence: i64) -> Self {
        self.0.retain(|reading| reading.since <= sequence);
        self.0
            .iter_mut()
            .for_each(|reading| reading.end = reading.end.filter(|end| *end <= sequence));
        self
    }

    /// Returns the origin that the rows of a file have after a compaction; `None` if they must stay apart until a sweep.
    pub fn after_compaction(&self, origin: Origin) -> Option<Origin> {
        let mut open = self.0.iter().filter(|reading| reading.end.is_none()).peekable();
        if open.peek().is_none() {
            return Some(Origin::Unknown);
        }
        open.any(|reading| origin == Origin::Reading(reading.id)).then_some(origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_mixed_only_after_the_one_sweep_of_their_reading() {
        let mut readings = Readings::default();
        let origins =
            [Origin::Bundle, Origin::Reading(7)].map(|origin| Origin::of(&origin.new_name()));

        readings.note((Step::Begin, 7), 10);
        assert_eq!(
            origins.map(|origin| readings.after_compaction(origin)),
            [None, Some(Origin::Reading(7))]
        );

        let sweeps = [Step::Sweep, Step::Begin, Step::Sweep]
            .map(|step| readings.note((step, 7), 11).map(|swept| swept.since));
        assert_eq!(sweeps, [Some(10), None, None]);
        assert_eq!(
            origins.map(|origin| readings.after_compaction(origin)),
            [Some(Origin::Unknown); 2]
        );
        assert!(readings.rolled_back_to(10).note((Step::Sweep, 7), 12).is_some());
    }
}
