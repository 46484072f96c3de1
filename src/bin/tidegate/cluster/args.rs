//! The options of the commands that manage a cluster.

use clap::builder::{NonEmptyStringValueParser, TypedValueParser};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use tidegate::actors::cluster_client::{CallError, DEFAULT_URL, JobManagers, check_region_name};
use tidegate::config::{Config, RegionEndpoint};
use tidegate::show_default::ShowDefault;

/// Environment variable that contains the URL of the cluster.
const VARIABLE: &str = "TIDEGATE_JOBMANAGER";

/// The choice of the cluster.
#[derive(Args)]
pub struct ClusterArgs {
    /// URL of any JobManager
    #[arg(long, value_name = "URL", show_default(format_args!("{VARIABLE}, the configuration, or {DEFAULT_URL}")))]
    pub(super) jobmanager: Option<String>,
}

/// Returns the URL of the cluster for commands without `--jobmanager`.
pub(crate) fn default_url(config: &Config) -> String {
    if let Ok(url) = std::env::var(VARIABLE) {
        return url;
    }

    let members = config.text("jobmanager.members").unwrap_or_default();
    let first = members.split(',').next().filter(|url| !url.is_empty());
    if let Some(url) = first.or_else(|| config.text("rest.address")) {
        return url.trim().to_owned();
    }

    // Without a scheme, the client finds out whether this machine's cluster uses TLS.
    match config.number("rest.port") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => DEFAULT_URL.trim_start_matches("http://").to_owned(),
    }
}

impl ClusterArgs {
    pub(super) fn url(&self, config: &Config) -> String {
        self.jobmanager.clone().unwrap_or_else(|| default_url(config))
    }

    /// Returns a client for the cluster.
    pub(crate) fn managers(&self) -> Result<JobManagers, CallError> {
        let config = Config::load().map_err(super::failed)?;
        config.jobmanagers(&self.url(&config)).map(JobManagers::for_command).map_err(super::failed)
    }
}

/// The options of `tidegate list`.
#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Also list jobs that have ended
    #[arg(long, short)]
    pub(super) all: bool,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The options of `tidegate members`.
#[derive(Args)]
pub struct MembersArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
    /// Remove the JobManager with this number from the cluster; its process exits
    #[arg(long, value_name = "N", conflicts_with_all = ["lead", "json"])]
    pub(super) remove: Option<u64>,
    /// Transfer leadership to the JobManager with this number
    #[arg(long, value_name = "N", conflicts_with = "json")]
    pub(super) lead: Option<u64>,
    /// Create a new cluster from the record in this folder of a stopped JobManager, after most JobManagers were
    /// lost for good. Without --yes, only show that record
    #[cfg(feature = "cluster")]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["remove", "lead", "json"])]
    pub(super) revive: Option<PathBuf>,
    /// Create the new cluster
    #[cfg(feature = "cluster")]
    #[arg(long, requires = "revive")]
    pub(super) yes: bool,
}

/// The options of `tidegate scale`.
#[derive(Args)]
pub struct ScaleArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Number of TaskManagers
    pub(super) taskmanagers: u32,
}

/// The options of `tidegate scaling`.
#[derive(Args)]
pub struct ScalingArgs {
    /// Name of a job, its id, or the first characters of that; without it, all jobs and the TaskManagers
    #[arg(value_parser = job_parser())]
    pub(super) job: Option<String>,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The options of `tidegate rescale`.
#[derive(Args)]
pub struct RescaleArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// Subtasks of each operator that doesn't set its own parallelism
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) parallelism: u32,
    /// Restart the job in its own slots, instead of handing it over to a run beside it
    #[arg(long)]
    pub(super) in_place: bool,
}

/// The options of `tidegate upgrade`.
#[derive(Args)]
pub struct UpgradeArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// Only report the state that the new program would lose
    #[arg(long)]
    pub(super) check: bool,
    /// Go back to the program and arguments that the job had before its latest upgrade
    #[arg(long, conflicts_with = "program")]
    pub(super) rollback: bool,
    /// Drop the state of operators that the program doesn't have, such as those that a rollback removes
    #[arg(long)]
    pub(super) allow_non_restored_state: bool,
    /// Let the new program process the job's input first, without writing output
    #[arg(long, value_name = "WHEN", value_parser = ["always", "never"], show_default("always, unless the job makes asynchronous calls"))]
    pub(super) trial: Option<String>,
    /// Accept a program that is slower in its trial run than the present one
    #[arg(long)]
    pub(super) allow_slower: bool,
    /// Accept that sources which can't be replayed lose the records that arrive during the switch
    #[arg(long)]
    pub(super) not_replayable: bool,
    /// Abort another upgrade or rescale of the job that has not switched yet
    #[arg(long)]
    pub(super) replace: bool,
    /// New program, and all of its arguments
    #[arg(value_name = "PROGRAM", required_unless_present = "rollback", trailing_var_arg = true)]
    pub(super) program: Vec<String>,
}

