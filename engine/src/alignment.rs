//! Watermark alignment: pauses sources that are too far ahead of others in event time.
//!
//! A join or a union must buffer the records of one stream until the other has come as far. So the members of an
//! *alignment group*, which are subtasks of any sources of a job, publish their watermarks on a board. A member stops
//! reading if it is ahead of the lowest watermark by more than the group's drift. Idle and ended members don't hold the others back.
//!
//! A board has the members of one process, which find it through the job's statistics. If other processes have members
//! too, it also knows the lowest watermark of those.

use crate::sync::Mutex;
use crate::time::{Timestamp, millis};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::Duration;

/// Interval at which a paused member checks the others.
pub const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// The alignment group of a stream, and its maximum drift.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatermarkAlignment {
    /// The group's name.
    pub group: String,
    /// The most by which a member's watermark may be ahead of the lowest one.
    pub max_drift: Duration,
}

/// The watermarks of all groups of a job.
#[derive(Debug, Default)]
pub struct AlignmentBoard {
    groups: Mutex<HashMap<String, Arc<Group>>>,
    /// `true` if other processes have members too. All members wait until the watermark of those is known.
    distributed: AtomicBool,
}

#[derive(Debug)]
struct Group {
    members: RwLock<Vec<Arc<AtomicI64>>>,
    /// The lowest watermark of the members in other processes.
    others: AtomicI64,
}

// Programs may pass an `AlignmentMember` to `catch_unwind`, and no code that can panic runs under this lock.
impl RefUnwindSafe for Group {}

impl AlignmentBoard {
    /// Adds a member without a watermark. The others wait for it until it has one, is idle, or ends.
    pub fn join(&self, alignment: &WatermarkAlignment) -> AlignmentMember {
        let mut groups = self.groups.lock();
        let group = groups.entry(alignment.group.clone()).or_insert_with(|| {
            // No member may run ahead of those in other processes before their watermark is known.
            let others =
                if self.distributed.load(Relaxed) { Timestamp::MIN } else { Timestamp::MAX };
            Arc::new(Group { members: RwLock::default(), others: AtomicI64::new(others.0) })
        });
        let group = group.clone();

        let mine = Arc::new(AtomicI64::new(Timestamp::MIN.0));
        let mut members = group.members.write();
        // If the count is 1, the member was dropped, and only the group still refers to it.
        members.retain(|member| Arc::strong_count(member) > 1);
        members.push(mine.clone());
        drop(members);

        AlignmentMember { group, mine, max_drift: alignment.max_drift, ends_on_drop: true }
    }

    /// Removes all groups. New ones have members in other processes too.
    pub fn distribute(&self) {
        // The flag comes first. Otherwise a member that joins in between would not wait for other processes.
        self.distributed.store(true, Relaxed);
        self.groups.lock().clear();
    }

    /// Returns the lowest watermark of each group's members in this process.
    pub fn least(&self) -> Vec<(String, Timestamp)> {
        let groups = self.groups.lock();
        groups.iter().map(|(name, group)| (name.clone(), group.least())).collect()
    }

    /// Sets the lowest watermark of a group's members in other processes.
    pub fn set_others(&self, group: &str, least: Timestamp) {
        let groups = self.groups.lock();
        if let Some(group) = groups.get(group) {
            group.others.store(least.0, Relaxed);
        }
    }
}

impl Group {
    fn least(&self) -> Timestamp {
        let members = self.members.read();
        let least = members.iter().map(|member| member.load(Relaxed)).min();
        Timestamp(least.unwrap_or(Timestamp::MAX.0))
    }
}

/// The membership of one subtask in its group. Dropping it is like [`AlignmentMember::end`].
#[derive(Debug)]
pub struct AlignmentMember {
    group: Arc<Group>,
    mine: Arc<AtomicI64>,
    max_drift: Duration,
    /// `false` if the others must keep waiting after a failure, until the next attempt joins.
    pub(crate) ends_on_drop: bool,
}

impl AlignmentMember {
    /// Publishes the member's watermark. An idle member becomes active.
    pub fn publish(&self, watermark: Timestamp) {
        self.mine.store(watermark.0, Relaxed);
    }

    /// Marks the member as idle, so that no other member waits for it.
    pub fn idle(&self) {
        self.publish(Timestamp::MAX);
    }

    /// Marks the member as ended.
    pub fn end(&self) {
        self.publish(Timestamp::MAX);
    }

