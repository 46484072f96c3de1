//! The watermarks of a source's splits, and their combined watermark.

use super::WatermarkGenerator;
use super::assign::PUBLISH_INTERVAL;
use super::by_clock::Emptiness;
use super::quiet::QuietReads;
use crate::observe::{SplitBoard, SplitSnapshot};
use crate::splits::{Backlog, SplitTracker, UNKNOWN_SPLIT};
use crate::time::Timestamp;
use std::marker::PhantomData;
use std::time::Duration;

/// The combined watermark of all splits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Combined {
    /// All splits are idle or have ended. Holds the highest watermark of all.
    Idle(Timestamp),
    /// An active split has no watermark yet, or the source has not looked for splits.
    Waiting,
    /// The lowest watermark of the active splits.
    At(Timestamp),
}

/// Keeps a watermark generator for each split.
#[derive(Clone)]
pub(super) struct PerSplit<T, G> {
    track: SplitTracker,
    version: u64,
    complete: bool,
    /// `true` while records of any split may still arrive from an operator before the strategy.
    awaits_unknown: bool,
    splits: Vec<Split<G>>,
    names: Vec<String>,
    board: SplitBoard,
    published_at: Timestamp,
    record: PhantomData<fn(T)>,
}

#[derive(Clone)]
struct Split<G> {
    generator: G,
    watermark: Timestamp,
    /// `true` if it had records since the end of the last turn.
    fresh: bool,
    active_since: Timestamp,
    idle: bool,
    ended: bool,
    /// `true` if it is too far ahead, so that the source pauses it.
    held: bool,
    /// `true` if some of its records have yet to arrive from an operator before the strategy.
    is_delayed: bool,
    quiet: QuietReads,
    emptiness: Emptiness,
}

impl<G> Split<G> {
    fn counts(&self) -> bool {
        self.is_delayed || !self.ended && (self.fresh || !self.idle)
    }
}

impl<T, G: WatermarkGenerator<T>> PerSplit<T, G> {
    /// Creates the generators for the splits of a tracker.
    pub(super) fn new(track: SplitTracker) -> Self {
        PerSplit {
            track,
            version: 0,
            complete: false,
            awaits_unknown: false,
            splits: Vec::new(),
            names: Vec::new(),
            board: SplitBoard::default(),
            published_at: Timestamp::MIN,
            record: PhantomData,
        }
    }

    /// Sets the board on which the splits are shown.
    pub(super) fn shown_on(mut self, board: SplitBoard) -> Self {
        self.board = board;
        self
    }

    #[cold]
    fn publish(&mut self, now: Timestamp) {
        self.published_at = now;

        let open = self.splits.iter().zip(&self.names).filter(|(split, _)| !split.ended);
        let shown = open.map(|(split, name)| SplitSnapshot {
            name: name.clone(),
            watermark: (split.watermark != Timestamp::MIN).then_some(split.watermark.0),
            idle: split.idle,
            active: (split.active_since != Timestamp::MIN).then_some(split.active_since.0),
        });
        self.board.show(shown.collect());
    }

    /// Returns `true` if the source reports its splits.
    #[inline(always)]
    pub(super) fn has_reports(&self) -> bool {
        self.track.is_declared()
    }

    /// Handles a record of the current split. Returns the watermark that leaves after it.
    #[inline(always)]
    pub(super) fn on_record(
        &mut self,
        prototype: &G,
        value: &T,
        at: Timestamp,
    ) -> Option<Timestamp> {
        let current = self.track.current();
        // The source may have added splits since the last turn.
        if current >= self.splits.len() {
            self.update_splits(prototype, Timestamp::MIN);
        }

        let split = self.splits.get_mut(current)?;
        split.fresh = true;
        let watermark = split.generator.on_record(value, at)?;
        split.watermark = split.watermark.max(watermark);
        split.idle = false;
        split.ended = false;

        match self.combined() {
            Combined::At(at) => Some(at),
            Combined::Idle(_) | Combined::Waiting => None,
        }
    }

