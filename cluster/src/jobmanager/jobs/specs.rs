//! Checks and completes the description of a job that a client has sent.

use super::logs::Logs;
use super::plans::{fit_to_plan, plan_of};
use super::scripts::check_script;
use crate::jobmanager::http::{Failure, Permission};
use crate::jobmanager::programs::routes::fetch_if_missing;
use crate::jobmanager::state::{Cluster, ProgramStore};
use tidegate_actors::cluster_client::{JOB_NAME_VARIABLE, JobSpec, SETTINGS_VARIABLE};

/// Rejects variables that load code. Users who may start stored programs must not be able to run other code.
pub(crate) fn check_environment(spec: &JobSpec) -> Result<(), Failure> {
    let loads_code = |name: &str| name.starts_with("LD_") || name == "GCONV_PATH";
    if let Some((name, _)) = spec.environment.iter().find(|(name, _)| loads_code(name)) {
        return Err(Failure::Invalid(format!(
            "{name} can load other code into the program; set it where the TaskManagers start"
        )));
    }
    Ok(())
}

/// Names the program by its hash, if a client has sent the id of its upload.
pub(super) fn resolve_program(cluster: &Cluster, spec: &mut JobSpec) {
    if let Some(uploaded) =
        cluster.replica.read(|state| state.programs.get(&spec.artifact).cloned())
    {
        spec.artifact = uploaded.artifact;
    }
}

/// Takes the size of a job from the plan of its program. `upgraded` is the job that it replaces.
pub(super) async fn complete(
    spec: &mut JobSpec,
    upgraded: Option<&JobSpec>,
    caller: Permission,
    cluster: &Cluster,
    programs: &ProgramStore,
    logs: &Logs,
) -> Result<(), Failure> {
    // A program that submits itself knows its plan, and always sends its settings.
    let has_size = spec.slots > 0;
    if has_size && spec.environment.iter().any(|(name, _)| name == SETTINGS_VARIABLE) {
        return Ok(());
    }

    if spec.folder.is_empty() && !has_size {
        spec.folder = default_folder(upgraded);
    }
    check_script(cluster, programs, caller, spec).await?;

    fetch_if_missing(cluster, programs, &spec.artifact).await;
    let plan = if programs.path(&spec.artifact).is_ok_and(|path| path.is_file()) {
        plan_of(logs, spec).await
    } else {
        Err(Failure::Invalid(format!(
            "the program '{:.200}' is not stored; upload it first",
            spec.artifact
        )))
    };

    let is_unnamed = spec.name.is_empty();
    let planned_name = match plan {
        Ok(plan) => {
            fit_to_plan(spec, &plan);
            plan.job
        }
        // With a size, it can wait for its program or for a TaskManager.
        Err(_) if has_size => String::new(),
        Err(failure) => return Err(failure),
    };

    if is_unnamed && let Some(upgraded) = upgraded {
        keep_name(spec, upgraded);
    } else if spec.name != planned_name {
        // The job's errors, metrics and sinks must have the name that the list has.
        set_variable(spec, JOB_NAME_VARIABLE.to_owned(), spec.name.clone());
    }
    Ok(())
}

/// Without a folder, each run of a job would work in that of its own log, and miss the checkpoints of the one before.
pub(super) fn default_folder(upgraded: Option<&JobSpec>) -> String {
    match upgraded {
        Some(job) => job.folder.clone(),
        None => std::env::current_dir().unwrap_or_default().display().to_string(),
    }
}

/// Sinks may know a job by its name, so an upgrade keeps that.
pub(super) fn keep_name(spec: &mut JobSpec, upgraded: &JobSpec) {
    if spec.name != upgraded.name {
        spec.name.clone_from(&upgraded.name);
        set_variable(spec, JOB_NAME_VARIABLE.to_owned(), upgraded.name.clone());
    }
}

pub(super) fn set_variable(spec: &mut JobSpec, name: String, value: String) {
    match spec.environment.iter_mut().rfind(|(known, _)| *known == name) {
        Some(known) => known.1 = value,
        None => spec.environment.push((name, value)),
    }
}
