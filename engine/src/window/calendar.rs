//! The scale on which aligned windows are evenly spaced. A *position* on it is a millisecond of local time, or a month.

use crate::checkpoint::{Millis, SavedParameters, StateParameters};
use crate::time::Timestamp;
use crate::zone::Zone;
use jiff::SignedDuration;
use jiff::civil::{Date, date};

const EPOCH: Date = date(1970, 1, 1);

/// The calendar repeats every 400 years.
const CYCLE_MONTHS: i64 = 400 * 12;
const CYCLE_MILLIS: i64 = 146_097 * 86_400_000;

/// Converts between instants and positions. By default, they are the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Calendar {
    pub zone: Option<Zone>,
    /// The milliseconds from midnight to the start of a month, if positions are months.
    pub month_offset: Option<i64>,
    /// Windows tell their bounds as local times.
    pub has_local_bounds: bool,
}

impl Calendar {
    pub fn from_parameters(saved: &SavedParameters) -> Option<Self> {
        let mut calendar = Calendar::default();
        if let Some(name) = saved.get("zone") {
            calendar.zone = Some(Zone::named(name)?);
        }
        if saved.contains_key("months") {
            calendar.month_offset = Some(Millis::parse(saved.get("offset")?)?.0);
        }
        Some(calendar)
    }

    /// Begins the parameters of windows. Those in UTC have never saved a zone, so local ones are another kind.
    pub fn parameters(&self, kind: &str) -> StateParameters {
        match self.zone {
            None => StateParameters::of_kind(kind),
            Some(zone) => {
                StateParameters::of_kind(&format!("local {kind}")).fixed("zone", zone.name())
            }
        }
    }

    pub fn is_plain(&self) -> bool {
        self.zone.is_none() && self.month_offset.is_none()
    }

    #[inline]
    pub fn position_at(&self, at: Timestamp) -> i64 {
        self.position_of(self.zone.map_or(at.0, |zone| zone.local_time(at)))
    }

    /// Returns the lowest position of all instants from `at` on.
    #[inline]
    pub fn lowest_from(&self, at: Timestamp) -> i64 {
        self.position_of(self.zone.map_or(at.0, |zone| zone.earliest_from(at)))
    }

    /// Returns the first instant at this position or a higher one.
    #[inline]
    pub fn first_instant(&self, position: i64) -> Timestamp {
        let local = self.first_local(position);
        self.zone.map_or(Timestamp(local), |zone| zone.first_instant(local))
    }

    /// Returns the last instant at this position or a lower one.
    #[inline]
    pub fn last_instant(&self, position: i64) -> Timestamp {
        let local = self.last_local(position);
        self.zone.map_or(Timestamp(local), |zone| zone.last_instant(local))
    }

    /// Returns the ends of a run of instants that contains `at`, and has only positions from `first` to `last`.
    #[inline]
    pub fn run_around(&self, at: Timestamp, [first, last]: [i64; 2]) -> (Timestamp, Timestamp) {
        let mut first = self.first_local(first);
        let mut last = self.last_local(last);

        if let Some(zone) = self.zone {
            let offset = zone.offset_at(at);
            let steady = zone.steady_span(at);
            first = first.saturating_sub(offset).max(steady.start).min(at.0);
            last = last.saturating_sub(offset).min(steady.end - 1).max(at.0);
        }
        (Timestamp(first), Timestamp(last))
    }

    #[inline]
    fn position_of(&self, local: i64) -> i64 {
        self.month_offset.map_or(local, |offset| month_of(local.saturating_sub(offset)))
    }

    #[inline]
    pub fn first_local(&self, position: i64) -> i64 {
        self.month_offset.map_or(position, |offset| start_of_month(position).saturating_add(offset))
    }

    #[inline]
    fn last_local(&self, position: i64) -> i64 {
        match self.month_offset {
            None => position,
            Some(_) => self.first_local(position.saturating_add(1)).saturating_sub(1),
        }
    }
}

/// Returns the whole months since 1970.
fn month_of(millis: i64) -> i64 {
    let day = EPOCH + SignedDuration::from_millis(millis.rem_euclid(CYCLE_MILLIS));
    let in_cycle = i64::from(day.year() - EPOCH.year()) * 12 + i64::from(day.month() - 1);
    millis.div_euclid(CYCLE_MILLIS) * CYCLE_MONTHS + in_cycle
}

fn start_of_month(month: i64) -> i64 {
    let in_cycle = month.rem_euclid(CYCLE_MONTHS) as i16;
    let day = date(EPOCH.year() + in_cycle / 12, (in_cycle % 12) as i8 + 1, 1);
    let cycles = i128::from(month.div_euclid(CYCLE_MONTHS)) * i128::from(CYCLE_MILLIS);
    super::slices::clamped(cycles + day.duration_since(EPOCH).as_millis())
}
