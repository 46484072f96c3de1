//! The commands that run a cluster: `tidegate jobmanager`, `taskmanager` and `cluster start`.

mod autoscaler;
mod availability;
mod host;
mod instances;
pub(super) mod kubernetes;
mod local;
mod log;
mod regions;

use super::init::{self, InitArgs};
use crate::local_path::local_path;
use clap::{Args, Subcommand};
use host::Host;
use instances::InstanceOptions;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::thread;
use std::time::Duration;
use tidegate::actors::cluster_client::{DEFAULT_URL, KnownCluster, new_secret};
use tidegate::actors::memory_use::MemoryFractions;
use tidegate::actors::pause::pause;
use tidegate::actors::ports::PortRange;
use tidegate::actors::private_file;
use tidegate::actors::tls::{TlsError, TlsSettings};
use tidegate::config::Config;
use tidegate::engine::constants::{
    DEFAULT_JOB_RETENTION, DEFAULT_MAX_SERIES_MEGABYTES, DEFAULT_TASK_MANAGER_TIMEOUT,
    JOB_MANAGER_HTTP_PORT,
};
use tidegate::show_default::ShowDefault;
use tidegate_cluster::jobmanager::{self, JobManagerSettings};
use tidegate_cluster::taskmanager::{self, TaskManagerSettings};

/// Files and folders that the processes of a cluster create in their own folder.
const CREATED_FILES: [&str; 14] = [
    "audit.log",
    "audit.log.1",
    "instances",
    "jobmanager.log",
    "jobmanager.log.1",
    "logs",
    "programs",
    "record",
    "security",
    "series",
    "taskmanager.log",
    "taskmanager.log.1",
    "token",
    local::PROCESS_LIST,
];

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Remaining validity of a certificate at which the log asks for a new one.
const RENEWAL_NOTICE_TIME: Duration = Duration::from_secs(30 * DAY.as_secs());

/// The choice of the configuration file.
#[derive(Args)]
pub struct ConfigArgs {
    /// File with settings; `tidegate config show` lists them
    #[arg(long, value_name = "FILE", show_default("the file in TIDEGATE_CONFIG"))]
    config: Option<PathBuf>,
}

impl ConfigArgs {
    fn read(&self) -> Result<Config, String> {
        let config = match &self.config {
            Some(file) => Config::with_environment(Some(file)),
            None => Config::load(),
        };
        config.map_err(|error| error.to_string())
    }
}

/// Returns values that are separated by commas.
fn list(text: Option<&str>) -> Vec<String> {
    text.unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|value| !value.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Fails if the settings of a JobManager contradict each other, or name something that is missing.
pub(crate) fn check_config(config: &Config) -> Result<(), String> {
    let options = InstanceOptions {
        members: list(config.text("jobmanager.members")),
        // This is an option of the command line.
        shared_folder: config.text("taskmanager.orchestrator").map(|_| PathBuf::new()),
        ..InstanceOptions::default()
    };

    availability::settings(config, options.members.len())?;
    regions::settings(config, config.text("jobmanager.region").unwrap_or_default())?;
    autoscaler::settings(config)?;
    instances::settings(config, &options).map(drop)
}

/// Returns the IP address in a setting, or `None` if the setting isn't set.
fn address<T: FromStr>(config: &Config, name: &str) -> Result<Option<T>, String> {
    config
        .text(name)
        .map(|text| {
            text.parse().map_err(|_| format!("invalid {name} '{text}': expected an IP address"))
        })
        .transpose()
}

/// The options of `tidegate jobmanager`.
#[derive(Args)]
pub struct JobManagerArgs {
    /// Address and port to listen at
    #[arg(long, value_name = "ADDR",
        show_default(format_args!("the configuration, or 127.0.0.1:{JOB_MANAGER_HTTP_PORT}")))]
    listen: Option<SocketAddr>,
    /// URL at which other processes and users reach this JobManager
    #[arg(long, value_name = "URL", show_default("the address of --listen"))]
    url: Option<String>,
    /// Region of this JobManager
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// URLs, separated by commas: of all JobManagers that start a new cluster, or of any in an existing one
    #[arg(long, value_name = "URLS", value_delimiter = ',', show_default("only this one"))]
    members: Vec<String>,
    /// Folder for the cluster's record
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    directory: PathBuf,
    /// Folder for programs
    #[arg(long, value_name = "DIR", show_default("a subfolder of --directory"), value_parser = local_path())]
    programs: Option<PathBuf>,
    /// File with the cluster's token; created if it is missing
    #[arg(long, value_name = "FILE", value_parser = local_path())]
    token_file: Option<PathBuf>,
    /// Accept new programs although other machines can reach --listen
    #[arg(long)]
    accept_programs: bool,
    /// Start TaskManagers on this machine for `tidegate scale`, with their files in this folder. All JobManagers must
    /// run on this machine, with the same folder
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    instances: Option<PathBuf>,
    /// Slots of each TaskManager that `tidegate scale` starts
    #[arg(long, value_name = "N", requires = "instances", show_default("the machine's cores"))]
    instance_slots: Option<u32>,
    /// Milliseconds after which a TaskManager is considered lost if its heartbeats stop
    #[arg(long, value_name = "MS", show_default(DEFAULT_TASK_MANAGER_TIMEOUT.as_millis()))]
    taskmanager_timeout: Option<u64>,
    #[command(flatten)]
    config: ConfigArgs,
}