    /// Copies the list of splits from the tracker.
    #[cold]
    fn update_splits(&mut self, prototype: &G, now: Timestamp) {
        // Read before the list, so that a change in between is noticed next time.
        self.version = self.track.version();
        let known = self.track.known();
        self.complete = known.complete;
        self.names = known.names;

        for _ in self.splits.len()..known.ended.len() {
            self.splits.push(Split {
                generator: prototype.clone(),
                watermark: Timestamp::MIN,
                fresh: false,
                active_since: now,
                idle: false,
                ended: false,
                held: false,
                is_delayed: false,
                quiet: QuietReads::default(),
                emptiness: Emptiness::default(),
            });
        }
        for (split, ended) in self.splits.iter_mut().zip(known.ended) {
            split.ended = ended;
        }
    }

    /// Raises the watermarks of the splits that have been empty for `delay`. It precedes [`PerSplit::advance`].
    pub(super) fn follow_clock(&mut self, now: Timestamp, delay: Duration) {
        self.track.take_backlogs(|activity| {
            for (number, split) in self.splits.iter_mut().enumerate() {
                let has_records =
                    split.fresh || split.held || split.ended || activity.is_delayed(number);
                let watermark =
                    split.emptiness.update(activity.backlog(number, now), has_records, delay);
                split.watermark = split.watermark.max(watermark.unwrap_or(Timestamp::MIN));
            }
        });
    }

    /// Returns the report of a source without splits.
    pub(super) fn take_backlog(&self, now: Timestamp) -> Option<Backlog> {
        self.track.take_backlogs(|activity| {
            if activity.is_any_delayed() {
                Some(Backlog::Unknown)
            } else {
                activity.backlog(0, now)
            }
        })
    }

    /// Ends a turn, and returns the combined watermark.
    pub(super) fn advance(
        &mut self,
        prototype: &G,
        now: Timestamp,
        idle_after: Option<Duration>,
    ) -> Combined {
        if self.version != self.track.version() {
            self.update_splits(prototype, now);
        }

        self.read_activity(now);
        for split in &mut self.splits {
            if std::mem::take(&mut split.fresh) {
                split.active_since = now;
                split.idle = false;
                let watermark = split.generator.periodic();
                split.watermark = split.watermark.max(watermark.unwrap_or(Timestamp::MIN));
            } else if split.held || split.is_delayed || split.active_since == Timestamp::MIN {
                // A paused split brings no records, but it is not idle. Nor is one that was found since the last turn.
                split.active_since = now;
            }
        }

        if self.track.is_stalled() {
            for split in &mut self.splits {
                split.active_since = now;
                split.idle = false;
            }
        } else if let Some(timeout) = idle_after {
            self.find_idle(now, timeout);
        }

        if self.published_at + PUBLISH_INTERVAL <= now {
            self.publish(now);
        }
        self.combined()
    }

    fn read_activity(&mut self, now: Timestamp) {
        let is_stalled = self.track.is_stalled();
        self.track.with_activity(|activity| {
            self.awaits_unknown = activity.is_delayed(UNKNOWN_SPLIT);
            for (number, split) in self.splits.iter_mut().enumerate() {
                split.is_delayed = activity.is_delayed(number);
                let is_active = split.fresh || split.held || split.is_delayed || is_stalled;
                split.quiet.update(activity.empty_reads(number), is_active, now);
            }
        });
    }

    /// Returns the number of reads that found no record, for a source without splits.
    pub(super) fn empty_reads(&self) -> u64 {
        self.track.with_activity(|activity| activity.empty_reads(0))
    }

    /// Marks all splits as idle.
    pub(super) fn fall_idle(&mut self) {
        self.splits.iter_mut().for_each(|split| split.idle = true);
    }

    /// Marks splits without a record for `timeout` as idle.
    fn find_idle(&mut self, now: Timestamp, timeout: Duration) {
        for split in &mut self.splits {
            // A split that had a record in this very turn is not idle, however short the timeout.
            split.idle |= split.active_since < now && split.active_since + timeout <= now;
            split.idle |= split.quiet.have_lasted(timeout);
        }
    }

