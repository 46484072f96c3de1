//! Founds a new group from the cluster state of one member, for a cluster that has lost its quorum for good.

use super::log::{Changes, Log, LogError};
use super::record::{Proposal, first_snapshot, read_cluster_state};
use crate::registry::{ClusterState, Member};
use raft::eraftpb::EntryType;
use raft::{GetEntriesContext, Storage};
use std::path::{Path, PathBuf};

/// The low bits of a term count elections, and the others count groups. So all terms of a new group are higher than those of
/// the old one.
const ELECTION_BITS: u32 = 20;

/// The numbers that new members skip. The old group may have assigned them to members that this cluster state doesn't list.
const SKIPPED_MEMBERS: u64 = 100;

/// The cluster state of a stopped JobManager.
#[derive(Clone, Debug, PartialEq)]
pub struct Survivor {
    /// The JobManager's number.
    pub id: u64,
    /// Term and index of its last change. The survivor with the highest has the newest cluster state.
    pub last: (u64, u64),
    /// The cluster state with all changes, including those that the old group may not have committed.
    pub registry: ClusterState,
}

/// The reasons why a cluster state can't be read, or can't found a group.
#[derive(Debug, thiserror::Error)]
pub enum RevivalError {
    /// The folder has no cluster state.
    #[error(
        "could not find a record in {0}; name the folder that `tidegate jobmanager --directory` gives to a JobManager"
    )]
    Missing(PathBuf),
    /// The JobManager of this folder has left the cluster.
    #[error(
        "could not use this record: its JobManager {0} had left the cluster; take that of another one"
    )]
    Removed(u64),
    /// The database can't be opened or read.
    #[error("could not open the record: {0}; stop its JobManager first, if it is running")]
    Log(#[from] LogError),
}

/// Returns the number of times that a group with this term was founded anew.
pub fn generation_of(term: u64) -> u64 {
    term >> ELECTION_BITS
}

/// Reads the cluster state in the folder of a JobManager. With `found`, this JobManager becomes the only member of a new group.
pub fn revive(folder: &Path, found: bool) -> Result<Survivor, RevivalError> {
    let database = folder.join("record");
    // Opening a missing database would create one.
    if !database.join("CURRENT").is_file() {
        return Err(RevivalError::Missing(folder.to_owned()));
    }

    let mut log =
        Log::open(&database, || None)?.ok_or_else(|| RevivalError::Missing(folder.to_owned()))?;
    let survivor = read(&log)?;
    let me = survivor
        .registry
        .members
        .get(&survivor.id)
        .cloned()
        .ok_or(RevivalError::Removed(survivor.id))?;

    if found {
        found_group(&mut log, &survivor, me)?;
    }
    Ok(survivor)
}

fn read_error(error: raft::Error) -> LogError {
    LogError::Damaged(error.to_string())
}

fn read(log: &Log) -> Result<Survivor, LogError> {
    let mut registry = read_cluster_state(log.first_snapshot())?;
    let after_snapshot = log.first_snapshot().get_metadata().index + 1;
    let first = log.first_index().map_err(read_error)?.max(after_snapshot);
    let last = log.last_index().map_err(read_error)?;
    let context = GetEntriesContext::empty(false);
    let entries = if first <= last {
        log.entries(first, last + 1, None, context).map_err(read_error)?
    } else {
        Vec::new()
    };

    for entry in entries {
        if entry.get_entry_type() == EntryType::EntryNormal && !entry.get_data().is_empty() {
            // A command that the cluster state rejected is rejected again.
            let _ = registry.apply(Proposal::read(&entry)?.command);
        }
    }

    Ok(Survivor { id: log.member, last: (log.term(last).map_err(read_error)?, last), registry })
}

