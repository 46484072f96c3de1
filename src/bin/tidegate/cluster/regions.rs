//! `tidegate region`: shows the regions of a cluster, registers their endpoints, and moves jobs between them.

use super::args::{RegionCommand, SwitchArgs};
use super::{Outcome, POLL_INTERVAL, failed};
use crate::table::{Table, duration_text, short_id};
use std::time::{Duration, Instant};
use tidegate::actors::pause::pause;
use tidegate::config::{JobRegionStatus, RegionStatus, RegionsStatus};
use tidegate::engine::clock::Clock;

/// The longest wait for jobs to move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the command.
pub(crate) fn region(command: &RegionCommand) -> Outcome {
    match command {
        RegionCommand::Status(arguments) => {
            let status = arguments.cluster.managers()?.region_status()?;
            if arguments.json {
                return Ok(serde_json::to_string(&status).map_err(failed)? + "\n");
            }
            Ok(render(&status))
        }
        RegionCommand::Register(arguments) => {
            let region = &arguments.region;
            let endpoint = &arguments.endpoint;
            let managers = arguments.cluster.managers()?;
            managers.register_region(region, endpoint)?;
            Ok(format!("registered {endpoint} as the endpoint of {region}\n"))
        }
        RegionCommand::Failover(arguments) if arguments.allow_repeats => {
            switch(&arguments.switch, "failover?allow-repeats=true")
        }
        RegionCommand::Failover(arguments) => switch(&arguments.switch, "failover"),
        RegionCommand::FailBack(arguments) => switch(arguments, "fail-back"),
    }
}

/// Orders the jobs to move, and waits until all have that can.
fn switch(arguments: &SwitchArgs, action: &str) -> Outcome {
    let region = &arguments.region;
    let managers = arguments.cluster.managers()?;
    let _: bool = managers.post(&format!("/tidegate/v1/regions/{region}/{action}"), &())?;

    let began = Instant::now();
    let is_moving = |job: &JobRegionStatus| {
        job.target_region.as_ref() == Some(region) && job.obstacle.is_none()
    };
    let mut status = managers.region_status()?;
    while !arguments.detach && status.jobs.iter().any(is_moving) {
        if began.elapsed() > MOVE_TIMEOUT {
            return Err(failed(format_args!(
                "not all jobs have moved to {region} within {} s; they keep trying, and `tidegate region status` shows \
                 them\n{}",
                MOVE_TIMEOUT.as_secs(),
                render(&status).trim_end()
            )));
        }
        pause(POLL_INTERVAL);
        status = managers.region_status()?;
    }

    let active = &status.active_region;
    Ok(format!("{active} is the active region\n{}", render(&status)))
}

fn render(status: &RegionsStatus) -> String {
    let line = |text: &str| text.replace(char::is_control, "?") + "\n";
    let mut text = line(&status.summary);
    for warning in &status.warnings {
        text += &line(&format!("warning: {warning}"));
    }

    if status.enabled {
        let healthy = status.healthy_regions;
        let all = status.total_regions;
        let primary = &status.primary_region;
        text +=
            &line(&format!("{healthy} of {all} regions are healthy; the primary one is {primary}"));
        text += &format!("\n{}", region_table(&status.regions));
    }
    if !status.jobs.is_empty() {
        text += &format!("\n{}", job_table(&status.jobs));
    }

    let now = Clock::System.now().0;
    for job in &status.jobs {
        if let Some(change) = &job.last_move {
            let ago = duration_text(now - change.at);
            text += &line(&format!("{}, {ago} ago: {}", job.name, change.text));
        }
    }
    text
}

fn region_table(regions: &[RegionStatus]) -> String {
    let mut table = Table::new(&[
        "region",
        "role",
        ">JobManagers",
        ">TaskManagers",
        ">slots",
        ">free",
        "endpoint",
        "status",
    ]);
    for region in regions {
        let check = match region.is_endpoint_up {
            Some(true) => " (up)",
            Some(false) => " (down)",
            None => "",
        };
        table.row([
            region.name.clone(),
            region.role.clone(),
            format!("{} of {}", region.live_jobmanagers, region.jobmanagers),
            region.taskmanagers.to_string(),
            region.slots.to_string(),
            region.free_slots.to_string(),
            region.endpoint.clone().unwrap_or_default() + check,
            region.text.clone(),
        ]);
    }
    table.render()
}

fn job_table(jobs: &[JobRegionStatus]) -> String {
    let mut table =
        Table::new(&["job", "name", "region", "standby", ">checkpoint", ">copy", "status"]);
    let number = |id: Option<u64>| id.map(|id| id.to_string()).unwrap_or_default();
    for job in jobs {
        table.row([
            short_id(&job.id),
            job.name.clone(),
            job.region.clone(),
            job.standby.clone().unwrap_or_default(),
            number(job.checkpoint),
            number(job.copy_checkpoint),
            job.text.clone(),
        ]);
    }
    table.render()
}
