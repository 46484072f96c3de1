//! Sessions of one key: disjoint intervals of time, in order.
//!
//! Nearly always a record extends the newest session of its key, and most keys have no other. So
//! the newest session is stored inline and tried first. The others are in a queue that allocates
//! nothing while it is empty.

use super::{TimeWindow, Windowed};
use crate::state::{ChunkedList, Position};
use crate::time::Timestamp;
use serde::{Deserialize, Deserializer, Serialize};

/// Session with its accumulator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LiveSession<A> {
    #[serde(deserialize_with = "as_time")]
    pub start: i64,
    /// End of the session: the latest sum of a record's timestamp and its gap.
    #[serde(deserialize_with = "as_time")]
    pub end: i64,
    /// Time of its entry in the deadline queue.
    #[serde(deserialize_with = "as_time")]
    pub due: i64,
    /// `true` if the result was emitted. The session then only waits for late records.
    pub fired: bool,
    pub acc: A,
}

/// Reads milliseconds as a [`Timestamp`], so that tools show them as a time.
fn as_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    Timestamp::deserialize(deserializer).map(Timestamp::millis)
}

/// Next step for a session that received a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SessionAction {
    /// Waits for the current deadline.
    Waits,
    /// Emits the result immediately, because the session has already ended.
    Emit,
    /// Adds a deadline at this time, because the current one is too late or has fired.
    Enter(i64),
}

impl<A> LiveSession<A> {
    /// Creates a session that is due when it ends.
    pub fn new(window: TimeWindow, acc: A) -> Self {
        let (start, end) = (window.start.0, window.end.0);
        LiveSession { start, end, due: end - 1, fired: false, acc }
    }

    /// Merges the next session into this one.
    fn merge(&mut self, next: LiveSession<A>, merge: impl Fn(&mut A, A)) {
        self.extend(next.window());
        merge(&mut self.acc, next.acc);
        // Both deadlines are in the queue. The earlier one may be too early, but never too late.
        self.due = self.due.min(next.due);
        self.fired |= next.fired;
    }

    pub fn window(&self) -> TimeWindow {
        TimeWindow { start: Timestamp(self.start), end: Timestamp(self.end) }
    }

    pub fn windowed<K, V>(&self, key: K, value: V) -> Windowed<K, V> {
        Windowed { key, window: self.window(), value }
    }

    #[inline(always)]
    pub fn extend(&mut self, window: TimeWindow) {
        self.start = self.start.min(window.start.0);
        self.end = self.end.max(window.end.0);
    }

    /// Handles a deadline. Returns the next one, and `true` if the session must be emitted. The
    /// session is over if the next deadline is not after `now`.
    #[inline]
    pub fn comes_due(&mut self, now: i64, lateness: i64) -> (i64, bool) {
        let last = self.end - 1;
        let fires = !self.fired && last <= now;
        self.fired |= fires;

        let next = if self.fired { last.saturating_add(lateness) } else { last };
        if next > now {
            self.due = next;
        }
        (next, fires)
    }

    /// Returns what to do after a record was added. Sessions that end at or before `fired_until`
    /// have fired.
    pub fn next_action(&mut self, fired_until: i64) -> SessionAction {
        if self.end <= fired_until {
            self.fired = true;
            return SessionAction::Emit;
        }

        // A fired session that now ends after the watermark must fire once more.
        self.fired = false;
        if self.due < self.end {
            return SessionAction::Waits;
        }

        // Only the deadline that drops a fired session can be this late.
        self.due = self.end - 1;
        SessionAction::Enter(self.due)
    }
}

/// Sessions of one key; at least one. They are sorted by end and start. Sessions that end at or
/// before `gone` count as removed; only these may overlap with others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct KeySessions<A> {
    pub last: LiveSession<A>,
    earlier: ChunkedList<LiveSession<A>>,
}

impl<A> KeySessions<A> {
    pub fn new(session: LiveSession<A>) -> Self {
        KeySessions { last: session, earlier: ChunkedList::default() }
    }

    /// Returns the newest session if `window` touches it and no other.
    #[inline(always)]
    pub fn only_last(&mut self, window: TimeWindow, gone: i64) -> Option<&mut LiveSession<A>> {
        let (start, end) = (window.start.0, window.end.0);
        let last = &mut self.last;
        let touches = start <= last.end && last.start <= end && last.end > gone;
        let before = self.earlier.back().map_or(i64::MIN, |session| session.end);
        (touches && (before < start || before <= gone)).then_some(last)
    }

    /// Adds a window and merges all sessions that it touches. `make` creates the accumulator if the
    /// session is new. A window that touches none must end after `gone`.
    pub fn insert(
        self,
        window: TimeWindow,
        gone: i64,
        make: impl FnOnce() -> A,
        merge: impl Fn(&mut A, A),
    ) -> (Self, Inserted) {
        let mut list = self.earlier;
        list.push_back(self.last);

        let inserted = match first_touched(&list, window, gone) {
            Ok(at) => {
                let mut swallowed = 0;
                while list.get(list.next(at)).is_some_and(|next| next.start <= window.end.0) {
                    let next = list.remove(list.next(at)).expect("it was just seen");
                    list.get_mut(at).expect("it is touched").merge(next, &merge);
                    swallowed += 1;
                }
                list.get_mut(at).expect("it is touched").extend(window);
                Inserted { at, swallowed: Some(swallowed) }
            }
            Err(at) => {
                let at = list.insert(at, LiveSession::new(window, make()));
                Inserted { at, swallowed: None }
            }
        };

        let last = list.pop_back().expect("one was inserted");
        (KeySessions { last, earlier: list }, inserted)
    }

