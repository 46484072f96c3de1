//! The handle of a member of the group. `member.rs` runs the algorithm.

use super::config::{DISTANT_ELECTION_TICK, ELECTION_TICK};
use super::log::{Log, LogError};
use super::member::{Member, RaftMember};
use super::record::first_snapshot;
use super::wire::WireMessage;
use crate::actor::{Busy, Inbox, Mailbox, Meter, News, mailbox};
use crate::registry::{ClusterState, Command, Refused};
use parking_lot::RwLock;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, Sender};
use tokio::sync::watch;

/// The longest wait for a quorum to confirm a change or a read.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct RaftSettings {
    /// The folder of the member's database.
    pub folder: PathBuf,
    /// The number and the first cluster state of a new member; `None` for one that has a database.
    pub birth: Option<Birth>,
    /// `true` if the members are in several regions, so that elections wait longer for messages.
    pub spans_regions: bool,
}

/// The start of a new member. The number belongs to its database: a JobManager that has lost its disk has also lost its votes,
/// so it must join under another number.
#[derive(Clone, Debug)]
pub struct Birth {
    /// The member's number, which no other member has had.
    pub id: u64,
    /// The cluster state with which a new group starts, including all of its first members. Empty for a member that joins a
    /// group: the leader sends it the cluster state.
    pub first: ClusterState,
}

/// The members of the group after all committed changes that this member has applied. The cluster state may list others,
/// which are about to join or leave.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The members that count towards the quorum.
    pub voters: BTreeSet<u64>,
    /// The members that only receive the Raft log. On the leader, `true` marks those that have nearly all of it.
    pub learners: BTreeMap<u64, bool>,
    /// On the leader, the voters that lack much of the Raft log.
    pub lagging: BTreeSet<u64>,
}

impl Group {
    /// Returns `true` if the group has this member.
    pub fn contains(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.learners.contains_key(&id)
    }
}

/// The reasons why a change or a read is unconfirmed. The change may still be applied, and can be proposed again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unconfirmed {
    /// This member is not the leader, or has lost the leadership.
    #[error("this JobManager does not lead")]
    NotLeader,
    /// Too few voters answer for a quorum.
    #[error("no majority of the JobManagers has answered within {} s", PROPOSAL_TIMEOUT.as_secs())]
    NoMajority,
    /// Too many inputs wait for this member, so it has refused this one.
    #[error(transparent)]
    Busy(#[from] Busy),
}

/// The present leader in the view of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// The leader's number; 0 if none is known.
    pub leader: u64,
    /// The member's term, which rises with each election.
    pub term: u64,
    /// `true` if this member leads, and has applied all changes that earlier leaders have committed.
    pub leads: bool,
}

pub(crate) type Applied = Result<(), Refused>;

/// A message to the actor of a member.
pub(crate) enum Input {
    Message(Box<WireMessage>),
    Propose(Vec<u8>, Sender<Applied>),
    Confirm(Sender<()>),
    Unreachable(u64),
    SnapshotSent(u64, bool),
    Transfer(u64),
    Change(MemberChange),
}

/// A change of the group's members, as the Raft log stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a learner, which only receives the Raft log, or makes a voter one.
    Listen(u64),
    /// Makes a learner a voter.
    Vote(u64),
    /// Removes a member.
    Leave(u64),
}

impl MemberChange {
    pub(super) fn as_change(self) -> ConfChangeV2 {
        let mut single = ConfChangeSingle::default();
        let (member, kind) = match self {
            MemberChange::Listen(member) => (member, ConfChangeType::AddLearnerNode),
            MemberChange::Vote(member) => (member, ConfChangeType::AddNode),
            MemberChange::Leave(member) => (member, ConfChangeType::RemoveNode),
        };
        single.node_id = member;
        single.set_change_type(kind);

        let mut change = ConfChangeV2::default();
        change.set_changes(vec![single].into());
        change
    }
}

/// The handle of a member. Its clones share the member, which ends when the last one is dropped.
#[derive(Clone)]
pub struct Replica {
    pub(super) inputs: Mailbox<RaftMember>,
    pub(super) cluster_state: Arc<RwLock<ClusterState>>,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) applied: watch::Receiver<u64>,
    pub(super) group: watch::Receiver<Group>,
    pub(super) has_caught_up: watch::Receiver<bool>,
    pub(super) news: watch::Receiver<()>,
    pub(super) lags: watch::Receiver<BTreeMap<u64, u64>>,
    pub(super) id: u64,
}

impl Replica {
    /// Starts a member. `send` receives the messages for other members, and must not block. Returns `None` if the folder has no
    /// database and the settings don't describe a new member.
    pub fn start(
        settings: RaftSettings,
        send: impl Fn(WireMessage) + Send + 'static,
    ) -> Result<Option<Self>, LogError> {
        let Some((replica, member, inbox)) = Replica::open(settings, send)? else {
            return Ok(None);
        };
        member
            .spawn(inbox)
            .map_err(|error| LogError::Damaged(format!("could not start a thread: {error}")))?;
        Ok(Some(replica))
    }