/// The options of `tidegate taskmanager`.
#[derive(Args)]
pub struct TaskManagerArgs {
    /// URLs of the JobManagers, separated by commas
    #[arg(long, value_name = "URLS", value_delimiter = ',', show_default(DEFAULT_URL))]
    jobmanager: Vec<String>,
    /// Maximum number of subtasks of each task that this TaskManager runs
    #[arg(long, value_name = "N", show_default("the machine's cores"))]
    slots: Option<u32>,
    /// Address at which other machines reach this one; `auto` is the one from which it reaches a JobManager
    #[arg(long, value_name = "IP", show_default(Ipv4Addr::LOCALHOST))]
    host: Option<Host>,
    /// Region of this TaskManager
    #[arg(long, value_name = "NAME", show_default("the primary region"))]
    region: Option<String>,
    /// Folder for logs and programs
    #[arg(long, value_name = "DIR", value_parser = local_path())]
    directory: PathBuf,
    /// Name of a TaskManager that the cluster has started
    #[arg(long, value_name = "NAME", hide = true, default_value = "")]
    instance: String,
    /// Fractions for state and network of a TaskManager that the cluster has started
    #[arg(long, value_name = "MANAGED,NETWORK", hide = true)]
    memory_fractions: Option<MemoryFractions>,
    /// Ports at which the processes of jobs listen
    #[arg(long, value_name = "FIRST-LAST", show_default("any free ones"))]
    ports: Option<PortRange>,
    /// Folder for programs
    #[arg(long, value_name = "DIR", show_default("a subfolder of --directory"), value_parser = local_path())]
    programs: Option<PathBuf>,
    /// File with the cluster's token
    #[arg(
        long,
        value_name = "FILE",
        show_default("TIDEGATE_TOKEN, or the token of a cluster on this machine")
    )]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    config: ConfigArgs,
}

/// The subcommands of `tidegate cluster`.
#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Create certificates, so that a cluster uses TLS and accepts only its own processes
    Init(InitArgs),
    /// Start a cluster on this machine
    Start(StartArgs),
    /// Stop the cluster and its jobs, which resume when the cluster starts again
    Stop(DirectoryArgs),
}

/// The options of `tidegate cluster stop`.
#[derive(Args)]
pub struct DirectoryArgs {
    /// Folder of the cluster
    #[arg(long, value_name = "DIR", show_default("~/.local/state/tidegate/cluster"))]
    directory: Option<PathBuf>,
}

/// The options of `tidegate cluster start`.
#[derive(Args)]
pub struct StartArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Number of JobManagers; three tolerate the loss of one
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    jobmanagers: u16,
    /// Number of TaskManagers, besides those that taskmanager.orchestrator starts
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(0..=100))]
    taskmanagers: u16,
    /// Slots of each TaskManager
    #[arg(long, value_name = "N", show_default("the machine's cores"))]
    slots: Option<u32>,
    /// Port of the first JobManager; the others use the ports after it
    #[arg(long, value_name = "PORT", show_default("rest.port"))]
    port: Option<u16>,
}

/// Returns the token in a file. If the file is missing, creates it with a new token.
pub(super) fn token_of(file: &Path) -> io::Result<String> {
    if !file.try_exists()? {
        match private_file::write_new(file, new_secret()?.as_bytes()) {
            // Another process has written a token at the same moment.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            written => written?,
        }
    }

    match fs::read_to_string(file)?.trim() {
        "" => Err(io::Error::other(format!(
            "the token file {} is empty; put the cluster's token there, or delete the file to get a new one",
            file.display()
        ))),
        token => Ok(token.to_owned()),
    }
}

/// Denies other users access to files that earlier versions created in a folder. The user's own files there stay as they
/// are.
fn restrict_created_files(directory: &Path) {
    CREATED_FILES.iter().for_each(|name| private_file::restrict_all(&directory.join(name)));
}

/// Fails if other machines can reach an address without TLS.
fn check_exposure(config: &Config, ip: IpAddr, is_encrypted: bool) -> Result<(), String> {
    if ip.is_loopback() || is_encrypted || config.flag("security.ssl.required") == Some(false) {
        return Ok(());
    }
    Err(format!(
        "could not use {ip} without TLS: other machines could read the token and all records; create certificates with \
         `tidegate cluster init`, or set security.ssl.required: false if a proxy or the network encrypts"
    ))
}

