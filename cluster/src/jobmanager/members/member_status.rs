//! The status of each JobManager, and the transfer of leadership to a healthy one.

use crate::actor::ActorFigures;
use crate::jobmanager::health;
use crate::jobmanager::state::Cluster;
use crate::regions::RegionSettings;
use crate::registry::Member;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The path at which a JobManager describes itself.
pub(super) const OWN_PATH: &str = "/tidegate/v1/members/self";

/// The longest wait for the status of another JobManager.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest delay of an exit by the transfer of the leadership, and the time between two checks of it.
const RESIGNATION_TIMEOUT: Duration = Duration::from_millis(1500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The remaining validity of a certificate at which it must be renewed.
const RENEWAL_NOTICE_TIME: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The status of a JobManager.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// Its number, which the cluster assigned when it joined.
    pub id: u64,
    /// The URL at which the others reach it.
    pub url: String,
    /// The region of the cluster to which its machine belongs.
    pub region: String,
    /// `true` if it answers.
    pub alive: bool,
    /// `true` if it leads.
    pub leader: bool,
    /// `true` if it is a voter. New members are learners first.
    #[serde(default)]
    pub votes: bool,
    /// The latest term of Raft that it knows.
    pub term: u64,
    /// The version of its record, which all JobManagers support.
    #[serde(default)]
    pub version: u32,
    /// Its process id, if it answers.
    pub pid: Option<u32>,
    /// The reason why it doesn't answer, or can't take requests yet.
    #[serde(default)]
    pub obstacle: Option<String>,
    /// A problem that will stop it soon, such as a certificate that must be renewed.
    #[serde(default)]
    pub warning: Option<String>,
    /// `true` if it leads only while no primary can.
    #[serde(default)]
    pub standby: bool,
    /// The hash of the image and the settings that it gives new TaskManagers.
    #[serde(default)]
    pub template_hash: Option<String>,
    /// The hash of its settings for regions, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions_hash: Option<String>,
}

impl MemberStatus {
    /// Returns `true` for a follower that can take over. The leader accepts no changes during a transfer.
    pub(crate) fn can_lead(&self) -> bool {
        !self.leader && self.votes && self.alive && self.obstacle.is_none()
    }
}

/// The description that a JobManager gives of itself.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(super) struct Insides {
    #[serde(flatten)]
    pub status: MemberStatus,
    /// Its actors.
    #[serde(default)]
    pub actors: Vec<ActorFigures>,
    /// On the leader, the changes that each JobManager has not confirmed yet, by its number.
    #[serde(default)]
    pub lags: BTreeMap<u64, u64>,
}

/// Returns the status of this JobManager.
pub(crate) fn own_status(cluster: &Cluster) -> MemberStatus {
    let leadership = cluster.replica.leadership();
    let id = cluster.replica.id();
    let known = cluster.replica.read(|state| state.members.get(&id).cloned());
    let (url, region) =
        known.map(|member| (cluster.settings.url_of(&member), member.region)).unwrap_or_default();

    MemberStatus {
        id,
        url,
        region,
        alive: true,
        leader: leadership.leads,
        // Only the leader knows the voters, and it is always one.
        votes: leadership.leads,
        term: leadership.term,
        version: cluster.replica.read(|state| state.version),
        pid: Some(std::process::id()),
        obstacle: health::obstacle(cluster).map(str::to_owned),
        warning: certificate_warning(cluster),
        standby: cluster.settings.availability.is_standby,
        template_hash: cluster.template_hash.get().cloned(),
        regions_hash: cluster.settings.regions.as_ref().map(RegionSettings::hash),
    }
}

/// Returns a warning if a certificate of this JobManager must be renewed.
fn certificate_warning(cluster: &Cluster) -> Option<String> {
    let tls = cluster.settings.tls.as_ref()?;
    let problem = tls.check_in(RENEWAL_NOTICE_TIME).err()?;
    Some(format!("{problem}; `tidegate cluster init --renew` creates new certificates"))
}

/// Asks another member for its description. Without an answer, the result has only the reason.
pub(super) async fn insides_of(cluster: &Cluster, id: u64) -> Insides {
    let url = format!("{}{OWN_PATH}", cluster.url(id).unwrap_or_default());
    let reason = match cluster.fetch::<Insides>(url, REQUEST_TIMEOUT).await {
        Ok(insides) if insides.status.id == id => return insides,
        // After the loss of a disk, a JobManager with a new number may answer at the same address.
        Ok(other) => format!("JobManager {} answers at its address", other.status.id),
        Err(reason) => reason,
    };
    let status = MemberStatus { obstacle: Some(reason), ..MemberStatus::default() };
    Insides { status, ..Insides::default() }
}

/// Requests the status of all JobManagers. Only the leader calls this, because it knows the voters.
pub(crate) async fn statuses(cluster: &Cluster) -> Vec<MemberStatus> {
    let members = cluster.replica.read(|state| state.members.clone());
    let voters = cluster.replica.group().voters;
    let ask = async |(id, member): (u64, Member)| {
        if id == cluster.replica.id() {
            return own_status(cluster);
        }
        let status = insides_of(cluster, id).await.status;
        let url = cluster.settings.url_of(&member);
        let votes = voters.contains(&id);
        MemberStatus { id, url, region: member.region, leader: false, votes, ..status }
    };
    join_all(members.into_iter().map(ask)).await
}

/// The rank of a JobManager as a leader, the lowest first: those of the active region, and among them primaries.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaderRank {
    /// `true` outside of the active region.
    pub is_far: bool,
    pub is_standby: bool,
}

/// Returns the rank of a JobManager in `region`.
pub(crate) fn leader_rank(cluster: &Cluster, region: &str, is_standby: bool) -> LeaderRank {
    let is_far = cluster.settings.regions.as_ref().is_some_and(|settings| {
        cluster.replica.read(|state| settings.of_member(state, region) != settings.active(state))
    });
    LeaderRank { is_far, is_standby }
}

/// Transfers the leadership to a voter that answers, if possible to a primary in the active region. Returns `false` if
/// there is none.
pub(crate) async fn transfer_leadership(cluster: &Cluster) -> bool {
    let next = statuses(cluster)
        .await
        .into_iter()
        .filter(MemberStatus::can_lead)
        .min_by_key(|member| leader_rank(cluster, &member.region, member.standby));
    let Some(next) = next else {
        return false;
    };

    tracing::debug!(member = next.id, "transferring the leadership");
    cluster.replica.transfer(next.id);
    true
}

/// Hands the leadership over before this process exits, so that the others don't wait for an election timeout.
pub(crate) async fn resign(cluster: &Cluster) {
    let replica = &cluster.replica;
    let transfer = async {
        if replica.leadership().leads && transfer_leadership(cluster).await {
            // The successor may need this JobManager's vote.
            while [0, replica.id()].contains(&replica.leadership().leader) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            tracing::info!(
                "JobManager {} has taken over the leadership",
                replica.leadership().leader
            );
        }
    };
    let _ = tokio::time::timeout(RESIGNATION_TIMEOUT, transfer).await;
}
