//! The processes of workers: this program, started again.

use super::assignment::worker_environment;
use super::calls::WorkerCalls;
use super::output::{Stream, relay, start_marker};
use super::settings::WorkerSettings;
use crate::monitoring::ranges::SubtaskRanges;
use crate::system::exit::last_words;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use tidegate_engine::error::{Error, Result};

/// The program of this process, even if its file has been replaced since.
const PROGRAM: &str = "/proc/self/exe";

/// The process of a worker. Dropping this kills it.
pub(super) struct WorkerProcess {
    number: u32,
    process: Process,
}

enum Process {
    /// A child of this process.
    Child {
        child: Child,
        /// The threads that relay its standard output and standard error.
        output: [Option<JoinHandle<Vec<u8>>>; 2],
    },
    /// A process that the cluster starts on any of its machines.
    InCluster {
        calls: WorkerCalls,
        life: u32,
        /// Its machine, once it has connected.
        machine: Option<IpAddr>,
    },
}

impl WorkerProcess {
    /// Starts this program again, with the same arguments: on this machine, or on one of the cluster.
    pub fn start(
        number: u32,
        settings: &WorkerSettings,
        ranges: &SubtaskRanges,
        master: SocketAddr,
        token: &str,
    ) -> Result<Self> {
        if let Some(calls) = settings.calls.clone() {
            let life = calls.call(number, master, token);
            let process = Process::InCluster { calls, life, machine: None };
            return Ok(WorkerProcess { number, process });
        }

        let failed = |error: io::Error| {
            Error::external(format_args!("could not start worker {number}: {error}"))
        };
        let mut command = worker_command(settings);
        command.envs(worker_environment(number, ranges, master, token));
        let mut child = command.spawn().map_err(failed)?;

        let stdout =
            child.stdout.take().map(|from| relay(from, Stream::Output, start_marker(number)));
        let stderr =
            child.stderr.take().map(|from| relay(from, Stream::Error, start_marker(number)));
        let output = [stdout.transpose().map_err(failed)?, stderr.transpose().map_err(failed)?];
        Ok(WorkerProcess { number, process: Process::Child { child, output } })
    }

    /// Returns the name for messages.
    pub fn name(&self) -> String {
        match &self.process {
            Process::Child { child, .. } => {
                format!("worker {} (process {})", self.number, child.id())
            }
            Process::InCluster { machine: Some(machine), .. } => {
                format!("worker {} at {machine}", self.number)
            }
            Process::InCluster { .. } => format!("worker {}", self.number),
        }
    }

    /// Sets the machine of a process that the cluster has started. Failures name it.
    pub fn set_machine(&mut self, address: IpAddr) {
        if let Process::InCluster { machine, .. } = &mut self.process {
            *machine = Some(address);
        }
    }

    /// Returns `true` if the cluster starts the process, as soon as it has free slots.
    pub fn is_in_cluster(&self) -> bool {
        matches!(self.process, Process::InCluster { .. })
    }

    /// Returns `true` if the cluster has lost the TaskManager of the process.
    pub fn is_unreachable(&self) -> bool {
        matches!(&self.process, Process::InCluster { calls, .. } if calls.is_unreachable(self.number))
    }

    /// Informs the cluster that the worker has connected to its master, or is no longer connected.
    pub fn set_connected(&self, connected: bool) {
        if let Process::InCluster { calls, .. } = &self.process {
            calls.set_connected(self.number, connected);
        }
    }

    /// Returns the exit status of the process; `None` while it runs.
    pub fn exit_status(&mut self) -> Option<String> {
        match &mut self.process {
            Process::Child { child, .. } => exit_status_of(child).map(|status| status.to_string()),
            Process::InCluster { calls, life, .. } => {
                calls.end(self.number, *life).map(|end| end.status)
            }
        }
    }

    /// Returns `true` once all output of the worker has been printed by this process. A cluster writes it to the worker's
    /// log instead.
    pub fn has_printed(&self) -> bool {
        match &self.process {
            Process::Child { output, .. } => output.iter().flatten().all(JoinHandle::is_finished),
            Process::InCluster { .. } => true,
        }
    }

