//! The options of the algorithm.

use raft::Config;
use std::time::Duration;

/// The time unit of the algorithm: it counts ticks instead of seconds.
pub(super) const TICK_INTERVAL: Duration = Duration::from_millis(25);

/// Ticks between two heartbeats of the leader.
const HEARTBEAT_TICK: usize = 3;

/// Ticks without a message of the leader after which a member may vote for another one.
pub(super) const ELECTION_TICK: usize = 12;

/// The election ticks of a group in several regions. A leader steps down if no quorum answers within them, and a lost packet
/// between regions takes longer than [`ELECTION_TICK`].
pub(super) const DISTANT_ELECTION_TICK: usize = 20;

/// The upper limit of all election timeouts, in ticks.
pub(super) const MAX_ELECTION_TICK: usize = 250;

/// Returns the options of a member whose cluster state in memory has all changes up to the index `applied`.
pub(super) fn config_of(id: u64, applied: u64, election_tick: usize) -> Config {
    Config {
        id,
        election_tick,
        heartbeat_tick: HEARTBEAT_TICK,
        // `Member::tick` chooses an election timeout within these limits.
        min_election_tick: election_tick,
        max_election_tick: MAX_ELECTION_TICK,
        applied,
        max_size_per_msg: 64 << 10,
        max_inflight_msgs: 256,
        max_uncommitted_size: 64 << 20,
        // A leader without a quorum steps down, so its proposers stop waiting.
        check_quorum: true,
        // A member that was cut off must not force an election when it is back.
        pre_vote: true,
        ..Config::default()
    }
}
