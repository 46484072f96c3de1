//! Adds a job to the cluster state, with the state of the job that it continues.

use super::requests::describe_program;
use super::scripts::{check_script, own_variables};
use crate::jobmanager::http::{Failure, Permission};
use crate::jobmanager::regions::check_region;
use crate::jobmanager::state::{Cluster, ProgramStore};
use crate::registry::arguments::{restore_location, without_restore};
use crate::registry::{ClusterState, Command, JobRecord, Origin, Refused, Request};
use tidegate_actors::cluster_client::{JOB_REGION_VARIABLE, JobSpec};
use tidegate_engine::clock::Clock;

/// The most attempts to plan one start. A plan becomes outdated if another request is faster.
const MAX_PLANS: usize = 20;

/// Adds the job with the id of a request to the cluster state. A repeated request has no second effect. Fails if another job has
/// the same id.
pub(crate) async fn add_job(
    cluster: &Cluster,
    programs: &ProgramStore,
    caller: Permission,
    mut request: Request,
    spec: JobSpec,
    origin: Origin<'_>,
) -> Result<(), Failure> {
    let id = request.id().to_owned();
    for _ in 0..MAX_PLANS {
        let planned = cluster.replica.read(|state| plan(cluster, state, &request, &spec, origin));
        let Some(command) = planned? else {
            return Ok(());
        };

        if let Command::Submit { spec, .. } | Command::Continue { spec, .. } = &command {
            // Only the plan tells the state from which the job starts.
            check_script(cluster, programs, caller, spec).await?;
            check_chosen_region(cluster, spec)?;

            let from = restore_location(&spec.arguments);
            tracing::debug!(job = id, from, "submitted a job");
            let from = from.map(|location| format!(", from {location}")).unwrap_or_default();
            request = request.with_detail(describe_program(spec) + &from);
        }
        match cluster.carry_out(vec![id.clone()], request.clone(), command).await {
            // The next round checks which job the cluster state has under this id.
            Ok(()) | Err(Failure::Refused(Refused::Outdated(_) | Refused::UsedId(_))) => {}
            Err(failure) => return Err(failure),
        }
    }

    Err(Failure::Conflict(format!(
        "could not submit the job: others with the name '{}' keep starting; try again",
        spec.name
    )))
}

/// Returns `true` if two jobs differ at most in the state and the region in which they have started.
pub(crate) fn is_same_submission(one: &JobSpec, other: &JobSpec) -> bool {
    let [one, other] = [one, other].map(|spec| {
        let arguments = without_restore(&spec.arguments);
        JobSpec { arguments, environment: own_variables(spec), ..spec.clone() }
    });
    one.has_program_of(&other) && one.name == other.name
}

/// Returns the command that adds the job; `None` if the cluster state has it.
fn plan(
    cluster: &Cluster,
    state: &ClusterState,
    request: &Request,
    spec: &JobSpec,
    origin: Origin<'_>,
) -> Result<Option<Command>, Failure> {
    // The requests of older jobs were not recorded.
    let repeats = |known: &JobRecord| {
        known.has_request(request).is_ok_and(|has| has || is_same_submission(&known.spec, spec))
    };
    let id = request.id();
    match state.jobs.get(id) {
        Some(known) if repeats(known) => return Ok(None),
        Some(_) => {
            return Err(Failure::Conflict(format!(
                "could not submit the job: {id} is the id of another one; choose a new id"
            )));
        }
        None => {}
    }

    let mut start = state.plan_start(spec.clone(), origin).map_err(Failure::Conflict)?;
    if let Some(region) = &start.region {
        let active = cluster.settings.regions.as_ref().map(|settings| settings.active(state));
        start_in(&mut start.spec, region, active);
    }
    Ok(Some(state.start_command(id.to_owned(), start, Clock::System.now().0)))
}

fn check_chosen_region(cluster: &Cluster, spec: &JobSpec) -> Result<(), Failure> {
    if let Some(region) = spec.region() {
        check_region(cluster, region).map_err(|error| Failure::Invalid(error.to_string()))?;
    }
    Ok(())
}

/// Lets a job start in the region that has its checkpoint. `active` is `None` on a cluster without regions.
fn start_in(spec: &mut JobSpec, region: &str, active: Option<&str>) {
    let keeps_choice = spec.region().or(active) == Some(region) || region.is_empty();
    if keeps_choice && active.is_some() {
        return;
    }

    spec.environment.retain(|(name, _)| name != JOB_REGION_VARIABLE);
    if active.is_some() {
        spec.environment.push((JOB_REGION_VARIABLE.to_owned(), region.to_owned()));
    }
}
