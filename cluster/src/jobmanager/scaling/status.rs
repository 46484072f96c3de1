//! The route that shows the load of all jobs, and the decisions of the autoscaler.

use super::{Autoscaler, GetVerdicts};
use crate::actor::Mailbox;
use crate::autoscaler::Verdict;
use crate::jobmanager::http::{Answer, Entry, routes};
use crate::jobmanager::state::{Cluster, Sessions, master_key};
use crate::registry::{ClusterState, JobRecord};
use actix_web::HttpResponse;
use actix_web::web::Data;
use tidegate_actors::cluster_client::{JobScaling, ScalingStatus};

pub(in crate::jobmanager) const ROUTES: &[Entry] = routes! {
    /// Returns the load of each job, and the latest decisions of the autoscaler.
    GET(Read) "/tidegate/v1/scaling" => status, answers::<ScalingStatus>();
};

async fn status(
    cluster: Data<Cluster>,
    sessions: Sessions,
    autoscaler: Mailbox<Autoscaler>,
) -> Answer {
    let verdicts = autoscaler.ask(GetVerdicts).await?;
    let status = cluster.replica.read(|state| ScalingStatus {
        text: describe_pool(&cluster, state),
        decisions: state.decisions.clone(),
        jobs: state
            .open_jobs()
            .map(|(id, job)| describe_job(&cluster, &sessions, id, job, verdicts.get(id)))
            .collect(),
    });
    Ok(HttpResponse::Ok().json(status))
}

fn describe_job(
    cluster: &Cluster,
    sessions: &Sessions,
    id: &str,
    job: &JobRecord,
    verdict: Option<&Verdict>,
) -> JobScaling {
    let settings = cluster.settings.autoscaler.of_job(&job.spec);
    JobScaling {
        id: id.to_owned(),
        name: job.spec.name.clone(),
        is_enabled: settings.is_ok_and(|settings| settings.is_enabled),
        slots: job.spec.slots,
        load: sessions.load_of(&master_key(id, job.run)),
        utilization: verdict.and_then(|verdict| verdict.utilization),
        text: verdict
            .map_or("The job has not been checked yet.", |verdict| &verdict.text)
            .to_owned(),
        decisions: job.decisions.clone(),
    }
}

fn describe_pool(cluster: &Cluster, state: &ClusterState) -> String {
    let autoscaler = &cluster.settings.autoscaler;
    let orchestrator = match &cluster.settings.orchestrator {
        Some(orchestrator) if autoscaler.is_enabled => orchestrator,
        _ => {
            return "The number of TaskManagers stays as it is; with taskmanager.orchestrator, the autoscaler changes it.".to_owned();
        }
    };

    let (min, max) = (orchestrator.min_instances, orchestrator.max_instances);
    let verb = if autoscaler.is_dry_run { "only advises on" } else { "keeps" };
    let present = state.pool.kept().count();
    format!("The autoscaler {verb} {min} to {max} TaskManagers; now {present}.")
}
