//! `tidegate top`: the dashboard in a terminal.

use crate::cluster::default_url;
use crate::table::{Table, bytes, duration_text, percent};
use clap::Args;
use serde::de::DeserializeOwned;
use std::io::{IsTerminal, stdout};
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::{CallError, DEFAULT_URL, JobManagers};
use tidegate::actors::figures::{CheckpointSummary, JobFigures, SubtaskFigures};
use tidegate::actors::http::{JobDescription, TOKEN_VARIABLE};
use tidegate::actors::pause::pause;
use tidegate::config::Config;
use tidegate::engine::flow::StageStatus;
use tidegate::engine::observe::BlockedBy;
use tidegate::engine::time::Timestamp;
use tidegate::show_default::ShowDefault;

/// Moves to the first line and clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J";
/// Maximum number of subtasks in the table.
const MAX_SUBTASKS: usize = 10;
/// Share of its time that a subtask must wait before the table names the cause. Shorter waits would only be noise.
const MIN_BLOCKED_SHARE: f64 = 0.05;

/// The options of `tidegate top`.
#[derive(Args)]
pub struct TopArgs {
    /// URL of the job's dashboard or of a cluster; set TIDEGATE_TOKEN if it needs a token
    #[arg(show_default(format_args!("TIDEGATE_JOBMANAGER, the configuration, or {DEFAULT_URL}")))]
    url: Option<String>,
    /// Id of the job, for a server with several jobs
    #[arg(long, default_value = "current")]
    job: String,
    /// Print the metrics once and exit
    #[arg(long)]
    once: bool,
    /// Print the latest metrics once, as JSON
    #[arg(long)]
    json: bool,
}

/// The server of a job's metrics: its dashboard or a cluster.
struct Server<'a> {
    client: JobManagers,
    url: String,
    job: &'a str,
}

impl Server<'_> {
    fn get(&self, path: &str) -> Result<String, String> {
        let Server { url, job, .. } = self;
        let path = format!("/tidegate/v1/jobs/{job}{path}");
        self.client.get_text(&path).map_err(|error| match error {
            CallError::Unreachable { reason, .. } => {
                format!("could not connect to {url}: {reason}; start the job with --dashboard")
            }
            CallError::Refused { status: 401, .. } => {
                format!("{url} requires a token; set {TOKEN_VARIABLE} to the job's token")
            }
            CallError::Refused { status, text } => format!("{url} answered {status}: {text}"),
            error @ CallError::NoLeader { .. } => error.to_string(),
        })
    }

    fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        let text = self.get(path)?;
        serde_json::from_str(&text).map_err(|error| {
            format!(
                "could not read the response of {}: {error}; use the job's version of `tidegate`",
                self.url
            )
        })
    }
}

/// Shows the metrics of a job until it ends.
pub(crate) fn run(arguments: &TopArgs) -> Result<(), String> {
    let config = Config::load().map_err(|error| error.to_string())?;
    let url = arguments.url.clone().unwrap_or_else(|| default_url(&config));
    let mut client = config.jobmanagers(&url).map_err(|error| error.to_string())?;
    // Fails immediately instead of retrying: the user can run the command again.
    client.patience = Duration::ZERO;
    let server = Server { client, url, job: &arguments.job };

    let print_error = |error| format!("could not print: {error}");
    if arguments.json {
        let text = server.get("/figures")?;
        return tidegate::stdout::print(format_args!("{text}\n")).map_err(print_error);
    }

    let job: JobDescription = server.read("")?;
    let once = arguments.once || !stdout().is_terminal();
    loop {
        let began = Instant::now();
        let figures: JobFigures = server.read("/figures")?;
        let clear = if once { "" } else { CLEAR };
        let page = page(&job, &figures);
        tidegate::stdout::print(format_args!("{clear}{page}")).map_err(print_error)?;

        if once || figures.status.has_ended() {
            return Ok(());
        }
        pause(Duration::from_secs(1).saturating_sub(began.elapsed()));
    }
}

/// Returns a number with three digits and a unit, such as `31.4 k`.
fn short(value: f64) -> String {
    let mut rest = value;
    let mut unit = "";
    for next in [" k", " M", " G"] {
        // As a whole number, 999.5 would have four digits.
        if rest < 999.5 {
            break;
        }
        rest /= 1000.0;
        unit = next;
    }

    let digits = match (unit, rest) {
        ("", _) => 0,
        (_, ..10.0) => 2,
        (_, ..100.0) => 1,
        _ => 0,
    };
    format!("{rest:.digits$}{unit}")
}

/// Returns a duration like [`duration_text`], but in days and hours from one day on.
fn duration_with_days(ms: u64) -> String {
    match Duration::from_millis(ms).as_secs() / 3600 {
        0..24 => duration_text(ms as i64),
        hours => format!("{} d {} h", hours / 24, hours % 24),
    }
}

/// Returns a watermark as a time; the first one is empty.
fn watermark(at: Option<i64>) -> String {
    match at.map(Timestamp) {
        None | Some(Timestamp::MIN) => String::new(),
        Some(Timestamp::MAX) => "end of input".to_owned(),
        Some(at) => at.to_string(),
    }
}

fn name(job: &JobDescription, vertex: u32) -> String {
    let operators = &job.plan.vertices[vertex as usize].operators;
    let names: Vec<&str> = operators.iter().map(|operator| operator.name.as_str()).collect();
    names.join(" -> ")
}

