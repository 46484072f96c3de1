//! A cluster over the three regions of a [`Wan`]: 2 + 2 + 1 JobManagers, and a TaskManager in East and in West.
//!
//! Each region has its own disk at the same path, and can't see the disks of the others there.

use crate::PATIENCE;
use crate::cluster::Cluster;
use crate::machines::{Machines, Process};
use crate::wan::{Region, Wan};
use rustix::mount::{UnmountFlags, unmount};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use tidegate::actors::cluster_client::JobManagers;

/// The time between two requests while a test waits for a cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lines of each log that a failed test prints.
const PRINTED_LOG_LINES: usize = 60;

/// The settings of all processes, unless a test sets them.
const SETTINGS: [(&str, &str); 6] = [
    ("cross-region.enabled", "true"),
    ("cross-region.primary-region", "us-east-1"),
    ("cross-region.known-regions", "us-east-1,us-west-2,eu-west-1"),
    ("cross-region.replication-interval", "0 s"),
    ("taskmanager.numberOfTaskSlots", "4"),
    // A busy machine must not look like a lost one.
    ("heartbeat.timeout", "4 s"),
];

/// A process of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    /// The first or second JobManager of a region.
    JobManager(Region, u16),
    /// The TaskManager of a region.
    TaskManager(Region),
}

impl Node {
    /// All JobManagers. The first is in Europe, which no test loses: commands call it.
    pub const JOBMANAGERS: [Node; 5] = [
        Node::JobManager(Region::Europe, 1),
        Node::JobManager(Region::West, 1),
        Node::JobManager(Region::East, 1),
        Node::JobManager(Region::West, 2),
        Node::JobManager(Region::East, 2),
    ];

    /// Returns all processes.
    pub fn all() -> impl Iterator<Item = Node> {
        let taskmanagers = [Region::East, Region::West].map(Node::TaskManager);
        Node::JOBMANAGERS.into_iter().chain(taskmanagers)
    }

    /// Returns its region.
    pub fn region(self) -> Region {
        let (Node::JobManager(region, _) | Node::TaskManager(region)) = self;
        region
    }

    fn name(self) -> String {
        match self {
            Node::JobManager(region, number) => format!("{region}-jobmanager-{number}"),
            Node::TaskManager(region) => format!("{region}-taskmanager"),
        }
    }

    /// Returns the address of a JobManager with its port, or that of a TaskManager.
    fn address(self, wan: &Wan) -> String {
        match self {
            Node::JobManager(region, number) => {
                format!("{}:{}", wan.address(region), 8080 + number)
            }
            Node::TaskManager(region) => wan.address(region).to_string(),
        }
    }

    /// Returns the process, whose files are in `folder`.
    fn process(self, wan: &Wan, folder: &Path, urls: &[String]) -> Process {
        let (address, urls) = (self.address(wan), urls.join(","));
        let words = match self {
            Node::JobManager(..) => format!("jobmanager --listen {address} --members {urls}"),
            Node::TaskManager(_) => format!("taskmanager --host {address} --jobmanager {urls}"),
        };
        let mut arguments: Vec<String> = words.split(' ').map(str::to_owned).collect();
        let path = |path: &str| folder.join(path).to_string_lossy().into_owned();
        let region = self.region();
        for (option, value) in [
            ("--region", region.to_string()),
            ("--directory", path(&format!("cluster/{}", self.name()))),
            ("--programs", path("programs")),
            ("--token-file", path("cluster/token")),
        ] {
            arguments.extend([option.to_owned(), value]);
        }
        let mut process = Process::new(self.name(), wan.machine(region), arguments);
        process.variables = vec![("TIDEGATE_CONFIG".to_owned(), path("config.yaml"))];
        process.mount = Some((folder.join(region.name()), folder.join("disk")));
        process
    }
}

/// The cluster. It is stopped when this is dropped.
pub struct Regions {
    /// The client for commands and requests.
    pub cluster: Cluster,
    /// The links between the regions.
    pub wan: Wan,
}

