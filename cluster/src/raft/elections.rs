//! Election timeouts. Each member has a rank, and campaigns after those of lower ranks: members that campaign together split
//! the votes.
//!
//! The ranks follow from the cluster state, so they change with it. Members of the active region come first: a leader in
//! another region would add a round trip between regions to each change.

use crate::registry::ClusterState;
use std::ops::RangeInclusive;

/// The highest rank with its own timeout in the active region.
const MAX_ACTIVE_RANK: usize = 3;

/// The highest rank with its own timeout in the other regions.
const MAX_STANDBY_RANK: usize = 10;

/// Ticks between two ranks in the active region. The timeouts of the ranks must not overlap.
const ACTIVE_RANK_TICKS: usize = 4;

/// Ticks between two ranks in the other regions, whose messages take longer.
const STANDBY_RANK_TICKS: usize = 20;

/// Ticks for which the other regions wait, so that all ranks of the active region campaign first.
const STANDBY_DELAY_TICKS: usize = (MAX_ACTIVE_RANK + 1) * ACTIVE_RANK_TICKS;

/// Returns the ticks without a leader after which a member campaigns. `leader` led last: it is lost then, so it has no rank.
pub(super) fn election_timeout(
    state: &ClusterState,
    election_tick: usize,
    me: u64,
    leader: u64,
) -> RangeInclusive<usize> {
    let members = &state.members;
    let recorded = &state.regions;

    // Without regions in the cluster state, that of the first member is the active one, and the others follow with their
    // members.
    let active = recorded.is_enabled().then_some(&recorded.active);
    let of_members = members.values().map(|member| &member.region);
    let regions: Vec<&String> =
        active.into_iter().chain(&recorded.known).chain(of_members).collect();

    // Members are ordered by the position of their region, and then by their number.
    let position = |id: u64| {
        let region = &members.get(&id)?.region;
        let region = if region.is_empty() { active.unwrap_or(region) } else { region };
        Some((regions.iter().position(|known| *known == region)?, id))
    };
    let (active, standby): (Vec<_>, Vec<_>) = members
        .keys()
        .filter(|id| **id != me && **id != leader)
        .filter_map(|id| position(*id))
        .partition(|(region, _)| *region == 0);
    // A member that joins is not in its own cluster state yet, so it comes last.
    let mine = position(me).unwrap_or((usize::MAX, me));
    let rank = |others: &[(usize, u64)]| others.iter().filter(|other| **other < mine).count();

    if mine.0 == 0 {
        let first = election_tick + ACTIVE_RANK_TICKS * rank(&active).min(MAX_ACTIVE_RANK);
        // The others may have counted one tick less, and would not vote yet.
        first + 1..=first + 2
    } else {
        let first = election_tick
            + STANDBY_DELAY_TICKS
            + STANDBY_RANK_TICKS * rank(&standby).min(MAX_STANDBY_RANK);
        first..=first + 10
    }
}

/// Chooses one of the ticks. Members with the same rank get different ones in most terms.
pub(super) fn choose_tick(ticks: &RangeInclusive<usize>, me: u64, term: u64) -> usize {
    let mixed = (me ^ term.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    let count = (ticks.end() - ticks.start() + 1) as u64;
    ticks.start() + (mixed % count) as usize
}

#[cfg(test)]
mod tests {
    use super::super::config::{DISTANT_ELECTION_TICK, ELECTION_TICK, MAX_ELECTION_TICK};
    use super::*;
    use crate::registry::Member;

    fn record(regions: &[&str]) -> ClusterState {
        let member = |(region, id): (&&str, u64)| {
            let (url, region) = (format!("http://{id}"), (*region).to_owned());
            (id, Member { url, region })
        };
        ClusterState {
            members: regions.iter().zip(1..).map(member).collect(),
            ..ClusterState::default()
        }
    }

    #[test]
    fn no_two_members_campaign_at_the_same_time_and_the_active_region_comes_first() {
        for regions in [&["a", "a", "a"][..], &["a", "b", "a", "b", "c"], &["a", "b", "c"]] {
            let record = record(regions);
            let members = &record.members;
            for lost in 0..=members.len() as u64 {
                let rest = members.iter().filter(|(id, _)| **id != lost);
                let ticks = |id: &u64| election_timeout(&record, ELECTION_TICK, *id, lost);
                let mut times: Vec<_> = rest.map(|(id, m)| (ticks(id), &m.region)).collect();
                times.sort_by_key(|(ticks, _)| *ticks.start());
                for pair in times.windows(2) {
                    assert!(pair[0].0.end() < pair[1].0.start(), "{times:?}");
                    assert!(pair[0].1 == "a" || pair[1].1 != "a", "{times:?}");
                }
                let (first, last) = (&times[0].0, &times[times.len() - 1].0);
                assert!(*first.start() > ELECTION_TICK, "{times:?}");
                assert!(*last.end() < MAX_ELECTION_TICK, "{times:?}");
            }
        }
    }

    #[test]
    fn a_joining_member_campaigns_last() {
        let record = record(&["a", "b", "b"]);
        let ticks = |id| election_timeout(&record, ELECTION_TICK, id, 0);
        assert!(ticks(9).start() > ticks(3).end());
    }

    #[test]
    fn the_ranks_follow_the_active_region_and_the_order_of_succession() {
        let mut record = record(&["a", "c", "b", "", "a"]);
        record.regions.known = ["a", "b", "c"].map(str::to_owned).into();
        record.regions.active = "b".to_owned();
        let mut ids = [1, 2, 3, 4, 5];
        ids.sort_by_key(|id| *election_timeout(&record, DISTANT_ELECTION_TICK, *id, 0).start());
        assert_eq!(ids, [3, 4, 1, 5, 2]);
        let last = election_timeout(&self::record(&["a"; 1]), DISTANT_ELECTION_TICK, 99, 0);
        assert!(last.end() + 20 * MAX_STANDBY_RANK < MAX_ELECTION_TICK);
    }

    #[test]
    fn members_with_the_same_rank_soon_campaign_at_different_times() {
        let chosen = |me, term| choose_tick(&(13..=14), me, term);
        let differ = (1..50).filter(|term| chosen(1, *term) != chosen(3, *term));
        assert!(differ.count() > 10);
    }
}