    fn combined(&self) -> Combined {
        let counting = self.splits.iter().filter(|split| split.counts());
        match counting.map(|split| split.watermark).min() {
            _ if self.awaits_unknown => Combined::Waiting,
            None if self.complete => {
                let greatest = self.splits.iter().map(|split| split.watermark).max();
                Combined::Idle(greatest.unwrap_or(Timestamp::MIN))
            }
            None | Some(Timestamp::MIN) => Combined::Waiting,
            Some(least) => Combined::At(least),
        }
    }

    /// Pauses the splits whose watermark is beyond `limit`. Returns `true` if there are any.
    pub(super) fn hold(&mut self, limit: Timestamp) -> bool {
        for split in &mut self.splits {
            split.held = !split.ended && split.watermark > limit;
        }
        self.track.hold(self.splits.iter().map(|split| split.held));
        self.track.holds()
    }

    /// Changes the time at which the idle timeout of each active split has begun.
    pub(super) fn move_timeouts(&mut self, change: impl Fn(Timestamp) -> Timestamp) {
        let is_timed = |split: &&mut Split<G>| !split.idle && split.active_since != Timestamp::MIN;
        for split in self.splits.iter_mut().filter(is_timed) {
            split.active_since = change(split.active_since);
        }
    }

    /// Returns the time at which the next split may be idle.
    pub(super) fn next_idle(&self, timeout: Duration) -> Option<Timestamp> {
        let counting = self.splits.iter().filter(|split| split.counts());
        let since = counting.map(|split| split.active_since).min()?;
        // `find_idle` needs a later time than that of the last record. Without the extra millisecond, a
        // timeout of 0 would set the same timer forever.
        Some(since + timeout + Duration::from_millis(1))
    }
}

#[cfg(test)]
mod tests {
    use super::super::WatermarkStrategy;
    use super::*;

    type Bounded = super::super::BoundedOutOfOrderness;

    fn read(splits: &mut PerSplit<i64, Bounded>, fresh: &Bounded, split: usize, at: i64) {
        splits.track.enter(split);
        splits.on_record(fresh, &at, Timestamp(at));
    }

    #[test]
    fn the_slowest_active_split_decides() {
        let fresh = WatermarkStrategy::<i64, _>::monotonous().generator;
        let track = SplitTracker::default();
        let mut splits = PerSplit::new(track.clone());
        assert!(!splits.has_reports());
        track.declare();
        let idle = Some(Duration::from_millis(100));
        let advance =
            |splits: &mut PerSplit<i64, Bounded>, now| splits.advance(&fresh, Timestamp(now), idle);
        assert_eq!(advance(&mut splits, 0), Combined::Waiting, "none is known yet");
        let (a, b) = (track.add("a"), track.add("b"));
        track.complete();
        assert_eq!(advance(&mut splits, 0), Combined::Waiting);
        read(&mut splits, &fresh, a, 5000);
        assert_eq!(advance(&mut splits, 10), Combined::Waiting, "b may bring older ones");
        read(&mut splits, &fresh, b, 3000);
        assert_eq!(advance(&mut splits, 20), Combined::At(Timestamp(2999)));
        read(&mut splits, &fresh, a, 6000);
        assert_eq!(advance(&mut splits, 100), Combined::At(Timestamp(2999)));
        assert_eq!(advance(&mut splits, 120), Combined::At(Timestamp(5999)), "b is idle");
        track.end(a);
        let greatest = Combined::Idle(Timestamp(5999));
        assert_eq!(advance(&mut splits, 121), greatest);
        read(&mut splits, &fresh, b, 3500);
        assert_eq!(advance(&mut splits, 130), Combined::At(Timestamp(3499)));
    }

    #[test]
    fn the_greatest_watermark_decides_once_all_splits_are_idle() {
        let fresh = WatermarkStrategy::<i64, _>::monotonous().generator;
        let track = SplitTracker::default();
        let mut splits = PerSplit::new(track.clone());
        track.declare();
        let (a, b, _silent) = (track.add("a"), track.add("b"), track.add("c"));
        track.complete();
        let advance = |splits: &mut PerSplit<i64, Bounded>, now| {
            splits.advance(&fresh, Timestamp(now), Some(Duration::from_millis(100)))
        };
        assert_eq!(advance(&mut splits, 0), Combined::Waiting);
        for (split, at) in [(a, 5000), (b, 3000)] {
            read(&mut splits, &fresh, split, at);
        }
        assert_eq!(advance(&mut splits, 1), Combined::Waiting);
        let greatest = Combined::Idle(Timestamp(4999));
        assert_eq!(advance(&mut splits, 1001), greatest, "after a pause");
        read(&mut splits, &fresh, b, 4000);
        assert_eq!(advance(&mut splits, 1002), Combined::At(Timestamp(3999)));
        track.set_stalled(true);
        assert_eq!(
            advance(&mut splits, 5000),
            Combined::Waiting,
            "c may have records that wait for their schema"
        );
    }

