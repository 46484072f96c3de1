//! A cluster of real processes on this machine, for tests.

use crate::machines::{Machines, Process};
use crate::network::{Network, address};
use crate::ports::{self, LEASED_PORTS};
use crate::processes::{Ended, ONE_AUTHORITY, command, has_ended, run_command};
use crate::{PATIENCE, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tidegate::actors::cluster_client::{CallError, JobManagers};
use tidegate::actors::tls::TlsFiles;

/// The number of lines that a failed test prints from the end of each log.
const LOG_TAIL: usize = 25;

/// A cluster. It is stopped when this is dropped.
pub struct Cluster {
    folder: TempDir,
    /// The URLs of its JobManagers. Commands use the first.
    urls: Vec<String>,
    has_tls: bool,
    /// Its processes, if they run in network namespaces.
    machines: Option<Machines>,
}

/// Sends a signal to a process. After SIGKILL, waits until it has ended: `tidegate cluster start` would skip it before that.
///
/// # Panics
///
/// Panics if there is no such process.
pub fn signal(process: u64, signal: Signal) {
    let pid = Pid::from_raw(process as i32).expect("a process has a number");
    kill_process(pid, signal).expect("the process lives");
    if signal == Signal::KILL {
        until("a killed process ends", || has_ended(process));
    }
}

impl Cluster {
    /// Starts a cluster with more options of `tidegate cluster start`.
    ///
    /// # Panics
    ///
    /// Panics if it does not start.
    pub fn start<I: IntoIterator<Item: AsRef<OsStr>>>(options: I) -> Self {
        Self::launch(options, false, &[])
    }

    /// Starts a cluster like [`Cluster::start`], with these environment variables.
    ///
    /// # Panics
    ///
    /// Panics if it does not start.
    pub fn start_with<I: IntoIterator<Item: AsRef<OsStr>>>(
        variables: &[(&str, &str)],
        options: I,
    ) -> Self {
        Self::launch(options, false, variables)
    }

    /// Starts a cluster whose processes know each other by certificates.
    ///
    /// # Panics
    ///
    /// Panics if it does not start.
    pub fn start_with_tls<I: IntoIterator<Item: AsRef<OsStr>>>(options: I) -> Self {
        Self::launch(options, true, &[])
    }

    /// Starts a cluster of another build of `tidegate`, at a fixed port if there is one. All later commands use today's.
    ///
    /// # Panics
    ///
    /// Panics if it does not start.
    pub fn start_program<I: IntoIterator<Item: AsRef<OsStr>>>(
        program: &Path,
        port: Option<u16>,
        options: I,
    ) -> Self {
        Self::launch_program(program, port.unwrap_or_else(ports::lease), options, false, &[])
    }

    fn launch<I: IntoIterator<Item: AsRef<OsStr>>>(
        options: I,
        has_tls: bool,
        variables: &[(&str, &str)],
    ) -> Self {
        Self::launch_program(&command(), ports::lease(), options, has_tls, variables)
    }

    fn launch_program<I: IntoIterator<Item: AsRef<OsStr>>>(
        program: &Path,
        port: u16,
        options: I,
        has_tls: bool,
        variables: &[(&str, &str)],
    ) -> Self {
        let scheme = if has_tls { "https" } else { "http" };
        let url = |port| format!("{scheme}://127.0.0.1:{port}");
        let cluster = Cluster {
            folder: tempfile::tempdir().expect("there is room for files"),
            urls: (port..port + LEASED_PORTS).map(url).collect(),
            has_tls,
            machines: None,
        };
        if has_tls {
            cluster.init([""; 0]);
        }
        let mut command = Command::new(program);
        cluster.prepare(command.args(["cluster", "start", "--port"]));
        command.arg(port.to_string()).args(options);
        command.envs(variables.iter().copied());
        let ended = run_command(command.arg("--directory").arg(cluster.directory()));
        assert_eq!(ended.code, Some(0), "{ended:#?}");
        cluster
    }

    /// Starts three JobManagers, on the machines 1 to 3, and a TaskManager with some slots on each other one.
    ///
    /// # Panics
    ///
    /// Panics if it does not start.
    pub fn spread(network: Network, slots: u32) -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let directory = folder.path().join("cluster");
        let url = |machine| format!("http://{}:8081", address(machine));
        let urls = [url(1), url(2), url(3)].join(",");
        let process = |machine: u8| {
            let kind = if machine <= 3 { "jobmanager" } else { "taskmanager" };
            let name = format!("{kind}-{machine}");
            let path = |path: &str| directory.join(path).to_string_lossy().into_owned();
            let own = match machine {
                1..=3 => format!("--listen {}:8081 --members {urls}", address(machine)),
                _ => format!("--host {} --slots {slots} --jobmanager {urls}", address(machine)),
            };
            let mut arguments = vec![kind.to_owned()];
            arguments.extend(own.split(' ').map(str::to_owned));
            for (option, value) in [
                ("--directory", path(&name)),
                ("--programs", path(&format!("programs-{machine}"))),
                ("--token-file", path("token")),
            ] {
                arguments.extend([option.to_owned(), value]);
            }
            Process::new(name, machine, arguments)
        };
        let processes = (1..=network.machines()).map(process).collect();
        let machines = Machines::new(Arc::new(network), directory, processes);
        let cluster = Cluster::on_machines(folder, (1..=3).map(url).collect(), machines);
        cluster.mend();
        cluster
    }

    /// Creates the token of a cluster whose processes have not started yet.
    pub(crate) fn on_machines(folder: TempDir, urls: Vec<String>, machines: Machines) -> Self {
        let cluster = Cluster { folder, urls, has_tls: false, machines: Some(machines) };
        let directory = cluster.directory();
        std::fs::create_dir_all(&directory).expect("there is room for files");
        std::fs::write(directory.join("token"), "a token of tests").expect("there is room");
        cluster
    }

    /// Returns the processes of a cluster in network namespaces.
    pub(crate) fn machines(&self) -> &Machines {
        self.machines.as_ref().expect("it runs in namespaces")
    }

    /// Returns the network, if the processes have machines of their own.
    pub fn network(&self) -> Option<&Network> {
        self.machines.as_ref().map(Machines::network)
    }

    /// Returns the JobManager or TaskManager of a machine.
    ///
    /// # Panics
    ///
    /// Panics if there is no such machine.
    pub fn process(&self, machine: u8) -> u64 {
        let process = self.machines().pid(|process| process.machine == machine);
        process.expect("all were started")
    }

    /// Makes certificates with `tidegate cluster init`, and more options.
    ///
    /// # Panics
    ///
    /// Panics if that fails.
    pub fn init<I: IntoIterator<Item: AsRef<OsStr>>>(&self, options: I) {
        let mut command = self.tidegate(["cluster", "init"]);
        let command = command.arg("--directory").arg(self.directory());
        run_command(command.args(options)).well();
    }

    /// Returns the certificates of a role: `jobmanager`, `taskmanager` or `client`.
    pub fn certificates(&self, role: &str) -> TlsFiles {
        let folder = self.directory().join("security").join(role);
        TlsFiles { keystore: Some(folder.join("keystore.pem")), truststore: folder.join("ca.pem") }
    }

    /// Returns the folder of the cluster.
    pub fn directory(&self) -> std::path::PathBuf {
        self.folder.path().join("cluster")
    }

    /// Returns a folder for the files of a test.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the URL of the first JobManager, or of another one.
    pub fn url(&self, jobmanager: u16) -> String {
        self.urls[usize::from(jobmanager) - 1].clone()
    }

    /// Returns a `tidegate` command for this cluster.
    pub fn tidegate<I: IntoIterator<Item: AsRef<OsStr>>>(&self, words: I) -> Command {
        let mut command = Command::new(command());
        self.prepare(command.args(words));
        command
    }

    /// Gives a command what it needs to find this cluster.
    pub fn prepare(&self, command: &mut Command) {
        command
            .env("XDG_STATE_HOME", self.folder.path().join("state"))
            .env("TIDEGATE_JOBMANAGER", self.url(1))
            .envs(ONE_AUTHORITY)
            .env_remove("TIDEGATE_TOKEN");
    }

    /// Runs a `tidegate` command to its end.
    pub fn run<I: IntoIterator<Item: AsRef<OsStr>>>(&self, words: I) -> Ended {
        run_command(&mut self.tidegate(words))
    }

    /// Submits the job of a program. Returns its id.
    ///
    /// # Panics
    ///
    /// Panics where the cluster refuses it.
    pub fn submit(&self, program: &mut Command) -> String {
        program.args(["--detach", "--jobmanager", &self.url(1)]);
        self.prepare(program);
        run_command(program).well().trim().to_owned()
    }

    /// Runs a `tidegate` command that prints JSON.
    ///
    /// # Panics
    ///
    /// Panics where it fails.
    pub fn json<I: IntoIterator<Item: AsRef<OsStr>>>(&self, words: I) -> Value {
        let mut command = self.tidegate(words);
        command.arg("--json");

        // A command gives up after 10 s without a leader, and a busy machine may need longer to elect one.
        let began = Instant::now();
        let mut ended = run_command(&mut command);
        while ended.stderr.contains("no JobManager") && began.elapsed() < PATIENCE {
            ended = run_command(&mut command);
        }

        assert_eq!(ended.code, Some(0), "{ended:#?}");
        serde_json::from_str(&ended.stdout).expect("it prints JSON")
    }

    /// Asks a JobManager for JSON. Waits for a leader, as there may be an election at any time.
    ///
    /// # Panics
    ///
    /// Panics where none answers.
    pub fn get(&self, path: &str) -> Value {
        let mut managers = self.client(&self.urls);
        managers.patience = PATIENCE;
        managers.get(path).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    /// Returns a client that knows the token.
    pub fn managers(&self) -> JobManagers {
        self.client(&self.urls[..3])
    }

    fn client(&self, urls: &[String]) -> JobManagers {
        let token = std::fs::read_to_string(self.directory().join("token"));
        let tls = self.has_tls.then(|| self.certificates("client"));
        JobManagers::new(urls.to_vec(), token.ok()).with_tls(tls)
    }

    /// Returns all jobs, with those that have ended.
    pub fn jobs(&self) -> Vec<Value> {
        let jobs = self.get("/tidegate/v1/jobs");
        jobs.as_array().cloned().unwrap_or_default()
    }

    /// Returns a job as it is now.
    ///
    /// # Panics
    ///
    /// Panics if there is no such job.
    pub fn job(&self, id: &str) -> Value {
        let job = self.jobs().into_iter().find(|job| job["id"] == id);
        job.unwrap_or_else(|| panic!("there is no job {id}"))
    }

    /// Waits until a job has a status.
    pub fn until(&self, id: &str, status: &str) {
        until(&format!("job {id} is {status}"), || self.job(id)["status"] == status);
    }

    /// Returns the JobManagers as the leader sees them.
    pub fn members(&self) -> Vec<Value> {
        let members = self.get("/tidegate/v1/members");
        members.as_array().cloned().unwrap_or_default()
    }

    /// Returns the process of the leader.
    ///
    /// # Panics
    ///
    /// Panics where no JobManager leads.
    pub fn leader(&self) -> u64 {
        let mut process = None;
        until("a JobManager leads", || {
            let members = self.members();
            let leader = members.iter().find(|member| member["leader"] == true);
            process = leader.and_then(|leader| leader["pid"].as_u64());
            process.is_some()
        });
        process.expect("one leads")
    }

    /// Asks one JobManager alone, and only once.
    pub fn ask(&self, jobmanager: u16, path: &str) -> Result<Value, CallError> {
        let token = std::fs::read_to_string(self.directory().join("token"));
        let mut one = JobManagers::new(vec![self.url(jobmanager)], token.ok());
        one.patience = Duration::ZERO;
        one.get(path)
    }

    /// Starts the processes that have ended.
    ///
    /// # Panics
    ///
    /// Panics if that fails.
    pub fn mend(&self) {
        if let Some(machines) = &self.machines {
            return self.mend_machines(machines);
        }
        let mut command = self.tidegate(["cluster", "start"]);
        let ended = run_command(command.arg("--directory").arg(self.directory()));
        assert_eq!(ended.code, Some(0), "{ended:#?}");
    }

    fn mend_machines(&self, machines: &Machines) {
        until("all vote and report", || {
            // One that was killed may take a moment to end.
            machines.start(|_| true, |command| self.prepare(command));
            let taskmanagers = usize::from(machines.network().machines()) - 3;
            let managers = self.managers();
            let members: Vec<Value> = managers.get("/tidegate/v1/members").unwrap_or_default();
            let voters =
                members.iter().filter(|member| member["votes"] == true && member["alive"] == true);
            let reported: Vec<Value> =
                managers.get("/tidegate/v1/taskmanagers").unwrap_or_default();
            voters.count() == 3 && reported.len() >= taskmanagers
        });
    }

    /// Prints the last lines of each process's log.
    fn print_logs(&self) {
        let entries = std::fs::read_dir(self.directory()).into_iter().flatten();
        let mut logs: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        logs.retain(|path| path.extension().is_some_and(|e| e == "log"));
        logs.sort();
        for log in logs {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let tail = &lines[lines.len().saturating_sub(LOG_TAIL)..];
            eprintln!("end of {}:\n{}", log.display(), tail.join("\n"));
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        if let Some(machines) = &self.machines {
            machines.kill(|_| true);
            return;
        }
        let mut command = self.tidegate(["cluster", "stop"]);
        let _ = command.arg("--directory").arg(self.directory()).output();
    }
}