impl Regions {
    /// Prepares a cluster with these settings, and doesn't start it.
    ///
    /// # Panics
    ///
    /// Panics if its files can't be written.
    pub fn new(wan: Wan, settings: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().expect("there is room for files");
        let path = folder.path();
        for disk in Region::ALL.map(Region::name).into_iter().chain(["disk"]) {
            fs::create_dir(path.join(disk)).expect("there is room for files");
        }
        let all: BTreeMap<_, _> = SETTINGS.iter().chain(settings).copied().collect();
        let lines = all.iter().map(|(key, value)| format!("{key}: {value}\n"));
        fs::write(path.join("config.yaml"), lines.collect::<String>()).expect("there is room");
        let url = |node: Node| format!("http://{}", node.address(&wan));
        let urls = Node::JOBMANAGERS.map(url).to_vec();
        let processes = Node::all().map(|node| node.process(&wan, path, &urls));
        let machines = Machines::new(wan.network(), path.join("cluster"), processes.collect());
        let cluster = Cluster::on_machines(folder, urls, machines);
        Regions { cluster, wan }
    }

    /// Starts a cluster with these settings, whose leader is in East.
    pub fn start(wan: Wan, settings: &[(&str, &str)]) -> Self {
        let regions = Regions::new(wan, settings);
        regions.found();
        regions
    }

    /// Starts the cluster, and gives East the leader.
    pub fn found(&self) {
        self.mend();
        self.lead_from(Region::East);
    }

    /// Starts the processes that don't run, and waits until all JobManagers vote and all TaskManagers report.
    pub fn mend(&self) {
        self.wait_until("all vote and report", || {
            // The port of a killed process may still be in use.
            Node::all().for_each(|node| self.launch(node));
            let count = |what: &str, is_well: fn(&&Value) -> bool| {
                let listed = self.get(&format!("/tidegate/v1/{what}"));
                listed.as_array().into_iter().flatten().filter(is_well).count()
            };
            let votes = |member: &&Value| member["votes"] == true && member["alive"] == true;
            count("members", votes) == 5 && count("taskmanagers", |_| true) == 2
        });
    }

    /// Starts a process unless it runs.
    pub fn launch(&self, node: Node) {
        let (machines, name) = (self.cluster.machines(), node.name());
        machines.start(|process| process.name == name, |command| self.cluster.prepare(command));
    }

    /// Kills a process and its children.
    pub fn kill(&self, node: Node) {
        let name = node.name();
        self.cluster.machines().kill(|process| process.name == name);
    }

    /// Returns the id of a process.
    ///
    /// # Panics
    ///
    /// Panics if it was killed, or never started.
    pub fn pid(&self, node: Node) -> u64 {
        let (machines, name) = (self.cluster.machines(), node.name());
        machines.pid(|process| process.name == name).expect("it was started")
    }

    /// Returns `true` if a process runs.
    pub fn is_running(&self, node: Node) -> bool {
        let mut processes = self.cluster.machines().processes();
        processes.iter_mut().any(|one| one.name == node.name() && one.poll_running())
    }

    /// Sets a variable for the next starts of a process.
    pub fn set_variable(&self, node: Node, variable: &str, value: &str) {
        let mut processes = self.cluster.machines().processes();
        for process in processes.iter_mut().filter(|one| one.name == node.name()) {
            process.variables.push((variable.to_owned(), value.to_owned()));
        }
    }

    /// Kills all processes of a region behind a cut, so that no connection is closed. Returns the time of the cut.
    pub fn lose(&self, region: Region) -> SystemTime {
        let (time, machine) = (SystemTime::now(), self.wan.machine(region));
        self.wan.disconnect(region);
        self.cluster.machines().kill(|process| process.machine == machine);
        time
    }

    /// Brings a lost region back.
    pub fn restore(&self, region: Region) {
        self.wan.heal(region);
        self.mend();
    }

    /// Returns the URL of a JobManager.
    pub fn url(&self, node: Node) -> String {
        format!("http://{}", node.address(&self.wan))
    }

    /// Returns a client that calls one JobManager alone, and only once.
    pub fn client(&self, node: Node) -> JobManagers {
        let mut client = self.cluster.managers().only(self.url(node));
        client.patience = Duration::ZERO;
        client
    }