/// The subcommands of `tidegate token`.
#[derive(Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it; it can't be shown again
    Create(CreateTokenArgs),
    /// List the tokens
    List(ShowArgs),
    /// Remove a token, so that it is no longer accepted
    Remove(RemoveTokenArgs),
}

/// The options of `tidegate token create`.
#[derive(Args)]
pub struct CreateTokenArgs {
    /// Name of the user or program that gets the token
    pub(super) name: String,
    /// Permissions: read; submit, which also manages jobs and starts stored programs; or admin for everything
    #[arg(long, value_parser = ["read", "submit", "admin"])]
    pub(super) role: String,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

/// The options of `tidegate token remove`.
#[derive(Args)]
pub struct RemoveTokenArgs {
    /// Name of the token
    pub(super) name: String,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

/// The subcommands of `tidegate region`.
#[derive(Subcommand)]
pub enum RegionCommand {
    /// Show the regions, and what each job would repeat after the loss of its region
    Status(ShowArgs),
    /// Set the URL at which clients reach a region, which the cluster then checks
    Register(RegisterArgs),
    /// Make a region the active one, and move the jobs there
    Failover(FailoverArgs),
    /// Move the jobs back to a region, once it has answered for cross-region.region-timeout
    FailBack(SwitchArgs),
}

fn region_name(name: &str) -> Result<String, String> {
    check_region_name(name).map(|()| name.to_owned())
}

/// The options of `tidegate region register`.
#[derive(Args)]
pub struct RegisterArgs {
    /// Name of the region; a new one becomes the last to take over
    #[arg(value_name = "NAME", value_parser = region_name)]
    pub(super) region: String,
    /// URL of its load balancer or JobManager, such as https://west.example.com:8081
    #[arg(value_name = "URL")]
    pub(super) endpoint: RegionEndpoint,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

/// The options of `tidegate region failover` and `fail-back`.
#[derive(Args)]
pub struct SwitchArgs {
    /// Name of the region to which the jobs move
    #[arg(value_name = "NAME", value_parser = region_name)]
    pub(super) region: String,
    /// Exit without waiting for the jobs
    #[arg(long, short)]
    pub(super) detach: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

/// The options of `tidegate region failover`.
#[derive(Args)]
pub struct FailoverArgs {
    /// Also move jobs that were unprotected when their region was lost; some output appears twice
    #[arg(long)]
    pub(super) allow_repeats: bool,
    #[command(flatten)]
    pub(super) switch: SwitchArgs,
}

/// The options of commands that list something.
#[derive(Args)]
pub struct ShowArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The options of commands for one job.
#[derive(Args)]
pub struct JobArgs {
    /// Name of the job, its id, or the first characters of that
    #[arg(value_parser = job_parser())]
    pub(super) job: String,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The options of `tidegate logs`.
#[derive(Args)]
pub struct LogsArgs {
    /// Name of a job; id of a job or TaskManager, or its first characters; or the number of a JobManager
    #[arg(value_name = "JOB", value_parser = job_parser())]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// The options of `tidegate savepoint`.
#[derive(Args)]
pub struct SavepointArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// Folder that gets a subfolder with the savepoint
    #[arg(value_name = "DIR", show_default("next to the job's checkpoints"))]
    pub(super) folder: Option<String>,
}

/// The options of `tidegate stop`.
#[derive(Args)]
pub struct StopArgs {
    #[command(flatten)]
    pub(super) job: JobArgs,
    /// Folder that gets a subfolder with the savepoint
    #[arg(long, short = 'p', value_name = "DIR", show_default("next to the job's checkpoints"))]
    pub(super) savepoint_path: Option<String>,
    /// Fire all windows first, as at the end of the input
    #[arg(long)]
    pub(super) drain: bool,
}

/// The options of `tidegate run`.
#[derive(Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print the job's id and exit without waiting for the job
    #[arg(long, short)]
    pub(super) detach: bool,
    /// Name of the job, instead of the one in the program
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Region in which the job runs
    #[arg(long, value_name = "NAME", value_parser = region_name, show_default("the active region"))]
    pub(super) region: Option<String>,
    /// Seconds in which the program must submit its job
    #[arg(long, value_name = "S", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) start_timeout: u64,
    /// Program that defines the job
    pub(super) program: PathBuf,
    /// Arguments of the program
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(super) arguments: Vec<String>,
}

/// The options of `tidegate info`.
#[derive(Args)]
pub struct InfoArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Print a job as JSON
    #[arg(long, requires = "program")]
    pub(super) json: bool,
    /// Program whose plan is shown, or the name of a job on a cluster, its id, or the first characters of that
    #[arg(value_name = "PROGRAM|JOB")]
    pub(super) program: Option<PathBuf>,
    /// Arguments of the program
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(super) arguments: Vec<String>,
}

fn job_parser() -> impl TypedValueParser<Value = String> {
    NonEmptyStringValueParser::new().map(|job| job_in_path(&job))
}

/// Returns the name of a job as one segment of a path.
pub(crate) fn job_in_path(job: &str) -> String {
    job.replace('%', "%25").replace('/', "%2F").replace('?', "%3F")
}