    /// Returns `true` if the window touches no session, so that it would be a new one.
    pub fn stands_alone(&self, window: TimeWindow, gone: i64) -> bool {
        let last = &self.last;
        let apart = last.end <= gone || window.start.0 > last.end || last.start > window.end.0;
        apart && first_touched(&self.earlier, window, gone).is_err()
    }

    /// Returns the session at a position. The newest one is at the end of the others.
    pub fn at(&mut self, at: Position) -> &mut LiveSession<A> {
        self.earlier.get_mut(at).unwrap_or(&mut self.last)
    }

    /// Returns the position of the session with this deadline.
    pub fn find_due(&self, due: i64, lateness: i64) -> Option<Position> {
        let oldest = self.search(Position::FIRST, due.saturating_sub(lateness), due);
        if oldest.is_some() || lateness == 0 {
            return oldest;
        }

        // A busy key may have many sessions in between, which have fired and wait for late records.
        self.search(self.earlier.partition_point(|session| session.end <= due), due, due)
    }

    /// Looks for a deadline from a position on, in the sessions that have begun by `begun`.
    fn search(&self, mut at: Position, begun: i64, due: i64) -> Option<Position> {
        loop {
            let session = self.earlier.get(at).unwrap_or(&self.last);

            // The deadline of a session that has merged is not found, and a busy key may have many later ones.
            if session.start > begun.saturating_add(1) {
                return None;
            }
            if session.due == due {
                return Some(at);
            }
            if std::ptr::eq(session, &self.last) {
                return None;
            }
            at = self.earlier.next(at);
        }
    }

    /// Returns all sessions in order.
    pub fn iter(&self) -> impl Iterator<Item = &LiveSession<A>> {
        self.earlier.iter().chain(std::iter::once(&self.last))
    }

    /// Removes a session. Returns `false` if it is the only one; then the caller must drop the
    /// whole list.
    pub fn remove(&mut self, at: Position) -> bool {
        if self.earlier.remove(at).is_some() {
            return true;
        }

        match self.earlier.pop_back() {
            Some(before) => {
                self.last = before;
                true
            }
            None => false,
        }
    }
}

/// Outcome of [`KeySessions::insert`]: the session's position.
#[derive(Debug)]
pub(super) struct Inserted {
    pub at: Position,
    /// Number of other sessions that were merged into it; `None` if the session is new.
    pub swallowed: Option<usize>,
}

/// Returns the position of the first session that the window touches, or else the place of a new one. Removed sessions
/// don't count.
fn first_touched<A>(
    list: &ChunkedList<LiveSession<A>>,
    window: TimeWindow,
    gone: i64,
) -> Result<Position, Position> {
    let first = list.partition_point(|session| session.end < window.start.0 || session.end <= gone);
    let touches = list.get(first).is_some_and(|session| session.start <= window.end.0);
    if touches { Ok(first) } else { Err(first) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(start: i64, end: i64) -> TimeWindow {
        TimeWindow::new(start, end)
    }

    fn list(windows: &[(i64, i64)], gone: i64) -> Vec<(i64, i64)> {
        let session = |(start, end)| LiveSession::new(window(start, end), 1u32);
        let mut sessions = KeySessions::new(session(windows[0]));
        for (start, end) in &windows[1..] {
            let merge = |into: &mut u32, other: u32| *into += other;
            sessions = sessions.insert(window(*start, *end), gone, || 1, merge).0;
        }
        sessions.iter().map(|s| (s.start, s.end)).collect()
    }

    #[test]
    fn touching_sessions_merge_and_others_stay_in_order() {
        assert_eq!(list(&[(50, 60), (10, 20), (30, 40)], 0), [(10, 20), (30, 40), (50, 60)]);
        assert_eq!(list(&[(10, 20), (20, 30)], 0), [(10, 30)], "touching at the end");
        assert_eq!(list(&[(10, 20), (21, 30)], 0), [(10, 20), (21, 30)]);
        assert_eq!(list(&[(10, 20), (30, 40), (50, 60), (15, 55)], 0), [(10, 60)]);
    }

    #[test]
    fn removed_sessions_do_not_merge() {
        assert_eq!(list(&[(10, 20), (15, 30)], 20), [(10, 20), (15, 30)]);
    }

    #[test]
    fn deadlines_are_found_on_both_sides_of_the_sessions_that_wait_for_late_records() {
        const LATENESS: i64 = 100;
        let mut sessions = KeySessions::new(LiveSession::new(window(0, 5), ()));
        for start in (10..=110).step_by(10) {
            sessions.last.comes_due(90, LATENESS);
            sessions = sessions.insert(window(start, start + 5), 0, || (), |_, _| ()).0;
        }

        let mut start_of = |due| sessions.find_due(due, LATENESS).map(|at| sessions.at(at).start);
        assert_eq!([94, 95, 104].map(&mut start_of), [Some(90), None, Some(0)]);
    }

    #[test]
    fn the_last_session_is_left_for_the_caller_to_remove() {
        let mut sessions = KeySessions::new(LiveSession::new(window(0, 5), ()));
        sessions = sessions.insert(window(10, 15), 0, || (), |_, _| ()).0;
        assert!(sessions.remove(sessions.find_due(14, 0).unwrap()));
        assert_eq!(sessions.last.start, 0);
        assert!(!sessions.remove(Position::FIRST));
    }
}
