//! The route that shows the load of all jobs, and the decisions of the autoscaler.

use crate::autoscaler::Verdict;
use crate::jobmanager::http::route::{Entry, get};
use crate::jobmanager::state::manager::JobManager;
use crate::jobmanager::state::process_key::master_key;
use crate::registry::{ClusterState, JobRecord};
use actix_web::HttpResponse;
use actix_web::web::Data;
use tidegate_actors::cluster_client::{JobScaling, ScalingStatus};

pub(in crate::jobmanager) const ROUTES: &[Entry] = &[get(
    "/tidegate/v1/scaling",
    "Returns the load of each job, and the latest decisions of the autoscaler",
    |r| r.to(status),
)
.answers::<ScalingStatus>()];

async fn status(manager: Data<JobManager>) -> HttpResponse {
    let verdicts = manager.verdicts.lock().clone();
    let status = manager.replica.read(|state| ScalingStatus {
        text: describe_pool(&manager, state),
        decisions: state.decisions.clone(),
        jobs: state
            .jobs
            .iter()
            .filter(|(_, job)| job.end.is_none())
            .map(|(id, job)| describe_job(&manager, id, job, verdicts.get(id)))
            .collect(),
    });
    HttpResponse::Ok().json(status)
}

fn describe_job(
    manager: &JobManager,
    id: &str,
    job: &JobRecord,
    verdict: Option<&Verdict>,
) -> JobScaling {
    let settings = manager.settings.autoscaler.of_job(&job.spec);
    JobScaling {
        id: id.to_owned(),
        name: job.spec.name.clone(),
        is_enabled: settings.is_ok_and(|settings| settings.is_enabled),
        slots: job.spec.slots,
        load: manager.sessions.load_of(&master_key(id, job.run)),
        utilization: verdict.and_then(|verdict| verdict.utilization),
        text: verdict
            .map_or("The job has not been checked yet.", |verdict| &verdict.text)
            .to_owned(),
        decisions: job.decisions.clone(),
    }
}

fn describe_pool(manager: &JobManager, state: &ClusterState) -> String {
    let autoscaler = &manager.settings.autoscaler;
    let orchestrator = match &manager.settings.orchestrator {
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