/// Returns the cause for which a subtask waits: an operator, a channel, a checkpoint or a limit.
fn obstacle(job: &JobDescription, subtask: &SubtaskFigures) -> String {
    if subtask.blocked < MIN_BLOCKED_SHARE {
        return String::new();
    }

    match subtask.blocked_by {
        None => String::new(),
        Some(BlockedBy::Operator(operator)) => {
            job.operators.get(operator as usize).cloned().unwrap_or_default()
        }
        Some(BlockedBy::Channel { edge, to }) => job
            .edges
            .get(edge as usize)
            .map_or_else(String::new, |edge| format!("{}/{to}", name(job, edge.to))),
        Some(BlockedBy::Alignment) => "barriers".to_owned(),
        Some(BlockedBy::RateLimit) => "its rate limit".to_owned(),
    }
}

/// Returns the pipeline stages with their levels and credits.
fn stage_table(stages: &[StageStatus]) -> Table {
    let mut table = Table::new(&[
        "stage",
        "level",
        ">pressure",
        ">queue",
        ">latency",
        ">errors",
        ">credits",
        "",
    ]);
    for stage in stages {
        let credits = stage.credits.map(|credits| short(f64::from(credits)));
        table.row([
            stage.name.clone(),
            stage.level.to_string().to_lowercase(),
            percent(stage.pressure),
            percent(stage.queue),
            format!("{:.0} ms", stage.latency_ms),
            percent(stage.error_rate),
            credits.unwrap_or_default(),
            if stage.refused { "waits for credit" } else { "" }.to_owned(),
        ]);
    }
    table
}

/// Returns the whole screen.
fn page(job: &JobDescription, now: &JobFigures) -> String {
    let mut text = summary(job, now);
    let diagnosis = &now.diagnosis;
    if !diagnosis.text.is_empty() {
        let mark = if diagnosis.problem { "!" } else { "-" };
        text.push_str(&format!("{mark} {}\n", diagnosis.text));
    }
    if !diagnosis.advice.is_empty() {
        text.push_str(&format!("  {}\n", diagnosis.advice));
    }

    let tables = [vertex_table(job, now), stage_table(&now.stages), subtask_table(job, now)];
    for table in tables.iter().filter(|table| !table.is_empty()) {
        text.push('\n');
        text.push_str(&table.render());
    }
    text + &checkpoint_lines(&now.checkpoints)
}

/// Returns the first line: name, status and load of the job.
fn summary(job: &JobDescription, now: &JobFigures) -> String {
    let sources = job.plan.vertices.iter().filter(|vertex| vertex.inputs.is_empty());
    let read: f64 = sources
        .filter_map(|vertex| now.vertices.get(vertex.id as usize))
        .map(|vertex| vertex.in_rate)
        .sum();

    format!(
        "{}  {}  {}  attempt {}  reads {}/s  processor {:.1} of {}  memory {}\n\n",
        job.job.name,
        now.status,
        duration_with_days(now.uptime_ms),
        now.attempt,
        short(read),
        now.cpu,
        job.cores,
        bytes(now.memory),
    )
}

fn vertex_table(job: &JobDescription, now: &JobFigures) -> Table {
    let mut table = Table::new(&[
        "vertex",
        ">x",
        ">busy",
        ">waits",
        ">in/s",
        ">out/s",
        ">mailbox",
        ">late",
        "watermark",
    ]);
    for vertex in &job.plan.vertices {
        let Some(figures) = now.vertices.get(vertex.id as usize) else {
            continue;
        };
        table.row([
            name(job, vertex.id),
            vertex.parallelism.to_string(),
            percent(figures.busy),
            percent(figures.blocked),
            short(figures.in_rate),
            short(figures.out_rate),
            figures.queued.to_string(),
            figures.late.to_string(),
            watermark(figures.watermark),
        ]);
    }
    table
}

/// Returns the subtasks with the highest load.
fn subtask_table(job: &JobDescription, now: &JobFigures) -> Table {
    let mut subtasks = now.worst.clone();
    let load = |subtask: &SubtaskFigures| subtask.busy.max(subtask.blocked);
    subtasks.sort_by(|a, b| load(b).total_cmp(&load(a)));

    let mut table = Table::new(&[
        "actor",
        ">busy",
        ">waits",
        ">mailbox",
        ">credit",
        ">longest turn",
        "waits for",
    ]);
    for subtask in subtasks.iter().take(MAX_SUBTASKS) {
        table.row([
            format!("{}/{}", name(job, subtask.vertex), subtask.subtask),
            percent(subtask.busy),
            percent(subtask.blocked),
            subtask.queued.to_string(),
            short(subtask.credits as f64),
            format!("{:.1} ms", subtask.longest_turn_ms),
            obstacle(job, subtask),
        ]);
    }
    table
}

/// Returns a line about the latest complete checkpoint, and one about a running checkpoint.
fn checkpoint_lines(checkpoints: &CheckpointSummary) -> String {
    let last = checkpoints.last.map(|last| {
        format!(
            "\ncheckpoint {last} complete {} ago in {} ms, {}; {} failed\n",
            duration_with_days(checkpoints.last_age_ms),
            checkpoints.last_ms,
            bytes(checkpoints.last_bytes),
            checkpoints.failed,
        )
    });
    let running = checkpoints.running.as_ref().map(|running| {
        format!(
            "checkpoint {} has been running for {}: {} of {} subtasks\n",
            running.id,
            duration_with_days(running.lasts_ms),
            running.acknowledged,
            running.subtasks
        )
    });
    last.into_iter().chain(running).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        for (value, text) in [
            (0.0, "0"),
            (999.0, "999"),
            (1_234.0, "1.23 k"),
            (31_400.0, "31.4 k"),
            (999_600.0, "1.00 M"),
            (123_456_789.0, "123 M"),
        ] {
            assert_eq!(short(value), text);
        }
        assert_eq!(duration_with_days(59_999), "59 s");
        assert_eq!(duration_with_days(7_260_000), "2 h 1 min");
        assert_eq!(duration_with_days(90_000_000), "1 d 1 h");
    }
}
