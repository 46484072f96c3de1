//! `tidegate run`: starts a program that submits itself as a job, and makes sure that it does.

use super::args::RunArgs;
use super::program::start_error;
use super::{POLL_INTERVAL, failed};
use crate::sql;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitCode, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};
use tidegate::actors::cluster_client::{CallError, JOB_REGION_VARIABLE, JobManagers};
use tidegate::actors::pause::pause;
use tidegate::actors::runner::random_id;
use tidegate::{JOB_ID_VARIABLE, JOB_NAME_VARIABLE};
use tokio::signal::unix::{SignalKind, signal};

/// Options with which a program prints something instead of submitting a job.
const PRINTING: [&str; 5] = ["--help", "-h", "--version", "-V", "--plan"];

/// Runs the program until it ends, and returns its exit code. Fails if it submits no job.
pub(crate) fn run(arguments: &RunArgs) -> Result<ExitCode, CallError> {
    let config = tidegate::config::Config::load().map_err(failed)?;
    let url = arguments.cluster.url(&config);
    let submission = Submission::new(config.jobmanagers(&url).map_err(failed)?.for_command());

    let mut command = sql::command_for(&arguments.program);
    command
        .args(&arguments.arguments)
        .args(["--jobmanager", &url])
        .env(JOB_ID_VARIABLE, &submission.id);
    if arguments.detach {
        command.arg("--detach");
    }
    if let Some(name) = &arguments.name {
        command.env(JOB_NAME_VARIABLE, name);
    }
    if let Some(region) = &arguments.region {
        // Programs of older versions only pass the variable on if they are told to.
        command.env(JOB_REGION_VARIABLE, region);
        command.args(["--env", JOB_REGION_VARIABLE]);
    }

    let mut child =
        command.spawn().map_err(|error| failed(start_error(&arguments.program, &error)))?;
    forward_signals(child.id()).map_err(failed)?;

    let program = arguments.program.display();
    let timeout = Duration::from_secs(arguments.start_timeout);
    let Some(status) = wait_for_submission(&mut child, &submission, timeout).map_err(failed)?
    else {
        let _ = child.kill();
        let _ = child.wait();
        return Err(failed(format_args!(
            "{program} has not submitted a job within {} s, and was ended; if it needs more time before `execute`, set \
             --start-timeout",
            timeout.as_secs()
        )));
    };

    let prints = |argument: &String| PRINTING.iter().any(|option| argument.starts_with(option));
    if status.success() && !arguments.arguments.iter().any(prints) && !submission.has_arrived() {
        return Err(failed(format_args!(
            "{program} ended without a job: it has not called `execute`"
        )));
    }
    Ok(exit_code(status))
}

/// Waits until the program has ended; returns `None` if it has not submitted a job in time.
fn wait_for_submission(
    child: &mut Child,
    submission: &Submission,
    timeout: Duration,
) -> io::Result<Option<ExitStatus>> {
    let began = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if began.elapsed() > timeout {
            // A program that has submitted its job may be waiting for the job's end.
            return if submission.has_arrived() { child.wait().map(Some) } else { Ok(None) };
        }
        pause(POLL_INTERVAL);
    }
}

/// The job that a program is to submit.
struct Submission {
    managers: JobManagers,
    id: String,
    /// The jobs before its start; `None` if no JobManager answered.
    earlier: Option<BTreeSet<String>>,
}

impl Submission {
    fn new(managers: JobManagers) -> Self {
        Submission { id: random_id(), earlier: jobs(&managers), managers }
    }

    /// Returns `true` if the cluster has the job. A program that was built with an older version chooses its id itself, so any
    /// new job counts.
    fn has_arrived(&self) -> bool {
        let (Some(earlier), Some(now)) = (&self.earlier, jobs(&self.managers)) else {
            // The program itself has reported that no JobManager answers.
            return true;
        };
        now.contains(&self.id) || now.difference(earlier).next().is_some()
    }
}

/// Returns the ids of all jobs; `None` if no JobManager answers.
fn jobs(managers: &JobManagers) -> Option<BTreeSet<String>> {
    let jobs: Vec<serde_json::Value> = managers.get("/tidegate/v1/jobs").ok()?;
    Some(jobs.iter().filter_map(|job| job["id"].as_str()).map(str::to_owned).collect())
}

/// Passes the signals that end this process on to the program, whose exit then ends this one.
fn forward_signals(program: u32) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    drop(entered);

    let forward = move || {
        runtime.block_on(async {
            loop {
                let received = tokio::select! {
                    _ = terminate.recv() => Signal::TERM,
                    _ = interrupt.recv() => Signal::INT,
                    _ = hangup.recv() => Signal::HUP,
                };
                if let Some(program) = Pid::from_raw(program as i32) {
                    // The program may have ended in the meantime.
                    let _ = kill_process(program, received);
                }
            }
        });
    };
    thread::Builder::new().name("tidegate-signals".into()).spawn(forward).map(drop)
}

/// Returns the exit code of a program, or 128 plus its signal, as shells do.
fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}
