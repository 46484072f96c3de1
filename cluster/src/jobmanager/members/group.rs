//! The Raft group with the insides of each member. Any JobManager answers, because an operator needs this most when none leads.

use super::member_status::{Insides, MemberStatus, OWN_PATH, insides_of, own_status};
use crate::actor::{ActorFigures, Meters};
use crate::jobmanager::http::{Entry, routes};
use crate::jobmanager::state::Cluster;
use actix_web::HttpResponse;
use actix_web::web::Data;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Describes the JobManager that answers, with its actors.
    GET(Read) OWN_PATH => own, answers::<Insides>(), local();
    /// Lists the JobManagers with their roles, lags and actors, also while none leads.
    GET(Read) "/tidegate/v1/group" => group, answers::<Vec<GroupMember>>(), local();
};

/// A JobManager as a member of the Raft group.
#[derive(Serialize, JsonSchema)]
struct GroupMember {
    /// Its number.
    id: u64,
    /// The URL at which the others reach it.
    url: String,
    /// Its region.
    region: String,
    role: MemberRole,
    /// The latest term that it knows; `None` if it is silent.
    term: Option<u64>,
    /// The changes that it has not confirmed to the leader yet; `None` without a leader, or with one of an older version.
    lag: Option<u64>,
    /// The reason why it is silent, or can't take requests.
    obstacle: Option<String>,
    /// Its actors. A JobManager of an older version has none.
    actors: Vec<ActorFigures>,
}

/// The role of a member. A learner doesn't vote, and a silent one has not answered.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum MemberRole {
    Leader,
    Follower,
    Learner,
    Silent,
}

async fn own(cluster: Data<Cluster>, meters: Data<Meters>) -> HttpResponse {
    HttpResponse::Ok().json(own_insides(&cluster, &meters))
}

fn own_insides(cluster: &Cluster, meters: &Meters) -> Insides {
    Insides { status: own_status(cluster), actors: meters.figures(), lags: cluster.replica.lags() }
}

async fn group(cluster: Data<Cluster>, meters: Data<Meters>) -> HttpResponse {
    let members = cluster.replica.read(|state| state.members.clone());
    let ask = async |id: &u64| {
        let is_me = *id == cluster.replica.id();
        if is_me { own_insides(&cluster, &meters) } else { insides_of(&cluster, *id).await }
    };
    let answers = join_all(members.keys().map(ask)).await;
    let voters = cluster.replica.group().voters;

    // A leader that is cut off takes a moment to notice that it has been replaced.
    let leaders = answers.iter().filter(|answer| answer.status.leader);
    let leader = leaders.max_by_key(|answer| answer.status.term);
    let (leader, lags) = leader.map(|one| (one.status.id, one.lags.clone())).unwrap_or_default();

    let group = members.into_iter().zip(answers).map(|((id, member), insides)| {
        let MemberStatus { alive, term, obstacle, .. } = insides.status;
        let role = match (alive, voters.contains(&id)) {
            (false, _) => MemberRole::Silent,
            _ if id == leader => MemberRole::Leader,
            (true, true) => MemberRole::Follower,
            (true, false) => MemberRole::Learner,
        };
        let (term, lag) = (alive.then_some(term), lags.get(&id).copied());
        let (url, region) = (cluster.settings.url_of(&member), member.region);
        GroupMember { id, url, region, role, term, lag, obstacle, actors: insides.actors }
    });
    HttpResponse::Ok().json(group.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptions_are_understood_in_both_directions_between_versions() {
        let status = MemberStatus { id: 2, alive: true, term: 7, ..MemberStatus::default() };
        let old = serde_json::to_string(&status).unwrap();
        let insides: Insides = serde_json::from_str(&old).unwrap();
        assert_eq!((&insides.status, insides.actors.len()), (&status, 0));

        let new = serde_json::to_string(&Insides { lags: [(3, 12)].into(), ..insides }).unwrap();
        assert_eq!(serde_json::from_str::<MemberStatus>(&new).unwrap(), status);
        assert_eq!(serde_json::from_str::<Insides>(&new).unwrap().lags[&3], 12);
    }
}