/// Returns the certificates of a process after a check, and starts a thread that logs when one must be renewed.
fn certificates(config: &Config) -> Result<Option<TlsSettings>, String> {
    let tls = config.tls().map_err(|error| error.to_string())?;
    tls.as_ref().map_or(Ok(()), TlsSettings::check).map_err(|error| error.to_string())?;

    if let Some(tls) = tls.clone() {
        // The files are read again for each connection and each check, so renewed ones are used without a restart.
        let watch = move || {
            loop {
                match tls.check_in(RENEWAL_NOTICE_TIME) {
                    Ok(()) => {}
                    Err(TlsError::Expired { path, at }) => tracing::warn!(
                        "the certificate in {path} is valid until {at}; `tidegate cluster init --renew` creates new ones"
                    ),
                    Err(error) => tracing::warn!("new connections may fail: {error}"),
                }
                pause(DAY);
            }
        };
        thread::Builder::new()
            .name("certificates".to_owned())
            .spawn(watch)
            .map_err(|error| format!("could not start a thread: {error}"))?;
    }

    Ok(tls)
}

fn unreadable(file: &Path, error: &io::Error) -> String {
    format!("could not read the token in {}: {error}", file.display())
}

/// Returns the ports of the processes of jobs.
fn ports(config: &Config) -> PortRange {
    config.text("taskmanager.data.bind-port").and_then(|text| text.parse().ok()).unwrap_or_default()
}

fn listen_address(config: &Config) -> Result<SocketAddr, String> {
    let ip = address(config, "rest.bind-address")?.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    Ok(SocketAddr::new(ip, rest_port(config)?))
}

fn rest_port(config: &Config) -> Result<u16, String> {
    config.number("rest.port").map_or(Ok(JOB_MANAGER_HTTP_PORT), |port| {
        u16::try_from(port)
            .map_err(|_| format!("invalid rest.port '{port}': expected at most 65535"))
    })
}

/// Returns the file of a JobManager's token, and the token in it. `chosen` is the file of the command line.
fn cluster_token(
    config: &Config,
    chosen: Option<PathBuf>,
    directory: &Path,
) -> Result<(PathBuf, String), String> {
    let configured = config.text("security.token-file").map(PathBuf::from);
    let file = chosen.or(configured).unwrap_or_else(|| directory.join("token"));
    let token = token_of(&file).map_err(|error| unreadable(&file, &error))?;
    Ok((file, token))
}

/// Runs a JobManager.
pub(crate) fn run_jobmanager(mut arguments: JobManagerArgs) -> Result<(), String> {
    // The cluster state contains the environment variables of jobs, and RocksDB would let other users read its files.
    private_file::restrict_new_files();
    let config = arguments.config.read()?;
    log::install(&config, &arguments.directory.join("jobmanager.log"))?;
    restrict_created_files(&arguments.directory);

    let listen = arguments.listen.unwrap_or(listen_address(&config)?);
    if arguments.members.is_empty() {
        arguments.members = list(config.text("jobmanager.members"));
    }
    let region = arguments
        .region
        .as_deref()
        .or(config.text("jobmanager.region"))
        .unwrap_or_default()
        .to_owned();
    let timeout = config.time("heartbeat.timeout").unwrap_or(DEFAULT_TASK_MANAGER_TIMEOUT);
    let chosen_url = config.text("rest.address").map(str::to_owned);
    let directory = arguments.directory;

    let tls = certificates(&config)?;
    check_exposure(&config, listen.ip(), tls.is_some())?;
    let (token_file, token) = cluster_token(&config, arguments.token_file, &directory)?;

    let trim_url = |url: &String| url.trim_end_matches('/').to_owned();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let default_url = || format!("{scheme}://{listen}");
    let artifacts = arguments.programs.unwrap_or_else(|| directory.join("programs"));
    let options = InstanceOptions {
        shared_folder: arguments.instances,
        directory: directory.clone(),
        slots: arguments.instance_slots,
        programs: artifacts.clone(),
        token_file,
        members: arguments.members.clone(),
    };

    let mut settings = JobManagerSettings {
        regions: None,
        region_endpoint: None,
        orchestrator: instances::settings(&config, &options)?,
        autoscaler: autoscaler::settings(&config)?,
        availability: availability::settings(&config, arguments.members.len())?,
        listen,
        url: arguments.url.or(chosen_url).as_ref().map_or_else(default_url, trim_url),
        region,
        members: arguments.members.iter().map(trim_url).collect(),
        artifacts,
        folder: directory,
        token,
        tls,
        must_authenticate: config.flag("security.ssl.rest.authentication-enabled") == Some(true),
        accept_programs: arguments.accept_programs
            || config.flag("web.submit.enable") == Some(true),
        submit_starts_sql: config.text("security.sql.role") == Some("submit"),
        allowed_origins: config.allowed_origins(),
        taskmanager_timeout: arguments.taskmanager_timeout.map_or(timeout, Duration::from_millis),
        job_retention: config.time("jobstore.expiration-time").unwrap_or(DEFAULT_JOB_RETENTION),
        log_retention: log::retention(&config),
        max_series_bytes: u64::from(
            config.number("series.max-megabytes").unwrap_or(DEFAULT_MAX_SERIES_MEGABYTES),
        ) << 20,
    };
    regions::configure(&config, &mut settings)?;

    jobmanager::serve(settings).map_err(|error| error.to_string())
}