    /// Returns the lowest watermark of the members that are neither idle nor ended; `Timestamp::MAX` if there are none.
    pub fn least(&self) -> Timestamp {
        let others = Timestamp(self.group.others.load(Relaxed));
        self.group.least().min(others)
    }

    /// Returns the highest watermark that a member may have without waiting.
    pub fn limit(&self) -> Timestamp {
        Timestamp(self.least().0.saturating_add(millis(self.max_drift)))
    }

    /// Returns `true` if a member at `watermark` must wait for the others.
    pub fn is_ahead(&self, watermark: Timestamp) -> bool {
        watermark > self.limit()
    }
}

impl Drop for AlignmentMember {
    fn drop(&mut self) {
        if self.ends_on_drop {
            self.end();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn within(max_drift: i64) -> WatermarkAlignment {
        WatermarkAlignment { group: "g".into(), max_drift: Duration::from_millis(max_drift as u64) }
    }

    #[test]
    fn a_member_beyond_the_drift_limit_waits() {
        let board = AlignmentBoard::default();
        let (fast, slow) = (board.join(&within(100)), board.join(&within(100)));
        fast.publish(Timestamp(50));
        assert!(fast.is_ahead(Timestamp(50)), "the other has said nothing");
        slow.publish(Timestamp(0));
        fast.publish(Timestamp(100));
        assert!(!fast.is_ahead(Timestamp(100)), "exactly the drift is allowed");
        assert!(fast.is_ahead(Timestamp(101)));
        assert!(!slow.is_ahead(Timestamp(0)));
        slow.publish(Timestamp(1));
        assert!(!fast.is_ahead(Timestamp(101)), "it has caught up");
    }

    #[test]
    fn members_wait_for_those_of_other_processes() {
        let board = AlignmentBoard::default();
        board.distribute();
        let member = board.join(&within(10));
        assert!(member.is_ahead(Timestamp(0)), "the others have said nothing");
        board.set_others("g", Timestamp(50));
        member.publish(Timestamp(60));
        assert!(!member.is_ahead(Timestamp(60)));
        assert!(member.is_ahead(Timestamp(61)));
        assert_eq!(board.least(), [("g".to_owned(), Timestamp(60))]);
    }

    #[test]
    fn idle_and_ended_members_block_nobody_until_they_return() {
        let board = AlignmentBoard::default();
        let (fast, slow, gone) =
            (board.join(&within(10)), board.join(&within(10)), board.join(&within(10)));
        fast.publish(Timestamp(1_000));
        slow.publish(Timestamp(5));
        drop(gone);
        assert_eq!(fast.least(), Timestamp(5));
        slow.idle();
        assert!(!fast.is_ahead(Timestamp(1_000)));
        slow.publish(Timestamp(5));
        assert!(fast.is_ahead(Timestamp(1_000)));
        slow.end();
        fast.end();
        assert_eq!(fast.least(), Timestamp::MAX);
    }

    #[test]
    fn groups_are_independent() {
        let board = AlignmentBoard::default();
        let one = board.join(&within(10));
        let other = WatermarkAlignment { group: "other".into(), ..within(10) };
        let _silent = board.join(&other);
        one.publish(Timestamp(1_000));
        assert!(!one.is_ahead(Timestamp(1_000)));
    }

    proptest! {
        /// Moves members forward unless they must wait. No step begins beyond the drift, and some member can always
        /// move until all have ended.
        #[test]
        fn drift_is_bounded_and_some_member_can_always_continue(
            steps in prop::collection::vec(1i64..200, 1..6),
            order in prop::collection::vec(0usize..6, 1..200),
            drift in 0i64..300,
        ) {
            let board = AlignmentBoard::default();
            let members: Vec<_> = steps.iter().map(|_| board.join(&within(drift))).collect();
            let mut at = vec![0i64; steps.len()];
            members.iter().for_each(|m| m.publish(Timestamp(0)));
            for turn in order {
                let going = (0..at.len()).filter(|i| !members[*i].is_ahead(Timestamp(at[*i])));
                prop_assert!(going.count() > 0, "all wait: {at:?}");
                let i = turn % at.len();
                if members[i].is_ahead(Timestamp(at[i])) {
                    continue;
                }
                at[i] += steps[i];
                members[i].publish(Timestamp(at[i]));
                let least = at.iter().min().copied().unwrap_or(0);
                prop_assert!(at[i] - least <= drift + steps[i], "{at:?}");
            }
        }
    }
}
