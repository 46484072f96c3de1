//! The schedule of aligned windows: which one fires next, and which slices are still needed.

use super::slices::{SliceLayout, Slices};
use crate::checkpoint::{Key, StateValue};
use crate::error::Result;
use crate::time::Timestamp;

/// Progress of an operator through its windows, in their time domain.
pub(super) struct WindowSchedule {
    pub layout: SliceLayout,
    /// Allowed lateness in milliseconds.
    pub lateness: i64,
    /// Time that has passed.
    pub watermark: Timestamp,
    /// Number of the first window that has not fired.
    pub next_window: i64,
    /// Time of the next firing or cleanup.
    pub due: Timestamp,
}

impl WindowSchedule {
    /// Creates a schedule at the beginning of time.
    pub fn new(layout: SliceLayout) -> Self {
        WindowSchedule {
            layout,
            lateness: 0,
            watermark: Timestamp::MIN,
            next_window: i64::MIN,
            due: Timestamp::MAX,
        }
    }

    /// Returns the time at which a window is dropped.
    pub fn cleanup_time(&self, window: i64) -> Timestamp {
        self.layout.cleanup_time(window, self.lateness)
    }

    /// Counts all windows that have ended as fired, including those without records.
    pub fn skip_ended_windows(&mut self) {
        let first_open = self.layout.first_open(self.watermark);
        self.next_window = self.next_window.max(first_open);
    }

    /// Opens the windows again that end after `to`, because event time is set back.
    pub fn rewind<K, V>(&mut self, to: Timestamp, slices: &mut Slices<K, V>) {
        let first_open = self.layout.first_open(to);
        self.next_window = self.next_window.min(first_open);
        slices.fired_windows.rewind(first_open);
    }

    /// Returns the first slice that is needed by a window that can still fire or be refined.
    pub fn first_needed(&self) -> i64 {
        let mut window = self.next_window;
        // After the last watermark, no record can refine a window.
        if self.lateness > 0 && self.watermark != Timestamp::MAX {
            let kept = Timestamp(self.watermark.0.saturating_sub(self.lateness));
            window = window.min(self.layout.first_open(kept));
        }
        self.layout.slices_of(window).start
    }

    /// Returns the next window that has something to emit.
    pub fn next_to_fire<K: Key, V: StateValue>(&self, slices: &Slices<K, V>) -> Option<i64> {
        let unfired = self.layout.slices_of(self.next_window).start;
        let slice = slices.first_from(unfired)?;
        // Windows that end before the first record have nothing to emit.
        let window = self.next_window.max(self.layout.first_window(slice));
        if self.layout.repeats_previous(window) {
            return Some(window.max(self.layout.first_open(self.layout.completes(window))));
        }
        Some(window)
    }

    /// Computes the time of the next firing or cleanup.
    pub fn update<K: Key, V: StateValue>(&mut self, slices: &Slices<K, V>) {
        let fires = self.next_to_fire(slices).map(|k| self.layout.completes(k));
        // With an allowed lateness, slices outlive the last firing of their windows.
        let oldest = slices.first_from(i64::MIN);
        let drops = oldest.map(|slice| self.cleanup_time(self.layout.last_window(slice)));

        self.due = fires.into_iter().chain(drops).min().unwrap_or(Timestamp::MAX);
    }

    /// Drops slices that no window needs any more, and schedules the next firing.
    pub fn finish_firing<K: Key, V: StateValue>(&mut self, slices: &mut Slices<K, V>) -> Result {
        self.skip_ended_windows();
        slices.drop_before(self.first_needed())?;
        slices.forget_fired(self.next_window);
        self.update(slices);
        Ok(())
    }
}
