//! The `tidegate` command.

mod checkpoint;
mod cluster;
mod completions;
mod config;
mod dead_letters;
mod info;
mod local_path;
mod new;
mod rocksdb;
mod sql;
mod state;
mod table;
mod top;

use checkpoint::CheckpointCommand;
use clap::{Args, CommandFactory, Parser, Subcommand};
use std::process::ExitCode;
use tidegate::{eprintln, logging, stdout};

/// A stream-processing engine built from actors.
#[derive(Parser)]
#[command(name = "tidegate", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a crate with a first job, its data and its test
    New(new::NewArgs),
    /// Run SQL: print the answer of a query, or run a script as a job
    Sql(sql::SqlArgs),
    /// Show this build and machine, and the defaults of jobs; or the plan of a program, or a job on a cluster
    Info(cluster::InfoArgs),
    /// Take a checkpoint of a job on a cluster, or inspect stored checkpoints and savepoints
    #[command(args_conflicts_with_subcommands = true, arg_required_else_help = true)]
    Checkpoint(CheckpointArgs),
    /// Read the state of a savepoint or a running job, and write a savepoint with other state
    #[command(subcommand)]
    State(state::StateCommand),
    /// List, show and retry the records that a job could not process
    #[command(subcommand)]
    DeadLetters(dead_letters::DeadLettersCommand),
    /// Watch a running job: its load, and the operator that limits it
    Top(top::TopArgs),
    /// Submit a program as a job to a cluster
    Run(cluster::RunArgs),
    /// List the jobs of a cluster
    List(cluster::ListArgs),
    /// Cancel a job
    Cancel(cluster::JobArgs),
    /// Stop a job with a savepoint, from which it can resume later
    Stop(cluster::StopArgs),
    /// Submit a job that has ended again, from its newest checkpoint or savepoint
    Resume(cluster::JobArgs),
    /// Take a savepoint while the job keeps running
    Savepoint(cluster::SavepointArgs),
    /// List the savepoints of a job, with their times and sizes
    Savepoints(cluster::JobArgs),
    /// List the upgrades, rescales, savepoints and restarts of a job, with who has ordered them and their results
    History(cluster::JobArgs),
    /// Change the parallelism of a job while it keeps running
    Rescale(cluster::RescaleArgs),
    /// Replace the program of a job while it keeps running, and go back if the new one fails
    Upgrade(cluster::UpgradeArgs),
    /// Change the number of TaskManagers
    Scale(cluster::ScaleArgs),
    /// Show the load of jobs, and what the autoscaler has decided and why
    Scaling(cluster::ScalingArgs),
    /// Show the latest log lines of a job's processes, a JobManager or a TaskManager
    Logs(cluster::LogsArgs),
    /// List the JobManagers and TaskManagers of a cluster
    Members(cluster::MembersArgs),
    /// Show the regions of a cluster, and move jobs between them
    #[command(subcommand)]
    Region(cluster::RegionCommand),
    /// Create, list and remove the tokens of users and programs
    #[command(subcommand)]
    Token(cluster::TokenCommand),
    /// Show or check the configuration of jobs and clusters
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Provide RocksDB as a shared library for a crate, so that cargo doesn't compile it
    #[command(name = "rocksdb")]
    RocksDb(rocksdb::RocksDbArgs),
    /// Print completions for a shell; `source <(tidegate completions bash)` loads them
    Completions(completions::CompletionsArgs),
    /// Start or stop a cluster on this machine
    #[cfg(feature = "cluster")]
    #[command(subcommand)]
    Cluster(cluster::processes::ClusterCommand),
    /// Run a JobManager
    #[cfg(feature = "cluster")]
    #[command(name = "jobmanager")]
    JobManager(cluster::processes::JobManagerArgs),
    /// Run a TaskManager
    #[cfg(feature = "cluster")]
    #[command(name = "taskmanager")]
    TaskManager(cluster::processes::TaskManagerArgs),
    /// Explain how to get a command that runs clusters
    #[cfg(not(feature = "cluster"))]
    #[command(name = "cluster", aliases = ["jobmanager", "taskmanager"], hide = true, disable_help_flag = true)]
    WithoutCluster(cluster::missing::AnyArgs),
}