/// Runs a TaskManager.
pub(crate) fn run_taskmanager(mut arguments: TaskManagerArgs) -> Result<(), String> {
    let config = arguments.config.read()?;
    let logs_output = log::install(&config, &arguments.directory.join("taskmanager.log"))?;
    restrict_created_files(&arguments.directory);

    if arguments.jobmanager.is_empty() {
        arguments.jobmanager = list(config.text("jobmanager.members"));
    }
    let tls = certificates(&config)?;
    if arguments.jobmanager.is_empty() {
        let url = match tls {
            Some(_) => DEFAULT_URL.replace("http://", "https://"),
            None => DEFAULT_URL.to_owned(),
        };
        arguments.jobmanager.push(url);
    }

    let host =
        address(&config, "taskmanager.host")?.unwrap_or(Host::Fixed(Ipv4Addr::LOCALHOST.into()));
    let host = arguments.host.unwrap_or(host).resolve(&arguments.jobmanager)?;
    let is_encrypted = tls.as_ref().is_some_and(|tls| tls.internal.is_some());
    check_exposure(&config, host, is_encrypted)?;

    let token_file = config.text("security.token-file").map(PathBuf::from);
    let token = match &arguments.token_file.or(token_file) {
        // Doesn't create a token, because no JobManager would know it.
        Some(file) => fs::read_to_string(file)
            .map(|token| token.trim().to_owned())
            .map_err(|error| unreadable(file, &error))?,
        None => {
            let known = || Some(KnownCluster::find(arguments.jobmanager.first()?)?.token);
            std::env::var(tidegate::actors::http::TOKEN_VARIABLE)
                .ok()
                .or_else(known)
                .ok_or("token of this cluster not found; give --token-file or set TIDEGATE_TOKEN")?
        }
    };

    let slots = arguments.slots.or(config.number("taskmanager.numberOfTaskSlots"));
    let cores = tidegate::actors::threads::available_cores() as u32;
    let directory = arguments.directory;
    let fractions = config.memory_fractions().map_err(|error| error.to_string())?;
    let settings = TaskManagerSettings {
        jobmanagers: arguments.jobmanager,
        token,
        tls,
        host,
        ports: arguments.ports.unwrap_or(ports(&config)),
        ready_file: directory.join("ready"),
        slots: slots.unwrap_or(cores),
        memory_fractions: arguments.memory_fractions.unwrap_or(fractions),
        folder: directory.join("logs"),
        instance: arguments.instance,
        region: regions::of_taskmanager(&config, arguments.region)?,
        artifacts: arguments.programs.unwrap_or_else(|| directory.join("programs")),
        log_retention: log::retention(&config),
        logs_output,
    };

    taskmanager::run(settings).map_err(|error| format!("could not run a TaskManager: {error}"))
}

impl DirectoryArgs {
    pub(super) fn path(&self) -> Result<PathBuf, String> {
        if let Some(directory) = &self.directory {
            return std::path::absolute(directory).map_err(|error| error.to_string());
        }

        let state = std::env::var_os("XDG_STATE_HOME")
            .map(PathBuf::from)
            .or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state")))
            .ok_or("HOME is not set; give --directory DIR")?;
        Ok(state.join("tidegate/cluster"))
    }
}

/// Starts or stops a cluster on this machine.
pub(crate) fn run_cluster(command: &ClusterCommand) -> Result<String, String> {
    match command {
        ClusterCommand::Init(arguments) => init::run(arguments),
        ClusterCommand::Start(arguments) => local::start(arguments),
        ClusterCommand::Stop(directory) => local::stop(&directory.path()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_created_once_and_an_empty_file_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("cluster/token");
        let token = token_of(&file).expect("it is created");
        assert_eq!(token_of(&file).expect("it is read"), token);

        fs::write(&file, "").expect("it is ours");
        let error = token_of(&file).expect_err("it is empty").to_string();
        assert!(error.contains("cluster/token is empty"), "{error}");
    }
}
