//! The routes of members: JobManagers join, are listed, lead and leave.

use super::admission::{Admission, FOUNDING_PATH, Founding, JOIN_PATH};
use super::leaving::{Removal, leave_as_leader};
use super::member_status::{MemberStatus, statuses};
use super::membership::Membership;
use crate::actor::Mailbox;
use crate::jobmanager::http::certificates::may_come_from;
use crate::jobmanager::http::{Answer, Entry, Failure, routes};
use crate::jobmanager::state::Cluster;
use crate::registry::{Command, Member};
use actix_web::web::{Data, Json, Path};
use actix_web::{HttpRequest, HttpResponse};

pub(crate) const ROUTES: &[Entry] = routes! {
    /// Returns whether this JobManager has a record.
    GET(JobManager) FOUNDING_PATH => has_cluster_state, local();
    /// Adds a JobManager to the cluster.
    POST(JobManager) JOIN_PATH => join;
    /// Lists the JobManagers.
    GET(Read) "/tidegate/v1/members" => members, answers::<Vec<MemberStatus>>();
    /// Removes a JobManager from the cluster.
    DELETE(Manage) "/tidegate/v1/members/{id}" => leave, idempotent();
    /// Transfers the leadership to a JobManager.
    POST(Manage) "/tidegate/v1/members/{id}/lead" => lead;
};

async fn has_cluster_state() -> HttpResponse {
    HttpResponse::Ok().json(Founding::Member)
}

/// Returns `true` if a JobManager that wants to join has a certificate for its own URL.
pub(crate) fn asks_for_itself(
    cluster: &Cluster,
    request: &HttpRequest,
    content: Option<&[u8]>,
) -> bool {
    let member = serde_json::from_slice::<Member>(content.unwrap_or_default());
    // The handler rejects an invalid member with a reason.
    member.map_or(true, |member| may_come_from(&cluster.settings, request, &member.url))
}

/// Adds a JobManager to the cluster state, and returns its number.
async fn join(member: Json<Member>, cluster: Data<Cluster>) -> Answer {
    let member = member.into_inner();
    cluster.change(Command::Join { member: member.clone() }).await?;

    let members = cluster.replica.read(|state| state.members.clone());
    // A repeated request may have added this URL twice. The newest number is valid.
    let Some((&id, _)) = members.iter().rfind(|(_, known)| **known == member) else {
        let reason = "this JobManager was removed while it joined; start it again";
        return Err(Failure::Missing(reason.to_owned()));
    };

    tracing::debug!(member = id, url = member.url, "admitted a JobManager");
    Ok(HttpResponse::Ok().json(Admission { id, members }))
}

async fn leave(id: Path<u64>, cluster: Data<Cluster>, membership: Mailbox<Membership>) -> Answer {
    match membership.remove(*id).await? {
        Removal::Done => Ok(HttpResponse::Ok().finish()),
        Removal::NeedsSuccessor => leave_as_leader(&cluster).await,
    }
}

async fn members(cluster: Data<Cluster>) -> HttpResponse {
    HttpResponse::Ok().json(statuses(&cluster).await)
}

/// Transfers the leadership to a member.
async fn lead(id: Path<u64>, cluster: Data<Cluster>) -> Answer {
    if cluster.url(*id).is_none() {
        return Err(Failure::Missing(format!(
            "JobManager {id} not found; `tidegate members` lists them all"
        )));
    }
    cluster.replica.transfer(*id);
    Ok(HttpResponse::Ok().finish())
}
