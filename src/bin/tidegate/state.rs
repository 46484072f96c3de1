//! The command `tidegate state`: reads the state of savepoints and running jobs, and writes savepoints with other state.

mod columns;
mod export;
mod import;
mod running;
mod saved;

use crate::cluster::ClusterArgs;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use tidegate::{Error, Result};

/// The subcommands of `tidegate state`.
#[derive(Subcommand)]
pub enum StateCommand {
    /// List all states with their types
    List {
        #[command(flatten)]
        source: SourceArgs,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Print the entries of a key as JSON, one line for each window
    Get {
        #[command(flatten)]
        source: SourceArgs,
        /// The state, as `list` names it
        #[arg(value_name = "OPERATOR/STATE")]
        state: String,
        /// The key as JSON; text needs no quotes
        #[arg(allow_negative_numbers = true)]
        key: String,
    },
    /// Write all entries of a state as JSON lines or CSV
    Export(export::ExportArgs),
    /// Write a new savepoint in which a state has the entries of a file
    Import(import::ImportArgs),
}

/// Stored state, or a running job.
#[derive(Args)]
pub struct SourceArgs {
    /// Folder of a savepoint, a checkpoint or a job; or the id of a running job
    #[arg(value_name = "DIR|JOB")]
    source: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl SourceArgs {
    fn job(&self) -> Option<&str> {
        let is_id = |text: &&str| *text == "current" || text.chars().all(|c| c.is_ascii_hexdigit());
        if self.source.exists() { None } else { self.source.to_str().filter(is_id) }
    }
}

/// Runs a command, and returns its output.
pub(crate) fn run(command: &StateCommand) -> Result<String> {
    match command {
        StateCommand::List { source, json } => match source.job() {
            Some(job) => running::list(&source.cluster, job, *json),
            None => saved::list(&source.source, *json),
        },
        StateCommand::Get { source, state, key } => {
            let lines = match source.job() {
                Some(job) => running::get(&source.cluster, job, state, key)?,
                None => saved::get(&source.source, state, key)?,
            };
            if lines.is_empty() {
                return Err(Error::user(format_args!("key {key} not found in '{state}'")));
            }
            Ok(lines)
        }
        StateCommand::Export(args) => export::run(args),
        StateCommand::Import(args) => import::run(args),
    }
}
