//! `tidegate scaling`: shows the load of jobs, and the decisions of the autoscaler.

use super::args::ScalingArgs;
use super::job_summary::JobSummary;
use super::{Outcome, failed};
use crate::table::{Table, duration_text, percent, short_id};
use tidegate::actors::cluster_client::{JobScaling, ScalingStatus};
use tidegate::actors::progress::grouped;
use tidegate::engine::clock::Clock;

/// The latest decisions that are printed.
const MAX_DECISIONS: usize = 20;

/// Runs the command.
pub(crate) fn scaling(arguments: &ScalingArgs) -> Outcome {
    let managers = arguments.cluster.managers()?;
    let mut status: ScalingStatus = managers.get("/tidegate/v1/scaling")?;
    if let Some(job) = &arguments.job {
        let id = JobSummary::fetch(&managers, job)?.id;
        status.jobs.retain(|scaling| scaling.id == id);
        status.decisions.clear();
        if status.jobs.is_empty() {
            return Err(failed(format_args!(
                "running job {job} not found; `tidegate list` shows all"
            )));
        }
    }

    if arguments.json {
        return Ok(serde_json::to_string(&status).map_err(failed)? + "\n");
    }

    let mut text = format!("{}\n", status.text);
    if !status.jobs.is_empty() {
        text += &format!("\n{}", job_table(&status.jobs));
    }
    let decisions = decision_table(&status);
    if !decisions.is_empty() {
        text += &format!("\n{}", decisions.render());
    }
    Ok(text)
}

fn job_table(jobs: &[JobScaling]) -> String {
    let mut table = Table::new(&[
        "job",
        "name",
        ">slots",
        ">utilization",
        ">arriving/s",
        ">processed/s",
        ">backlog",
        "status",
    ]);
    for job in jobs {
        let load = job.load.as_ref();
        let number = |number: Option<u64>| number.map(grouped).unwrap_or_default();
        table.row([
            short_id(&job.id),
            job.name.clone(),
            job.slots.to_string(),
            job.utilization.map(percent).unwrap_or_default(),
            number(load.map(|load| load.arriving.round() as u64)),
            number(load.map(|load| load.processed.round() as u64)),
            number(load.and_then(|load| load.backlog)),
            job.text.clone(),
        ]);
    }
    table.render()
}

fn decision_table(status: &ScalingStatus) -> Table {
    let of_jobs = status.jobs.iter().flat_map(|job| &job.decisions);
    let mut decisions: Vec<_> = of_jobs.chain(&status.decisions).collect();
    decisions.sort_by_key(|decision| decision.at);

    let now = Clock::System.now().0;
    let mut table = Table::new(&[">ago", "decision"]);
    for decision in &decisions[decisions.len().saturating_sub(MAX_DECISIONS)..] {
        table.row([duration_text(now - decision.at), decision.text.clone()]);
    }
    table
}