    #[test]
    fn a_split_beyond_the_drift_limit_is_paused_and_not_idle() {
        let fresh = WatermarkStrategy::<i64, _>::monotonous().generator;
        let track = SplitTracker::default();
        let mut splits = PerSplit::new(track.clone());
        track.declare();
        let (a, b) = (track.add("a"), track.add("b"));
        track.complete();
        let idle = Some(Duration::from_millis(100));
        let advance = |splits: &mut PerSplit<i64, Bounded>, now, limit| {
            let combined = splits.advance(&fresh, Timestamp(now), idle);
            splits.hold(Timestamp(limit));
            (combined, track.is_held(a), track.is_held(b))
        };
        read(&mut splits, &fresh, a, 5001);
        read(&mut splits, &fresh, b, 3001);
        let at = |at| Combined::At(Timestamp(at));
        assert_eq!(advance(&mut splits, 0, 5000), (at(3000), false, false));
        assert_eq!(advance(&mut splits, 10, 4000), (at(3000), true, false));
        read(&mut splits, &fresh, b, 3501);
        assert_eq!(advance(&mut splits, 200, 4500), (at(3500), true, false));
        read(&mut splits, &fresh, b, 6001);
        let together = advance(&mut splits, 300, 5000);
        assert_eq!(together, (at(5000), false, true), "it was held, not idle");
        assert_eq!(advance(&mut splits, 301, 9000), (at(5000), false, false));
        assert!(!track.holds());
    }

    #[test]
    fn a_split_that_is_found_with_a_record_of_another_one_is_not_idle_at_once() {
        let fresh = WatermarkStrategy::<i64, _>::monotonous().generator;
        let track = SplitTracker::default();
        let mut splits = PerSplit::new(track.clone());
        track.declare();
        let (a, _b) = (track.add("a"), track.add("b"));
        track.complete();
        let advance = |splits: &mut PerSplit<i64, Bounded>, now| {
            splits.advance(&fresh, Timestamp(now), Some(Duration::from_millis(100)))
        };
        read(&mut splits, &fresh, a, 5001);
        assert_eq!(advance(&mut splits, 1000), Combined::Waiting);
        read(&mut splits, &fresh, a, 6001);
        assert_eq!(advance(&mut splits, 1099), Combined::Waiting);
        let without = Combined::At(Timestamp(6000));
        assert_eq!(advance(&mut splits, 1100), without, "b is idle");
    }

    #[test]
    fn a_source_without_splits_is_idle_at_once() {
        let fresh = WatermarkStrategy::<i64, _>::monotonous().generator;
        let track = SplitTracker::default();
        let mut splits = PerSplit::<i64, _>::new(track.clone());
        track.declare();
        track.complete();
        let combined = splits.advance(&fresh, Timestamp(0), None);
        assert_eq!(combined, Combined::Idle(Timestamp::MIN));
    }

    #[test]
    fn punctuated_watermarks_wait_for_the_other_splits() {
        let strategy = WatermarkStrategy::<i64, _>::punctuated(|_: &i64, at| Some(at));
        let track = SplitTracker::default();
        let mut splits = PerSplit::new(track.clone());
        track.declare();
        track.add("a");
        track.add("a");
        let mut read = |split, at: i64| {
            track.enter(split);
            splits.on_record(&strategy.generator, &at, Timestamp(at))
        };
        assert_eq!(read(0, 9), None);
        assert_eq!(read(1, 4), Some(Timestamp(4)));
        assert_eq!(read(1, 12), Some(Timestamp(9)));
    }
}