/// The options of `tidegate checkpoint`.
#[derive(Args)]
struct CheckpointArgs {
    #[command(subcommand)]
    stored: Option<CheckpointCommand>,
    /// Name of a job on a cluster, its id, or the first characters of that
    job: Option<String>,
    #[command(flatten)]
    cluster: cluster::ClusterArgs,
    /// Print the checkpoint's number as JSON
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;

    // JobManagers and TaskManagers have another log.
    #[cfg(feature = "cluster")]
    let is_service = matches!(command, Command::JobManager(_) | Command::TaskManager(_));
    #[cfg(not(feature = "cluster"))]
    let is_service = false;
    if !is_service {
        logging::install();
    }

    match command {
        Command::New(arguments) => end(new::run(&arguments)),
        Command::Sql(arguments) => end(Err(sql::run(&arguments))),
        Command::Info(arguments) => match cluster::info(&arguments) {
            Some(shown) => end(shown),
            None => end::<String>(Ok(info::text())),
        },
        Command::Checkpoint(arguments) => match (arguments.stored, arguments.job) {
            (Some(command), _) => checkpoint(&command),
            (None, Some(job)) => end(cluster::checkpoint(job, arguments.cluster, arguments.json)),
            (None, None) => {
                end::<String>(Err("no job given; `tidegate list` shows their ids".to_owned()))
            }
        },
        Command::State(command) => end(state::run(&command)),
        Command::DeadLetters(command) => end(dead_letters::run(&command)),
        Command::Top(arguments) => end(top::run(&arguments).map(|()| String::new())),
        Command::Run(arguments) => match cluster::run(&arguments) {
            Ok(code) => code,
            Err(error) => end(Err(error)),
        },
        Command::List(arguments) => end(cluster::list(&arguments)),
        Command::Cancel(arguments) => end(cluster::cancel(&arguments)),
        Command::Stop(arguments) => end(cluster::stop(&arguments)),
        Command::Resume(arguments) => end(cluster::resume(&arguments)),
        Command::Savepoint(arguments) => end(cluster::savepoint(&arguments)),
        Command::Savepoints(arguments) => end(cluster::savepoints(&arguments)),
        Command::History(arguments) => end(cluster::history(&arguments)),
        Command::Rescale(arguments) => end(cluster::rescale(&arguments)),
        Command::Upgrade(arguments) => end(cluster::upgrade(&arguments)),
        Command::Scale(arguments) => end(cluster::scale(&arguments)),
        Command::Scaling(arguments) => end(cluster::scaling(&arguments)),
        Command::Region(command) => end(cluster::region(&command)),
        Command::Token(command) => end(cluster::token(&command)),
        Command::Config(command) => end(config::run(&command)),
        Command::RocksDb(arguments) => end(rocksdb::run(&arguments)),
        Command::Completions(arguments) => {
            let script = completions::script(&arguments, Arguments::command());
            end::<String>(Ok(script))
        }
        Command::Logs(arguments) => end(cluster::logs(&arguments)),
        Command::Members(arguments) => end(cluster::members(&arguments)),
        #[cfg(feature = "cluster")]
        Command::Cluster(command) => end(cluster::processes::run_cluster(&command)),
        #[cfg(feature = "cluster")]
        Command::JobManager(arguments) => {
            end(cluster::processes::run_jobmanager(arguments).map(|()| String::new()))
        }
        #[cfg(feature = "cluster")]
        Command::TaskManager(arguments) => {
            end(cluster::processes::run_taskmanager(arguments).map(|()| String::new()))
        }
        #[cfg(not(feature = "cluster"))]
        Command::WithoutCluster(_) => end::<String>(Err(cluster::missing::ERROR.to_owned())),
    }
}

/// Prints the result or the error of a command.
fn end<E: std::fmt::Display>(outcome: Result<String, E>) -> ExitCode {
    match outcome {
        Ok(text) => match stdout::print(format_args!("{text}")) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: could not print: {error}");
                ExitCode::FAILURE
            }
        },
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn checkpoint(command: &CheckpointCommand) -> ExitCode {
    let report = match checkpoint::run(command) {
        Ok(report) => report,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::FAILURE;
        }
    };

    match stdout::print(format_args!("{}", report.text)) {
        Err(error) => {
            eprintln!("error: could not print: {error}");
            ExitCode::FAILURE
        }
        Ok(()) if report.good => ExitCode::SUCCESS,
        Ok(()) => ExitCode::FAILURE,
    }
}
