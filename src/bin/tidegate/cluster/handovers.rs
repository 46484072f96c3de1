//! `tidegate rescale` and `tidegate upgrade`: hand a running job over to another parallelism or program.

use super::args::{RescaleArgs, UpgradeArgs};
use super::job_summary::JobSummary;
use super::program::start_error;
use super::{Outcome, failed};
use crate::sql;
use std::io::{self, IsTerminal};
use std::path::Path;
use tidegate::actors::cluster_client::{
    HandoverOptions, JobManagers, Rescaled, Upgrade, follow_handover,
};
use tidegate::actors::runner::random_id;
use tidegate::config::Config;
use tidegate::eprintln;

/// Changes the parallelism of a job.
pub(crate) fn rescale(arguments: &RescaleArgs) -> Outcome {
    let RescaleArgs { job, parallelism, in_place } = arguments;
    let managers = job.cluster.managers()?;
    let id = &job.job;
    let handover = random_id();
    let path =
        format!("/tidegate/v1/jobs/{id}/parallelism?handover={handover}&in-place={in_place}");

    // A rescale in place takes a checkpoint first.
    let text = match managers.post_and_wait(&path, parallelism)? {
        Some(Rescaled::Unchanged) => format!("job {id} already has parallelism {parallelism}\n"),
        Some(Rescaled::Handover) => {
            // In a script, this command prints only errors on stderr.
            let shows_steps = io::stderr().is_terminal();
            let result = follow(&managers, id, &handover, "rescale", shows_steps)?;
            format!("{result}\njob {id} runs with parallelism {parallelism}\n")
        }
        Some(Rescaled::InPlace(reason)) if !in_place => {
            format!(
                "a handover is not possible: {reason}\njob {id} resumes with parallelism {parallelism}\n"
            )
        }
        // Older JobManagers answer with nothing.
        _ => format!("job {id} resumes with parallelism {parallelism}\n"),
    };

    Ok(job.render("parallelism", &parallelism.to_string(), text))
}

/// Hands a job over to another program, or checks if that is possible.
pub(crate) fn upgrade(arguments: &UpgradeArgs) -> Outcome {
    let managers = arguments.job.cluster.managers()?;
    let job = JobSummary::fetch(&managers, &arguments.job.job)?;

    if job.ended.is_some() {
        return Err(failed(format_args!(
            "could not upgrade job {}: it has ended; `tidegate run PROGRAM ARGS --job-upgrade '{}'` resumes it with a new program",
            job.id, job.name
        )));
    }

    let options = HandoverOptions {
        check: arguments.check,
        trial: arguments.trial.as_ref().map(|when| when == "always"),
        allow_slower: arguments.allow_slower,
        not_replayable: arguments.not_replayable,
        replace: arguments.replace,
    };
    let upgrade = Upgrade {
        id: random_id(),
        options,
        allow_non_restored_state: arguments.allow_non_restored_state,
    };

    match arguments.program.split_first() {
        None => upgrade.request(&managers, &job.id, None).map_err(failed)?,
        Some((program, words)) => {
            let url = arguments.job.cluster.url(&Config::load().map_err(failed)?);
            let status = sql::command_for(Path::new(program))
                .args(words)
                .args(["--jobmanager", &url, "--job-upgrade", &job.id])
                .envs([upgrade.environment()])
                .status()
                .map_err(|error| failed(start_error(Path::new(program), &error)))?;
            if !status.success() {
                // The program has printed the reason.
                return Err(failed(format_args!(
                    "{program} ended with {status}\nThe job keeps running as before."
                )));
            }
        }
    }

    let result = follow(&managers, &job.id, &upgrade.id, "upgrade", true)?;
    Ok(arguments.job.render("result", &result, format!("{result}\n")))
}

/// Waits for the end of a handover, and returns its result.
fn follow(
    managers: &JobManagers,
    job: &str,
    handover: &str,
    action: &str,
    shows_steps: bool,
) -> Outcome {
    let show = |step: &str| {
        if shows_steps {
            eprintln!("{step}");
        }
    };

    follow_handover(managers, job, handover, show)?
        .unwrap_or_else(|| {
            Err("the cluster has no such request; does the program call `execute`?".to_owned())
        })
        .map_err(|reason| failed(format_args!("could not {action} job {job}: {reason}")))
}