    /// Opens a member, and leaves it to the caller to run its actor.
    pub(crate) fn open(
        settings: RaftSettings,
        send: impl Fn(WireMessage) + Send + 'static,
    ) -> Result<Option<(Self, RaftMember, Inbox<RaftMember>)>, LogError> {
        let birth = settings.birth;
        let first = || birth.map(|birth| (birth.id, first_snapshot(&birth.first)));
        let Some(log) = Log::open(&settings.folder, first)? else {
            return Ok(None);
        };

        let election_tick =
            if settings.spans_regions { DISTANT_ELECTION_TICK } else { ELECTION_TICK };
        let member = Member::new(log, election_tick, Box::new(send))?;
        let (inputs, inbox) = mailbox();
        Ok(Some((member.replica(inputs.reserved()), RaftMember::new(member), inbox)))
    }

    /// Fails if so many inputs wait for the member that it takes no new work from clients. The cluster's own work goes on, and
    /// so do the requests that have begun.
    pub(crate) fn check_room(&self) -> Result<(), Busy> {
        self.inputs.check_room()
    }

    /// Returns a wait that ends `delay` after the next change of the leadership, the group or the cluster state. Changes that
    /// follow each other quickly thus cause one round.
    pub(crate) fn news(&self, delay: Duration) -> News {
        let mut news = self.news.clone();
        news.mark_unchanged();
        Box::pin(async move {
            match news.changed().await {
                Ok(()) => tokio::time::sleep(delay).await,
                Err(_closed) => std::future::pending().await,
            }
        })
    }

    /// Waits until the member has closed its database. That happens after the last handle was dropped, so this future holds none.
    pub fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut applied = self.applied.clone();
        async move { while applied.changed().await.is_ok() {} }
    }

    /// Returns the member's number.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns `true` once this member has all changes that were committed when it started.
    pub fn has_caught_up(&self) -> bool {
        *self.has_caught_up.borrow()
    }

    /// Returns the members of the group.
    pub fn group(&self) -> Group {
        self.group.borrow().clone()
    }

    /// Returns the number of entries that each member has not confirmed yet. Only the leader knows any.
    pub(crate) fn lags(&self) -> BTreeMap<u64, u64> {
        self.lags.borrow().clone()
    }

    /// Returns the meter of the member's actor.
    pub(crate) fn meter(&self) -> &Arc<Meter> {
        &self.inputs.meter
    }

    /// Reads this member's copy of the cluster state, which may be outdated. Call [`Replica::confirm`] first for a
    /// linearizable read.
    pub fn read<R>(&self, read: impl FnOnce(&ClusterState) -> R) -> R {
        read(&self.cluster_state.read())
    }

    /// Returns the present leader.
    pub fn leadership(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// Waits until this member no longer considers `leader` the leader.
    pub async fn until_lost(&self, leader: u64) {
        let mut leadership = self.leadership.clone();
        // An error means that this member has stopped.
        let _ = leadership.wait_for(|now| now.leader != leader).await;
    }

    /// Returns a receiver of the index of the last applied change.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Proposes a change, and waits until it is applied. A quorum has stored it then. The inner result is that of the
    /// cluster state.
    pub async fn propose(&self, command: Command) -> Result<Applied, Unconfirmed> {
        let encoded = serde_json::to_vec(&command).map_err(|_| Unconfirmed::NotLeader)?;
        self.ask(|reply| Input::Propose(encoded, reply)).await
    }

    /// Makes the next read linearizable: waits until a quorum has confirmed this leader, and all changes that were committed
    /// before this call are applied. Fails on a follower.
    pub async fn confirm(&self) -> Result<(), Unconfirmed> {
        self.ask(Input::Confirm).await
    }

    /// Sends an input, and waits for its answer. The member drops the sender of that if it doesn't lead.
    async fn ask<T>(&self, input: impl FnOnce(Sender<T>) -> Input) -> Result<T, Unconfirmed> {
        let (reply, answer) = oneshot::channel();
        self.inputs.tell(input(reply))?;

        let answer = tokio::time::timeout(PROPOSAL_TIMEOUT, answer).await;
        answer.map_err(|_| Unconfirmed::NoMajority)?.map_err(|_| Unconfirmed::NotLeader)
    }

    /// Handles a message from another member.
    pub fn receive(&self, message: WireMessage) {
        self.tell(Input::Message(Box::new(message)));
    }

    /// Reports that a member could not be reached.
    pub fn unreachable(&self, id: u64) {
        self.tell(Input::Unreachable(id));
    }

    /// Reports the outcome of sending a snapshot to a member.
    pub fn snapshot_sent(&self, id: u64, arrived: bool) {
        self.tell(Input::SnapshotSent(id, arrived));
    }

    /// Transfers the leadership to another member.
    pub fn transfer(&self, id: u64) {
        self.tell(Input::Transfer(id));
    }

    /// Proposes a change of the group's members. A follower ignores it, and so does a leader that has another such change
    /// pending.
    pub fn change_member(&self, change: MemberChange) {
        self.tell(Input::Change(change));
    }

    /// Sends an input that has no answer. If the mailbox is full, it is lost, as on a network.
    fn tell(&self, input: Input) {
        let _ = self.inputs.tell(input);
    }
}

#[cfg(test)]
mod tests;
