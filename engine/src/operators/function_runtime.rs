//! States and timers of process functions, and the checks that all of these functions share.

use crate::build::OpenContext;
use crate::checkpoint::{Key, StateVisitor};
use crate::error::{Error, Result};
use crate::operator::Progress;
use crate::process::{TimerContext, TimerService};
use crate::stage::Collector;
use crate::state::{BroadcastStates, KeyedStates, OperatorStates};
use crate::time::Timestamp;

/// States and timers of a process function on a keyed stream. `S` holds the function's handles.
pub(super) struct KeyedRuntime<K, S> {
    opened: Option<Opened<K, S>>,
    pub(super) timers: TimerService<K>,
}

struct Opened<K, S> {
    handles: S,
    keyed: KeyedStates<K>,
    /// Empty if the function has no broadcast stream.
    broadcast: BroadcastStates,
    elements: OperatorStates,
}

impl<K, S> Default for KeyedRuntime<K, S> {
    /// Creates a runtime that is not open yet.
    fn default() -> Self {
        KeyedRuntime { opened: None, timers: TimerService::default() }
    }
}

impl<K, S> KeyedRuntime<K, S> {
    /// Returns the states that the function declared, or `None` before it is open.
    pub(super) fn states(&self) -> Option<(&KeyedStates<K>, &BroadcastStates)> {
        let opened = self.opened.as_ref()?;
        Some((&opened.keyed, &opened.broadcast))
    }
}

impl<K: Key, S> KeyedRuntime<K, S> {
    /// Calls `open`, which declares the function's states and returns its handles.
    pub(super) fn open<F>(&mut self, context: &mut OpenContext<'_>, open: F) -> Result
    where
        F: FnOnce(&mut KeyedStates<K>, &mut BroadcastStates, &mut OpenContext<'_>) -> Result<S>,
    {
        self.timers.open(context);

        let mut keyed = KeyedStates::new(context.name(), context.clock());
        let mut broadcast = BroadcastStates::new(context.name());
        let handles = open(&mut keyed, &mut broadcast, context)?;
        let elements = context.take_operator_states();
        check_names(&[&keyed.names(), &broadcast.names(), &elements.names()])?;

        self.opened = Some(Opened { handles, keyed, broadcast, elements });
        Ok(())
    }

    /// Returns what the function needs to process a record.
    #[inline(always)]
    pub(super) fn handles(&mut self) -> Result<(&mut S, &TimerService<K>)> {
        match &mut self.opened {
            Some(opened) => Ok((&mut opened.handles, &self.timers)),
            None => Err(not_open()),
        }
    }

    /// Fires the event timers that are due, until there is no room downstream.
    pub(super) fn fire_event<O, C: Collector<O>>(
        &mut self,
        out: &mut C,
        mut on_timer: impl FnMut(&mut S, &TimerContext<'_, K>, Timestamp, &mut C) -> Result,
    ) -> Result<Progress> {
        let Some(Opened { handles, .. }) = &mut self.opened else {
            return Err(not_open());
        };
        self.timers.fire_event(out, |cx, at, out| on_timer(handles, cx, at, out))
    }

    /// Removes expired state and fires the processing timers that are due.
    pub(super) fn fire_processing<O, C: Collector<O>>(
        &mut self,
        now: Timestamp,
        out: &mut C,
        mut on_timer: impl FnMut(&mut S, &TimerContext<'_, K>, Timestamp, &mut C) -> Result,
    ) -> Result {
        let Some(Opened { handles, keyed, .. }) = &mut self.opened else {
            return Err(not_open());
        };

        keyed.sweep(now);
        // The timer may have been due for expired state only.
        if self.timers.next_processing().is_none_or(|at| at > now) {
            return Ok(());
        }
        self.timers.fire_processing(now, out, |cx, at, out| on_timer(handles, cx, at, out))
    }

    /// Returns the time at which to call [`Self::fire_processing`].
    pub(super) fn next_timer(&self) -> Option<Timestamp> {
        let sweep = self.opened.as_ref().and_then(|opened| opened.keyed.next_sweep());
        let timer = self.timers.next_processing();
        timer.into_iter().chain(sweep).min()
    }

    /// Saves or loads all states and timers.
    pub(super) fn state(&mut self, visitor: &mut StateVisitor<'_>) -> Result {
        let Some(opened) = &mut self.opened else {
            return Err(not_open());
        };

        opened.keyed.state(visitor)?;
        opened.broadcast.state(visitor)?;
        opened.elements.state(visitor)?;
        self.timers.state(visitor)
    }
}

/// Returns the error of an operator that is used before it is open.
#[cold]
pub(super) fn not_open() -> Error {
    Error::internal("a process function was called before it was opened")
}

/// Returns an error if two states of an operator have the same name.
pub(super) fn check_names(groups: &[&[&str]]) -> Result {
    let mut names = groups.concat();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(Error::user(format_args!(
            "two states of different kinds are named '{}'; give each state its own name",
            pair[0]
        ))),
        None => Ok(()),
    }
}
