//! The built-in triggers.

use super::trigger::{Trigger, TriggerContext, TriggerResult, named};
use super::{TimeKind, TimeWindow};
use crate::checkpoint::{StateParameters, StateValue};
use crate::time::{Timestamp, millis};
use std::time::Duration;

/// Fires when time passes the end of the window, then again for each record within the allowed
/// lateness. It is the default trigger of aligned windows and sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeTrigger(TimeKind);

/// Creates a [`TimeTrigger`] for event time.
#[derive(Clone, Copy, Debug)]
pub enum EventTimeTrigger {}

impl EventTimeTrigger {
    /// Creates a trigger that fires when the watermark passes the end of the window.
    #[allow(clippy::new_ret_no_self)]
    pub fn new() -> TimeTrigger {
        TimeTrigger(TimeKind::Event)
    }
}

/// Creates a [`TimeTrigger`] for processing time.
#[derive(Clone, Copy, Debug)]
pub enum ProcessingTimeTrigger {}

impl ProcessingTimeTrigger {
    /// Creates a trigger that fires when the clock passes the end of the window.
    #[allow(clippy::new_ret_no_self)]
    pub fn new() -> TimeTrigger {
        TimeTrigger(TimeKind::Processing)
    }
}

impl TimeTrigger {
    /// Creates a trigger that fires when time of this `kind` passes the end of the window.
    pub fn new(kind: TimeKind) -> Self {
        TimeTrigger(kind)
    }
}

impl<T> Trigger<T> for TimeTrigger {
    type State = ();

    fn on_element(
        &mut self,
        _value: &T,
        _at: Timestamp,
        window: TimeWindow,
        _state: &mut (),
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        let end = window.max_timestamp();
        // A record within the allowed lateness must not wait for the next watermark.
        if end <= context.time(self.0) {
            return TriggerResult::Fire;
        }

        context.register(self.0, end);
        TriggerResult::Continue
    }

    fn on_event_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        _state: &mut (),
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        fire_if(at == window.max_timestamp())
    }

    fn on_processing_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        _state: &mut (),
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        fire_if(at == window.max_timestamp())
    }

    fn can_merge(&self) -> bool {
        true
    }

    fn on_merge(&mut self, window: TimeWindow, _state: &mut (), context: &mut TriggerContext<'_>) {
        // If the end has passed, `on_element` fires for the record that caused the merge.
        if window.max_timestamp() > context.time(self.0) {
            context.register(self.0, window.max_timestamp());
        }
    }

    fn state_parameters(&self) -> StateParameters {
        named(self.0.name())
    }
}

fn fire_if(condition: bool) -> TriggerResult {
    if condition { TriggerResult::Fire } else { TriggerResult::Continue }
}

/// Never fires. It is the default trigger of global windows.
#[derive(Clone, Copy, Debug, Default)]
pub struct NeverTrigger;

impl<T> Trigger<T> for NeverTrigger {
    type State = ();

    fn on_element(
        &mut self,
        _value: &T,
        _at: Timestamp,
        _window: TimeWindow,
        _state: &mut (),
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        TriggerResult::Continue
    }

    fn can_merge(&self) -> bool {
        true
    }

    fn state_parameters(&self) -> StateParameters {
        named("never")
    }
}

/// Fires each time a window has received a certain number of records.
#[derive(Clone, Copy, Debug)]
pub struct CountTrigger(u64);

impl CountTrigger {
    /// Creates a trigger that fires with every `n`-th record of a window.
    pub fn new(n: u64) -> Self {
        CountTrigger(n)
    }
}

impl<T> Trigger<T> for CountTrigger {
    type State = u64;

    fn on_element(
        &mut self,
        _value: &T,
        _at: Timestamp,
        _window: TimeWindow,
        count: &mut u64,
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        *count += 1;
        if *count < self.0 {
            return TriggerResult::Continue;
        }
        *count = 0;
        TriggerResult::Fire
    }

    fn can_merge(&self) -> bool {
        true
    }

    fn merge(&mut self, into: &mut u64, other: u64) {
        *into += other;
    }

    fn state_parameters(&self) -> StateParameters {
        named(&format!("every {} records", self.0))
    }
}

/// Drops the records of a window each time another trigger fires.
#[derive(Clone, Copy, Debug)]
pub struct PurgingTrigger<Tr>(Tr);

impl<Tr> PurgingTrigger<Tr> {
    /// Creates a trigger that fires when `trigger` does and then drops the window's records.
    pub fn of(trigger: Tr) -> Self {
        PurgingTrigger(trigger)
    }
}

fn purging(result: TriggerResult) -> TriggerResult {
    if result.fires() { TriggerResult::FireAndPurge } else { result }
}

impl<T, Tr: Trigger<T>> Trigger<T> for PurgingTrigger<Tr> {
    type State = Tr::State;

    fn on_element(
        &mut self,
        value: &T,
        at: Timestamp,
        window: TimeWindow,
        state: &mut Tr::State,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        purging(self.0.on_element(value, at, window, state, context))
    }

    fn on_event_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        state: &mut Tr::State,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        purging(self.0.on_event_time(at, window, state, context))
    }

    fn on_processing_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        state: &mut Tr::State,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        purging(self.0.on_processing_time(at, window, state, context))
    }

    fn can_merge(&self) -> bool {
        self.0.can_merge()
    }

    fn merge(&mut self, into: &mut Tr::State, other: Tr::State) {
        self.0.merge(into, other);
    }

    fn on_merge(
        &mut self,
        window: TimeWindow,
        state: &mut Tr::State,
        context: &mut TriggerContext<'_>,
    ) {
        self.0.on_merge(window, state, context);
    }

    fn clear(&mut self, window: TimeWindow, state: &mut Tr::State) {
        self.0.clear(window, state);
    }

    fn state_parameters(&self) -> StateParameters {
        self.0.state_parameters().map_value("trigger", |inner| format!("{inner}, purging"))
    }
}

