//! Decides who may start SQL. A script is code: it reads and writes the files of its TaskManagers, and so their tokens.

use crate::jobmanager::http::{Failure, Permission};
use crate::jobmanager::programs::routes::fetch_if_missing;
use crate::jobmanager::state::{Cluster, ProgramStore};
use crate::registry::arguments::{restore_locations, without_restore};
use crate::registry::{JobRecord, absolute};
use tidegate_actors::cluster_client::{JOB_NAME_VARIABLE, JOB_REGION_VARIABLE, JobSpec};

/// Fails if a caller would start SQL anew, and may not.
pub(crate) async fn check_script(
    cluster: &Cluster,
    programs: &ProgramStore,
    caller: Permission,
    spec: &JobSpec,
) -> Result<(), Failure> {
    if may_start_sql(cluster, caller) {
        return Ok(());
    }
    if cluster.replica.read(|state| state.jobs.values().any(|job| repeats(spec, job))) {
        return Ok(());
    }

    // A TaskManager may have a program that this JobManager lacks, so an unknown one must not pass.
    fetch_if_missing(cluster, programs, &spec.artifact).await;
    match programs.runs_sql(&spec.artifact).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(script_refused()),
        Err(error) => Err(Failure::Invalid(format!(
            "could not read the program '{}': {error}; let an admin store it",
            spec.artifact
        ))),
    }
}

pub(super) fn may_start_sql(cluster: &Cluster, caller: Permission) -> bool {
    caller >= Permission::Manage || cluster.settings.submit_starts_sql
}

pub(super) fn script_refused() -> Failure {
    Failure::Forbidden(
        "a new SQL script requires the admin role, as it can read and write the files of TaskManagers; so do other \
         arguments or variables, another folder, and another job's savepoint. To allow them for the role submit, set security.sql.role: submit"
            .to_owned(),
    )
}

/// Returns `true` if `spec` starts what a job runs or ran before its upgrade, and names no other state than that job's.
fn repeats(spec: &JobSpec, job: &JobRecord) -> bool {
    let versions = [Some(&job.spec), job.handovers.previous.as_deref()];
    let versions = || versions.into_iter().flatten();

    let is_own = |location: &str| {
        let is_same = |own: &str| absolute(&job.spec, own) == absolute(spec, location);
        job.savepoints().iter().any(|saved| is_same(&saved.location))
            || job.checkpoints.iter().any(|checkpoint| is_same(&checkpoint.location))
            || versions().any(|known| restore_locations(&known.arguments).any(is_same))
    };
    versions().any(|known| is_same_start(spec, known))
        && restore_locations(&spec.arguments).all(is_own)
}

/// Returns `true` if two jobs differ at most in their state, their region, their name and their size.
fn is_same_start(one: &JobSpec, other: &JobSpec) -> bool {
    one.artifact == other.artifact
        && one.folder == other.folder
        && without_restore(&one.arguments) == without_restore(&other.arguments)
        && own_variables(one) == own_variables(other)
}

/// Returns the environment of a job, without the variables that only pass on its region and its name.
pub(super) fn own_variables(spec: &JobSpec) -> Vec<(String, String)> {
    let mut variables = spec.environment.clone();
    variables.retain(|(name, value)| {
        name != JOB_REGION_VARIABLE && (name != JOB_NAME_VARIABLE || *value != spec.name)
    });
    variables
}