    /// Returns the answer of the JobManager in Europe, or `null` while it has none.
    pub fn get(&self, path: &str) -> Value {
        self.client(Node::JOBMANAGERS[0]).get(path).unwrap_or_default()
    }

    /// Returns the leader and its term, once Europe knows them.
    pub fn leader(&self) -> (Node, u64) {
        let mut found = None;
        self.wait_until("a JobManager leads", || {
            found = Node::JOBMANAGERS
                .into_iter()
                .zip(self.members())
                .find(|(_, member)| member["leader"] == true);
            found.is_some()
        });
        let (node, member) = found.expect("it was found");
        (node, member["term"].as_u64().unwrap_or(0))
    }

    /// Returns what the leader knows about each of [`Node::JOBMANAGERS`], or `null`.
    pub fn members(&self) -> [Value; 5] {
        let members = self.get("/tidegate/v1/members");
        Node::JOBMANAGERS.map(|node| {
            let mut all = members.as_array().into_iter().flatten();
            let member = all.rfind(|member| member["url"] == self.url(node));
            member.cloned().unwrap_or_default()
        })
    }

    /// Transfers the leadership to a region, unless the leader is there.
    pub fn lead_from(&self, region: Region) {
        self.wait_until(&format!("{region} has the leader"), || {
            let is_there = self.leader().0.region() == region;
            if !is_there {
                self.transfer_leadership(Node::JobManager(region, 1));
            }
            is_there
        });
    }

    /// Tries once to make a JobManager the leader.
    pub fn transfer_leadership(&self, to: Node) {
        let mut members = Node::JOBMANAGERS.into_iter().zip(self.members());
        if let Some((_, member)) = members.find(|(node, _)| *node == to) {
            self.cluster.run(["members", "--lead", &member["id"].to_string()]);
        }
    }

    /// Returns the folder of a process.
    pub fn directory(&self, node: Node) -> PathBuf {
        self.cluster.directory().join(node.name())
    }

    /// Returns all that a process has printed.
    pub fn log(&self, node: Node) -> String {
        fs::read_to_string(self.cluster.machines().log(&node.name())).unwrap_or_default()
    }

    /// Returns the disk of a region, as the test sees it.
    pub fn disk(&self, region: Region) -> PathBuf {
        self.cluster.folder().join(region.name())
    }

    /// Returns the path at which each process sees the disk of its region.
    pub fn local_disk(&self) -> PathBuf {
        self.cluster.folder().join("disk")
    }

    /// Returns the entry of a region in the status of all regions, or `null`.
    pub fn status_of(&self, region: Region) -> Value {
        self.find("regions", "name", region.name())
    }

    /// Returns the element of a list in the status of all regions whose field has this value, or `null`.
    pub(crate) fn find(&self, list: &str, field: &str, value: &str) -> Value {
        let status = self.get("/tidegate/v1/regions");
        let mut all = status[list].as_array().into_iter().flatten();
        all.find(|one| one[field] == value).cloned().unwrap_or_default()
    }

    /// Waits like [`until`](crate::until), and leaves the cluster time between two requests.
    ///
    /// # Panics
    ///
    /// Panics if it doesn't hold within [`PATIENCE`].
    pub fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let began = Instant::now();
        while !holds() {
            assert!(began.elapsed() < PATIENCE, "in vain: {what}");
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    /// Prints what helps to understand a failure.
    fn print_state(&self) {
        for path in ["regions", "jobs"] {
            println!("==> {path} <==\n{}", self.get(&format!("/tidegate/v1/{path}")));
        }
        for node in Node::all() {
            let log = self.log(node);
            let lines: Vec<&str> = log.lines().collect();
            let last = &lines[lines.len().saturating_sub(PRINTED_LOG_LINES)..];
            println!("==> {} <==\n{}", node.name(), last.join("\n"));
        }
    }
}

impl Drop for Regions {
    fn drop(&mut self) {
        if thread::panicking() {
            self.print_state();
        }
        for region in Region::ALL {
            // A test may have mounted a disk, whose folder could not be deleted.
            let _ = unmount(self.disk(region), UnmountFlags::DETACH);
        }
    }
}