/// Fires when a record differs too much from the record of the last firing.
#[derive(Clone)]
pub struct DeltaTrigger<F> {
    threshold: f64,
    delta: F,
}

impl<F> DeltaTrigger<F> {
    /// Creates a trigger that fires when `delta(last, record)` is greater than `threshold`. `last`
    /// is the record of the last firing; before that, it is the first record of the window.
    pub fn new(threshold: f64, delta: F) -> Self {
        DeltaTrigger { threshold, delta }
    }
}

impl<T, F> Trigger<T> for DeltaTrigger<F>
where
    T: StateValue + Clone + Send,
    F: Fn(&T, &T) -> f64 + Clone + Send + 'static,
{
    type State = Option<T>;

    fn on_element(
        &mut self,
        value: &T,
        _at: Timestamp,
        _window: TimeWindow,
        last: &mut Option<T>,
        _context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        let fires = match last {
            Some(last) => (self.delta)(last, value) > self.threshold,
            None => {
                *last = Some(value.clone());
                false
            }
        };

        if fires {
            *last = Some(value.clone());
        }
        fire_if(fires)
    }

    fn state_parameters(&self) -> StateParameters {
        // Its state is a record, which any threshold can use.
        named("delta")
    }
}

/// Fires at regular intervals while the window is open, and at its end.
#[derive(Clone, Copy, Debug)]
pub struct ContinuousTrigger {
    kind: TimeKind,
    interval: i64,
}

/// Creates a [`ContinuousTrigger`] for event time.
#[derive(Clone, Copy, Debug)]
pub enum ContinuousEventTimeTrigger {}

impl ContinuousEventTimeTrigger {
    /// Creates a trigger that fires at multiples of `interval` and at the end of the window. It
    /// fires only once if the watermark passes several multiples together.
    pub fn of(interval: Duration) -> ContinuousTrigger {
        ContinuousTrigger { kind: TimeKind::Event, interval: millis(interval).max(1) }
    }
}

/// Creates a [`ContinuousTrigger`] for processing time.
#[derive(Clone, Copy, Debug)]
pub enum ContinuousProcessingTimeTrigger {}

impl ContinuousProcessingTimeTrigger {
    /// Creates a trigger that fires at multiples of `interval` on the clock, and when the clock
    /// reaches the end of the window.
    pub fn of(interval: Duration) -> ContinuousTrigger {
        ContinuousTrigger { kind: TimeKind::Processing, interval: millis(interval).max(1) }
    }
}

impl ContinuousTrigger {
    fn next(&self, after: Timestamp) -> Timestamp {
        let before = after.0.div_euclid(self.interval).saturating_mul(self.interval);
        Timestamp(before.saturating_add(self.interval))
    }

    fn on_time(
        &self,
        at: Timestamp,
        window: TimeWindow,
        next: &mut Option<Timestamp>,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        if *next == Some(at) {
            *next = None;
            let time = context.time(self.kind);
            // An event-time window can stay open after the clock has passed its end. Then the
            // trigger keeps firing.
            if self.kind == TimeKind::Processing || time < window.max_timestamp() {
                self.set(self.next(time.max(at)), next, context);
            }
            return TriggerResult::Fire;
        }

        fire_if(at == window.max_timestamp())
    }

    fn set(&self, at: Timestamp, next: &mut Option<Timestamp>, context: &mut TriggerContext<'_>) {
        *next = Some(at);
        context.register(self.kind, at);
    }
}

impl<T> Trigger<T> for ContinuousTrigger {
    /// Time of the next regular firing.
    type State = Option<Timestamp>;

    fn on_element(
        &mut self,
        _value: &T,
        at: Timestamp,
        window: TimeWindow,
        next: &mut Option<Timestamp>,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        let time = context.time(self.kind);
        if self.kind == TimeKind::Event && window.max_timestamp() <= time {
            return TriggerResult::Fire;
        }

        // Before the first watermark, event time is still `MIN`. The next multiple of the interval
        // would be far in the past.
        let from = if self.kind == TimeKind::Event { at.max(time) } else { time };
        if next.is_none() {
            self.set(self.next(from), next, context);
        }

        // The clock may have passed the end of an event-time window before its first record.
        if window.max_timestamp() > time {
            context.register(self.kind, window.max_timestamp());
        }
        TriggerResult::Continue
    }

    fn on_event_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        next: &mut Option<Timestamp>,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        self.on_time(at, window, next, context)
    }

    fn on_processing_time(
        &mut self,
        at: Timestamp,
        window: TimeWindow,
        next: &mut Option<Timestamp>,
        context: &mut TriggerContext<'_>,
    ) -> TriggerResult {
        self.on_time(at, window, next, context)
    }

    fn can_merge(&self) -> bool {
        true
    }

    fn merge(&mut self, into: &mut Option<Timestamp>, other: Option<Timestamp>) {
        *into = (*into).into_iter().chain(other).min();
    }

    fn on_merge(
        &mut self,
        window: TimeWindow,
        next: &mut Option<Timestamp>,
        context: &mut TriggerContext<'_>,
    ) {
        // The merge has deleted the timers of both windows, but this state has survived.
        if let Some(next) = *next {
            context.register(self.kind, next);
        }
        if window.max_timestamp() > context.time(self.kind) {
            context.register(self.kind, window.max_timestamp());
        }
    }

    fn state_parameters(&self) -> StateParameters {
        // Its state is the time of the next firing, from which any interval can count.
        named(&format!("continuous in {}", self.kind.name()))
    }
}
