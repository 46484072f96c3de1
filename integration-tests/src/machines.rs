//! JobManagers and TaskManagers that a test starts and kills in network namespaces.

use crate::network::Network;
use crate::processes::{children, command};
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

/// Mounts the folder `$0` at `$1`, and runs the other arguments.
const MOUNT_AND_RUN: &str = r#"mount --bind "$0" "$1" && shift && exec "$@""#;

/// The processes of a cluster, and their network.
pub(crate) struct Machines {
    network: Arc<Network>,
    /// The folder of their logs.
    directory: PathBuf,
    processes: Mutex<Vec<Process>>,
}

/// A JobManager or TaskManager.
pub(crate) struct Process {
    pub name: String,
    pub machine: u8,
    arguments: Vec<String>,
    pub variables: Vec<(String, String)>,
    /// A folder, and the path at which only this process and its children see it.
    pub mount: Option<(PathBuf, PathBuf)>,
    child: Option<Child>,
}

impl Process {
    /// Describes a process that runs `tidegate` with these arguments.
    pub fn new(name: String, machine: u8, arguments: Vec<String>) -> Self {
        Process { name, machine, arguments, variables: Vec::new(), mount: None, child: None }
    }

    /// Returns `true` if it runs.
    pub fn poll_running(&mut self) -> bool {
        let child = self.child.as_mut();
        child.is_some_and(|child| child.try_wait().is_ok_and(|ended| ended.is_none()))
    }

    fn command(&self, network: &Network) -> Command {
        let mut start = match &self.mount {
            None => network.on(self.machine, command()),
            Some((folder, path)) => {
                let mut start = network.on(self.machine, "unshare");
                start.args(["--mount", "sh", "-c", MOUNT_AND_RUN]);
                start.args([folder, path, &command()]);
                start
            }
        };
        start.args(&self.arguments).envs(self.variables.clone());
        // The network is a test's own.
        start.env("TIDEGATE__SECURITY__SSL__REQUIRED", "false");
        start.env("RUST_LOG", "info").stdin(Stdio::null());
        start
    }
}

impl Machines {
    pub fn new(network: Arc<Network>, directory: PathBuf, processes: Vec<Process>) -> Self {
        Machines { network, directory, processes: Mutex::new(processes) }
    }

    pub fn network(&self) -> &Network {
        &self.network
    }

    pub fn processes(&self) -> MutexGuard<'_, Vec<Process>> {
        self.processes.lock()
    }

    /// Returns the file with all that a process has printed.
    pub fn log(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }

    /// Returns the id that the first chosen process has had since its latest start.
    pub fn pid(&self, is_chosen: impl Fn(&Process) -> bool) -> Option<u64> {
        let processes = self.processes();
        let process = processes.iter().find(|process| is_chosen(process))?;
        Some(process.child.as_ref()?.id().into())
    }

    /// Starts those of the chosen processes that don't run.
    pub fn start(&self, is_chosen: impl Fn(&Process) -> bool, prepare: impl Fn(&mut Command)) {
        for process in self.processes().iter_mut() {
            if !is_chosen(process) || process.poll_running() {
                continue;
            }
            let mut options = File::options();
            let log = options.create(true).append(true);
            let log = log.open(self.log(&process.name));
            let log = log.expect("there is room for a log");
            let same = log.try_clone().expect("it is open");
            let mut start = process.command(&self.network);
            prepare(&mut start);
            let started = start.stdout(same).stderr(log).spawn();
            process.child = Some(started.expect("nsenter is there"));
        }
    }

    /// Kills the chosen processes together with their children, and waits for them.
    pub fn kill(&self, is_chosen: impl Fn(&Process) -> bool) {
        let mut processes = self.processes();
        let chosen = processes.iter_mut().filter(|process| is_chosen(process));
        let running = chosen.filter_map(|one| one.poll_running().then(|| one.child.take())?);
        let mut running: Vec<Child> = running.collect();
        let parents = running.iter().map(Child::id);
        let all: Vec<u32> = parents.clone().chain(parents.flat_map(children)).collect();
        for pid in all.into_iter().filter_map(|pid| Pid::from_raw(pid as i32)) {
            // A child may have exited together with its parent.
            let _ = kill_process(pid, Signal::KILL);
        }
        for child in &mut running {
            let _ = child.wait();
        }
    }
}
