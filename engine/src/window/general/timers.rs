//! Timers of windows: those that triggers request, and those that drop a window.

use super::GeneralWindows;
use crate::checkpoint::Key;
use crate::error::Result;
use crate::stage::{Collector, EmitBudget};
use crate::time::Timestamp;
use crate::window::pane_function::PaneFunction;
use crate::window::panes::{PaneId, Timer};
use crate::window::trigger::{TimerRequest, Trigger};
use crate::window::{TimeKind, TimeWindow, WindowAssigner};

impl<K, T, As, Tr, Fun> GeneralWindows<K, T, As, Tr, Fun>
where
    K: Key,
    T: Clone + 'static,
    As: WindowAssigner<T>,
    Tr: Trigger<T>,
    Fun: PaneFunction<K, T>,
{
    /// Sets the timer that drops a window, unless the window never ends.
    pub(super) fn set_cleanup_timer(&mut self, pane: PaneId, window: TimeWindow) {
        let (kind, at) = match self.assigner.time() {
            None => return,
            Some(TimeKind::Event) => (TimeKind::Event, self.cleanup_time(window)),
            // No record is late in processing time, so the allowed lateness has no effect.
            Some(TimeKind::Processing) => (TimeKind::Processing, window.max_timestamp()),
        };

        // Only the end of the input reaches this time, and nothing needs cleaning up after it.
        if at < Timestamp::MAX {
            self.panes.set_timer(kind, Timer { at, drops: true, pane });
        }
    }

    /// Sets and deletes the timers that the trigger requested.
    pub(super) fn apply_timers(&mut self, pane: PaneId, now: Timestamp) {
        let end = self.panes.get(pane).window.max_timestamp();
        for TimerRequest { kind, at, set } in self.requests.drain(..) {
            let timer = Timer { at, drops: false, pane };
            let time = if kind == TimeKind::Event { self.watermark } else { now };
            if !set {
                self.panes.delete_timer(kind, timer);
            } else if time < Timestamp::MAX || at == end {
                // After the last watermark, a trigger that keeps setting timers would never stop.
                self.panes.set_timer(kind, timer);
            }
        }
    }

    /// Fires all timers up to `until`. Returns `false` if it stopped because there is no room.
    pub(super) fn fire_due<C: Collector<Fun::Out>>(
        &mut self,
        kind: TimeKind,
        until: Timestamp,
        out: &mut C,
    ) -> Result<bool> {
        let now = if kind == TimeKind::Event { self.now() } else { after(until) };
        let mut budget = EmitBudget::default();

        while self.panes.spills()
            && let Some(at) = self.panes.open_next_due(kind, until)?
        {
            // Only this key is open. Its later timers wait, as other keys may be due before them.
            while let Some(timer) = self.panes.next_due(kind, at) {
                self.fire(kind, timer, now, out)?;
            }
            self.panes.close_key()?;

            budget.spend();
            if budget.is_spent() {
                self.panes.enforce_spilled_limit()?;
                if !budget.renew(out) {
                    return Ok(false);
                }
            }
        }

        while let Some(timer) = self.panes.next_due(kind, until) {
            // A window that is only dropped emits nothing, so it needs no check for room.
            if !self.fire(kind, timer, now, out)? {
                continue;
            }
            budget.spend();
            if !budget.renew(out) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fires a timer: drops the window or calls the trigger. Returns `true` if the trigger was
    /// called.
    fn fire<C: Collector<Fun::Out>>(
        &mut self,
        kind: TimeKind,
        Timer { at, drops, pane }: Timer,
        now: Timestamp,
        out: &mut C,
    ) -> Result<bool> {
        let window = self.panes.get(pane).window;
        if drops {
            let mut pane = self.panes.remove(pane);
            self.trigger.clear(window, &mut pane.state);
            return Ok(false);
        }

        let result = self.call_trigger(pane, now, |trigger, state, context| match kind {
            TimeKind::Event => trigger.on_event_time(at, window, state, context),
            TimeKind::Processing => trigger.on_processing_time(at, window, state, context),
        });
        self.apply_result(pane, now, result, out)?;
        Ok(true)
    }
}

/// Returns the next millisecond. Only then has the clock passed `at`: records may arrive until its
/// end.
pub(super) fn after(at: Timestamp) -> Timestamp {
    Timestamp(at.0.saturating_add(1))
}