    /// Kills the process with all that it has started, and waits for its exit. The cluster kills its processes itself:
    /// when a worker's next process is requested, or the job has ended.
    pub fn kill(&mut self) {
        if let Process::Child { child, .. } = &mut self.process {
            if exit_status_of(child).is_none() {
                kill_group(child);
                // The child may have left its group.
                let _ = child.kill();
            }
            let _ = child.wait();
        }
    }

    /// Kills the process, and returns the last error that it printed before its job started.
    pub fn last_words(&mut self) -> String {
        // `join` waits until the output ends, which it does with the process.
        self.kill();

        match &mut self.process {
            Process::Child { output, .. } => {
                let error = output[1].take().and_then(|thread| thread.join().ok());
                last_words(&String::from_utf8_lossy(&error.unwrap_or_default()))
            }
            Process::InCluster { calls, life, .. } => {
                calls.end(self.number, *life).map(|end| end.last_words).unwrap_or_default()
            }
        }
    }
}

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the exit status of a child; `None` while it runs. If it failed, this kills the processes that its user code has
/// started: they could hold ports and files that the next worker needs.
fn exit_status_of(child: &mut Child) -> Option<ExitStatus> {
    // `NOWAIT` leaves the child unreaped, so it keeps the id of its group. After `try_wait`, the system may give that
    // id to another process.
    let ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    match waitid(WaitId::Pid(Pid::from_child(child)), ended) {
        // No `try_wait` here: it would reap a child that fails just now, and its group would survive.
        Ok(None) => return None,
        Ok(Some(ended)) if ended.exit_status() != Some(0) => kill_group(child),
        _ => {}
    }

    child.try_wait().ok().flatten()
}

/// Kills all processes in the group of a child that has not been waited for.
fn kill_group(child: &Child) {
    // The group of most processes that have ended is empty.
    let _ = kill_process_group(Pid::from_child(child), Signal::KILL);
}

/// Returns the command that starts this program again, with piped output.
fn worker_command(settings: &WorkerSettings) -> Command {
    let mut arguments = std::env::args_os();
    let mut command = Command::new(PROGRAM);
    // A program may read its own name, which is not `/proc/self/exe`.
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }

    // In a separate process group, workers don't get the terminal's Ctrl-C: the master decides what follows.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    match &settings.command {
        None => command.args(arguments),
        Some(other) => command
            .args(&other.arguments)
            .envs(other.environment.iter().map(|(name, value)| (name, value))),
    };
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Read};
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    /// Runs a shell as a worker that starts another process. Returns `true` if that process ends with the worker.
    fn ends_with_worker(script: &str, end: fn(&mut WorkerProcess)) -> bool {
        let mut command = Command::new("sh");
        command.args(["-c", script]).process_group(0);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("a shell");
        let mut output = BufReader::new(child.stdout.take().expect("its output"));
        let mut line = String::new();
        output.read_line(&mut line).expect("it has started both");
        let mut output_of_both = move || output.read_to_end(&mut Vec::new());
        let process = Process::Child { child, output: [None, None] };
        let mut worker = WorkerProcess { number: 0, process };
        end(&mut worker);
        // The output ends when no process holds it any more.
        let (sender, ended) = mpsc::channel();
        thread::spawn(move || sender.send(output_of_both().is_ok()));
        ended.recv_timeout(Duration::from_secs(5)).is_ok()
    }

    fn wait_for_exit(worker: &mut WorkerProcess) {
        while worker.exit_status().is_none() {
            thread::yield_now();
        }
    }

    #[test]
    fn what_user_code_has_started_ends_with_a_worker_that_fails() {
        let started = "sleep 20 & echo started; ";
        let runs = format!("{started} wait");
        assert!(ends_with_worker(&runs, WorkerProcess::kill));
        let fails = format!("{started} exit 1");
        // The worker may exit between any two system calls of a check.
        for _ in 0..200 {
            assert!(ends_with_worker(&fails, wait_for_exit));
        }
    }
}
