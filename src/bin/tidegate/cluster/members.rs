//! `tidegate members`: lists JobManagers and TaskManagers, removes a JobManager, or transfers leadership.

use super::args::MembersArgs;
use super::{Outcome, POLL_INTERVAL, failed};
use crate::table::{Table, duration_text};
use serde::Deserialize;
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::{CallError, JobManagers};
use tidegate::actors::pause::pause;
use tidegate::engine::clock::Clock;

/// Timeout for the removal of a JobManager, to which a majority must agree.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for a JobManager to become leader.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the answer of a single JobManager.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Member {
    id: u64,
    url: String,
    region: String,
    alive: bool,
    leader: bool,
    pid: Option<u32>,
    #[serde(default)]
    obstacle: Option<String>,
    #[serde(default)]
    warning: Option<String>,
}

#[derive(Deserialize)]
struct TaskManager {
    id: String,
    host: String,
    pid: u32,
    slots: u32,
    free: u32,
    #[serde(default)]
    instance: String,
    #[serde(default)]
    region: String,
}

/// The history of the cluster's processes.
#[derive(Default, Deserialize)]
struct History {
    leaders: Vec<LeaderChange>,
    lost: Vec<LostTaskManager>,
}

#[derive(Deserialize)]
struct LeaderChange {
    at: i64,
    member: u64,
}

#[derive(Deserialize)]
struct LostTaskManager {
    id: String,
    host: String,
    at: i64,
    reason: String,
}

/// Runs the command. As JSON, lists only the JobManagers.
pub(crate) fn members(arguments: &MembersArgs) -> Outcome {
    #[cfg(feature = "cluster")]
    if let Some(folder) = &arguments.revive {
        return super::revival::run(folder, arguments.yes);
    }

    let managers = arguments.cluster.managers()?;
    if let Some(id) = arguments.remove {
        let managers = managers.waiting_for(REMOVAL_TIMEOUT);
        managers.delete(&format!("/tidegate/v1/members/{id}"))?;
        return Ok(format!("JobManager {id} has left the cluster\n"));
    }
    if let Some(id) = arguments.lead {
        return transfer_leadership(&managers, id);
    }

    let found: serde_json::Value = match managers.get("/tidegate/v1/members") {
        Err(error @ CallError::NoLeader { .. }) => return Err(name_silent(&managers, &error)),
        found => found?,
    };
    if arguments.json {
        return Ok(format!("{found}\n"));
    }

    let members: Vec<Member> = serde_json::from_value(found).unwrap_or_default();
    let taskmanagers: Vec<TaskManager> = managers.get("/tidegate/v1/taskmanagers")?;
    // An older cluster has no such route.
    let history: History = managers.get("/tidegate/v1/history").unwrap_or_default();
    let problems: String = super::scale::problems(&managers)
        .into_iter()
        .map(|problem| format!("{problem}\n"))
        .collect();

    Ok(format!(
        "{}{}\n{}{problems}",
        jobmanager_table(members),
        leader_changes(&history.leaders),
        taskmanager_table(taskmanagers, history.lost)
    ))
}

/// Returns a line about the latest change of the leader; nothing if there was none.
fn leader_changes(leaders: &[LeaderChange]) -> String {
    let [.., before, latest] = leaders else {
        return String::new();
    };
    let ago = duration_text(Clock::System.now().0 - latest.at);
    format!(
        "JobManager {} has led for {ago}, and JobManager {} before it\n",
        latest.member, before.member
    )
}

/// Adds to an error which JobManagers answer and which don't. Without a leader, the cluster can't report that.
fn name_silent(managers: &JobManagers, error: &CallError) -> CallError {
    let statuses = managers.urls().into_iter().map(|url| {
        let mut client = managers.only(url.clone()).waiting_for(STATUS_TIMEOUT);
        client.patience = Duration::ZERO;
        let member: Result<Member, CallError> = client.get("/tidegate/v1/members/self");
        match member {
            Ok(member) => format!("\n  {url} answers: JobManager {}", member.id),
            Err(CallError::Refused { text, .. }) => format!("\n  {url} answers: {text}"),
            Err(_) => format!("\n  {url} does not answer"),
        }
    });

    failed(format_args!("{error}{}", statuses.collect::<String>()))
}

fn jobmanager_table(members: Vec<Member>) -> String {
    let mut table = Table::new(&["JobManager", "address", "region", "process", "status"]);
    for member in members {
        let status = match (member.alive, member.leader, member.obstacle) {
            (false, _, None) => "does not answer".to_owned(),
            (false, _, Some(reason)) => format!("does not answer: {reason}"),
            (true, true, _) => "leads".to_owned(),
            (true, false, obstacle) => obstacle.unwrap_or("follows".to_owned()),
        };
        let warning = member.warning.map(|warning| format!("; {warning}"));

        table.row([
            member.id.to_string(),
            member.url,
            member.region,
            member.pid.map(|pid| pid.to_string()).unwrap_or_default(),
            status + &warning.unwrap_or_default(),
        ]);
    }
    table.render()
}

fn taskmanager_table(taskmanagers: Vec<TaskManager>, lost: Vec<LostTaskManager>) -> String {
    let mut table = Table::new(&["TaskManager", "address", "process", ">slots", ">free", "status"]);
    for taskmanager in taskmanagers {
        let region = match taskmanager.region.as_str() {
            "" => String::new(),
            region => format!(" in {region}"),
        };
        table.row([
            taskmanager.id,
            taskmanager.host,
            taskmanager.pid.to_string(),
            taskmanager.slots.to_string(),
            taskmanager.free.to_string(),
            match taskmanager.instance.as_str() {
                "" => format!("reports{region}"),
                name => format!("reports as {name}{region}"),
            },
        ]);
    }

    let now = Clock::System.now().0;
    for lost in lost {
        let ago = duration_text(now - lost.at);
        let status = format!("was lost {ago} ago: {}", lost.reason);
        table.row([lost.id, lost.host, String::new(), String::new(), String::new(), status]);
    }
    table.render()
}

/// Transfers leadership to a JobManager, and waits until it leads.
fn transfer_leadership(managers: &JobManagers, id: u64) -> Outcome {
    let () = managers.post(&format!("/tidegate/v1/members/{id}/lead"), &())?;

    let began = Instant::now();
    while began.elapsed() < LEADERSHIP_TIMEOUT {
        let members: Vec<Member> = managers.get("/tidegate/v1/members")?;
        if members.iter().any(|member| member.leader && member.id == id) {
            return Ok(format!("JobManager {id} leads\n"));
        }
        pause(POLL_INTERVAL);
    }

    Err(failed(format_args!(
        "could not transfer leadership to JobManager {id} within {} s; `tidegate members` shows if it answers",
        LEADERSHIP_TIMEOUT.as_secs()
    )))
}
