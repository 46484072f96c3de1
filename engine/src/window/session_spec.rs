//! Declarations of session windows: their time domain and their gap.

use super::TimeKind;
use crate::time::millis;
use std::time::Duration;

/// Gap without records after which a session ends.
pub trait SessionGap<T>: Clone + Send + 'static {
    /// Returns the gap after a record in milliseconds, at least 1.
    fn gap(&self, value: &T) -> i64;

    /// Returns the gap if it is the same for all records.
    fn fixed(&self) -> Option<i64> {
        None
    }
}

/// Gap that is the same for all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FixedGap(i64);

impl<T> SessionGap<T> for FixedGap {
    #[inline(always)]
    fn gap(&self, _value: &T) -> i64 {
        self.0
    }

    fn fixed(&self) -> Option<i64> {
        Some(self.0)
    }
}

/// Gap that a function computes from each record.
#[derive(Clone, Copy)]
pub struct DynamicGap<F>(F);

impl<T, F: Fn(&T) -> Duration + Clone + Send + 'static> SessionGap<T> for DynamicGap<F> {
    #[inline(always)]
    fn gap(&self, value: &T) -> i64 {
        millis((self.0)(value))
    }
}

/// Session windows: a window of a key ends after a gap without records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session<G = FixedGap> {
    pub(super) time: TimeKind,
    pub(super) gap: G,
}

impl Session<FixedGap> {
    /// Creates event-time sessions, which end after `gap` without a record.
    pub fn event_time(gap: Duration) -> Self {
        Session { time: TimeKind::Event, gap: FixedGap(millis(gap)) }
    }

    /// Creates processing-time sessions, which end after `gap` without a record.
    pub fn processing_time(gap: Duration) -> Self {
        Session { time: TimeKind::Processing, gap: FixedGap(millis(gap)) }
    }
}

impl<F> Session<DynamicGap<F>> {
    /// Creates event-time sessions with a gap that `gap` computes from each record.
    pub fn dynamic<T>(gap: F) -> Self
    where
        F: Fn(&T) -> Duration + Clone + Send + 'static,
    {
        Session { time: TimeKind::Event, gap: DynamicGap(gap) }
    }

    /// Changes the sessions to processing time.
    pub fn in_processing_time(self) -> Self {
        Session { time: TimeKind::Processing, ..self }
    }
}
