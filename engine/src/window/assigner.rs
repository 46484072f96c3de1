//! Window assigners choose the windows that a record belongs to.
//!
//! They serve windows with triggers, evictors or window functions. Plain aggregates over aligned
//! windows, sessions and counts have their own, cheaper operators.

use super::{AlignedWindows, Session, SessionGap, TimeKind, TimeTrigger, TimeWindow};
use super::{Evictor, NeverTrigger, NoEvictor, Trigger};
use crate::checkpoint::{Millis, StateParameters};
use crate::error::{Error, Result};
use crate::key_check::KeyOf;
use crate::time::Timestamp;

/// Assigns each record to its windows.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a window assigner",
    note = "use one, such as `Tumbling::event_time(duration)`, `Sliding::event_time(size, slide)` or `Session::event_time(gap)`"
)]
pub trait WindowAssigner<T>: Clone + Send + 'static {
    /// Trigger that is used unless the user sets another one.
    type DefaultTrigger: Trigger<T>;
    /// Evictor that is used unless the user sets an evictor or a trigger.
    type DefaultEvictor: Evictor<T>;

    /// Adds the windows of a record to `windows`. `at` is the record's event time, or the current
    /// processing time for processing-time windows.
    fn assign(&self, value: &T, at: Timestamp, windows: &mut Vec<TimeWindow>) -> Result;

    /// Returns the time domain of the windows, or `None` if they never end.
    fn time(&self) -> Option<TimeKind>;

    /// Returns `true` if overlapping and adjacent windows of a key merge into one, as sessions do.
    fn merges(&self) -> bool {
        false
    }

    /// Creates the default trigger.
    fn default_trigger(&self) -> Self::DefaultTrigger;

    /// Creates the default evictor.
    fn default_evictor(&self) -> Self::DefaultEvictor;

    /// Returns a sentence that describes an invalid setting, or `None` if the windows are valid.
    fn problem(&self) -> Option<String> {
        None
    }

    /// Returns the parameters of the windows. A job refuses to resume from windows with other ones.
    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("custom windows")
    }

    /// Returns the key of the records, if they are results of windows and each must come only once.
    #[doc(hidden)]
    fn result_key(&self) -> Option<KeyOf<T>> {
        None
    }
}

impl<T: 'static> WindowAssigner<T> for AlignedWindows {
    type DefaultTrigger = TimeTrigger;
    type DefaultEvictor = NoEvictor;

    fn assign(&self, _value: &T, at: Timestamp, windows: &mut Vec<TimeWindow>) -> Result {
        if self.is_cumulative || !self.calendar.is_plain() {
            windows.extend(self.layout().windows_of(at));
            return Ok(());
        }

        let AlignedWindows { size, slide, .. } = *self;
        // `i128`, because the difference may not fit into 64 bits at the ends of time.
        let into_slide = (i128::from(at.0) - i128::from(self.offset)).rem_euclid(slide.into());

        let mut start = at.0.saturating_sub(into_slide as i64);
        while at.0.saturating_sub(start) < size {
            let end = Timestamp(start.saturating_add(size));
            windows.push(TimeWindow { start: Timestamp(start), end });

            // No window begins before the first timestamp.
            let Some(before) = start.checked_sub(slide) else {
                break;
            };
            start = before;
        }
        Ok(())
    }

    fn time(&self) -> Option<TimeKind> {
        Some(AlignedWindows::time(self))
    }

    fn default_trigger(&self) -> TimeTrigger {
        TimeTrigger::new(AlignedWindows::time(self))
    }

    fn default_evictor(&self) -> NoEvictor {
        NoEvictor
    }

    fn problem(&self) -> Option<String> {
        AlignedWindows::problem(self)
    }

    fn state_parameters(&self) -> StateParameters {
        self.parameters()
    }
}

impl<T: 'static, G: SessionGap<T>> WindowAssigner<T> for Session<G> {
    type DefaultTrigger = TimeTrigger;
    type DefaultEvictor = NoEvictor;

    fn assign(&self, value: &T, at: Timestamp, windows: &mut Vec<TimeWindow>) -> Result {
        let gap = self.gap.gap(value);
        if gap < 1 {
            return Err(short_gap());
        }
        windows.push(TimeWindow { start: at, end: Timestamp(at.0.saturating_add(gap)) });
        Ok(())
    }

    fn time(&self) -> Option<TimeKind> {
        Some(self.time)
    }

    fn merges(&self) -> bool {
        true
    }

    fn default_trigger(&self) -> TimeTrigger {
        TimeTrigger::new(self.time)
    }

    fn default_evictor(&self) -> NoEvictor {
        NoEvictor
    }

    fn problem(&self) -> Option<String> {
        let short = self.gap.fixed().is_some_and(|gap| gap < 1);
        short.then(|| "a session with a gap of 0 ms never grows; give it at least 1 ms".to_owned())
    }

    fn state_parameters(&self) -> StateParameters {
        let gap = self.gap.fixed().map(|gap| Millis(gap).to_string());

        StateParameters::of_kind("session windows")
            .fixed("time", self.time.name())
            .fixed("gap", gap.as_deref().unwrap_or("dynamic"))
    }
}

#[cold]
pub(super) fn short_gap() -> Error {
    Error::user("a session gap of less than 1 ms; give every record a gap of at least 1 ms")
}

/// One window per key that holds all records and never ends. Its default trigger never fires, so
/// set another one. Results carry the timestamp of the newest record in the window.
#[derive(Clone, Copy, Debug, Default)]
pub struct GlobalWindows;

impl GlobalWindows {
    /// The only window: it covers all time.
    pub const WINDOW: TimeWindow = TimeWindow { start: Timestamp::MIN, end: Timestamp::MAX };
}

impl<T: 'static> WindowAssigner<T> for GlobalWindows {
    type DefaultTrigger = NeverTrigger;
    type DefaultEvictor = NoEvictor;

    fn assign(&self, _value: &T, _at: Timestamp, windows: &mut Vec<TimeWindow>) -> Result {
        windows.push(GlobalWindows::WINDOW);
        Ok(())
    }

    fn time(&self) -> Option<TimeKind> {
        None
    }

    fn default_trigger(&self) -> NeverTrigger {
        NeverTrigger
    }

    fn default_evictor(&self) -> NoEvictor {
        NoEvictor
    }

    fn state_parameters(&self) -> StateParameters {
        StateParameters::of_kind("global windows")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::window::{Sliding, Tumbling};
    use std::time::Duration;

    fn windows(spec: AlignedWindows, at: i64) -> Vec<(i64, i64)> {
        let mut windows = Vec::new();
        spec.assign(&(), Timestamp(at), &mut windows).expect("assigns");
        windows.iter().map(|w| (w.start.0, w.end.0)).collect()
    }

    #[test]
    fn aligned_windows_begin_at_the_offset_plus_multiples_of_the_slide() {
        let ms = Duration::from_millis;
        assert_eq!(windows(Tumbling::event_time(ms(10)), 10), [(10, 20)]);
        assert_eq!(windows(Tumbling::event_time(ms(10)), -1), [(-10, 0)]);
        assert_eq!(windows(Tumbling::event_time(ms(10)).offset(ms(3)), 12), [(3, 13)]);
        let sliding = Sliding::event_time(ms(10), ms(4));
        assert_eq!(windows(sliding, 9), [(8, 18), (4, 14), (0, 10)]);
        assert_eq!(windows(sliding, 11), [(8, 18), (4, 14)]);
    }
}