/// Replaces the Raft log by a snapshot of the cluster state for a group of one.
fn found_group(log: &mut Log, survivor: &Survivor, me: Member) -> Result<(), LogError> {
    let mut registry = survivor.registry.clone();
    let newest = registry.members.keys().last().copied().unwrap_or(0);
    registry.last_member = registry.last_member.max(newest) + SKIPPED_MEMBERS;
    registry.members = [(survivor.id, me)].into();

    let hard = log.initial_state().map_err(read_error)?.hard_state;
    let (term, index) = survivor.last;
    let mut snapshot = first_snapshot(&registry);
    let metadata = snapshot.mut_metadata();
    metadata.term = (generation_of(term.max(hard.term)) + 1) << ELECTION_BITS;
    metadata.index = index + 1;

    let mut changes = Changes::default();
    log.install(snapshot, &mut changes)?;
    log.write(changes, true)
}

#[cfg(test)]
mod tests {
    use super::super::{Birth, RaftSettings, Replica};
    use super::*;
    use crate::registry::Command;
    use std::collections::BTreeMap;
    use std::time::{Duration, Instant};
    use tidegate_actors::cluster_client::JobSpec;

    fn member(id: u64) -> (u64, Member) {
        let (url, region) = (format!("http://127.0.0.1:{id}"), String::new());
        (id, Member { url, region })
    }

    fn lead(folder: &Path, first: Option<ClusterState>) -> Replica {
        let settings = RaftSettings {
            spans_regions: false,
            folder: folder.join("record"),
            birth: first.map(|first| Birth { id: 1, first }),
        };
        let replica = Replica::start(settings, drop).expect("it starts");
        let replica = replica.expect("it has a record");
        let began = Instant::now();
        while !replica.leadership().leads {
            assert!(began.elapsed() < Duration::from_secs(30), "it does not lead");
            std::thread::park_timeout(Duration::from_millis(5));
        }
        replica
    }

    /// Reads a cluster state as soon as its thread has closed it.
    fn survivor(folder: &Path, found: bool) -> Survivor {
        let began = Instant::now();
        loop {
            match revive(folder, found) {
                Ok(survivor) => return survivor,
                Err(error) => assert!(began.elapsed() < Duration::from_secs(30), "{error}"),
            }
            std::thread::park_timeout(Duration::from_millis(5));
        }
    }

    #[test]
    fn the_last_member_founds_a_group_with_its_record() {
        let folder = tempfile::tempdir().expect("a folder");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let first = ClusterState {
            members: BTreeMap::from([member(1)]),
            last_member: 1,
            ..ClusterState::default()
        };
        let replica = lead(folder.path(), Some(first));
        let submit =
            |job: &str| Command::Submit { job: job.to_owned(), spec: JobSpec::default(), at: 1 };
        for command in [submit("a"), Command::Join { member: member(2).1 }] {
            assert_eq!(runtime.block_on(replica.propose(command)), Ok(Ok(())));
        }
        // This voter doesn't exist, so the group has lost its quorum.
        replica.change_member(super::super::MemberChange::Vote(2));
        let term = replica.leadership().term;
        let began = Instant::now();
        while replica.group().voters.len() < 2 {
            assert!(began.elapsed() < Duration::from_secs(30), "2 does not vote");
            std::thread::park_timeout(Duration::from_millis(5));
        }
        drop(replica);
        let seen = survivor(folder.path(), false);
        assert_eq!(seen.registry.members.len(), 2);
        assert_eq!(survivor(folder.path(), true), seen, "reading it has changed the record");
        let replica = lead(folder.path(), None);
        assert!(replica.leadership().term > term + (1 << 19));
        replica.read(|registry| {
            assert!(registry.jobs.contains_key("a") && registry.has_left(2));
            assert!(registry.last_member > 100);
        });
        assert_eq!(runtime.block_on(replica.propose(submit("b"))), Ok(Ok(())));
        drop(replica);
        assert_eq!(survivor(folder.path(), false).registry.jobs.len(), 2);
        // The new group's log can be opened again.
        lead(folder.path(), None).read(|registry| assert_eq!(registry.jobs.len(), 2));
    }

    #[test]
    fn a_folder_without_a_record_stays_as_it_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let error = revive(folder.path(), true).expect_err("there is none");
        assert!(error.to_string().contains("--directory"), "{error}");
        let files = std::fs::read_dir(folder.path()).expect("it is there");
        assert_eq!(files.count(), 0);
    }
}
