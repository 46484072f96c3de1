//! The commands that manage a cluster: `tidegate list`, `cancel`, `savepoint` and others.

mod args;
mod handovers;
mod history;
#[cfg(feature = "cluster")]
mod init;
mod job_summary;
mod jobs;
mod members;
#[cfg(not(feature = "cluster"))]
pub mod missing;
#[cfg(feature = "cluster")]
pub mod processes;
mod program;
mod regions;
#[cfg(feature = "cluster")]
mod revival;
mod run;
mod scale;
mod scaling;
mod tokens;

pub(crate) use args::default_url;
pub use args::{
    ClusterArgs, InfoArgs, JobArgs, ListArgs, LogsArgs, MembersArgs, RegionCommand, RescaleArgs,
    RunArgs, SavepointArgs, ScaleArgs, ScalingArgs, StopArgs, TokenCommand, UpgradeArgs,
};
pub(crate) use handovers::{rescale, upgrade};
pub(crate) use history::{history, savepoints};
pub(crate) use jobs::{cancel, checkpoint, list, logs, resume, savepoint, stop};
pub(crate) use members::members;
pub(crate) use program::info;
pub(crate) use regions::region;
pub(crate) use run::run;
pub(crate) use scale::scale;
pub(crate) use scaling::scaling;
pub(crate) use tokens::token;

use std::time::Duration;
use tidegate::actors::cluster_client::CallError;

/// Interval between two requests for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The output of a command.
type Outcome = Result<String, CallError>;

/// Returns the error of a command that failed before or after its requests.
fn failed(reason: impl ToString) -> CallError {
    CallError::Refused { status: 0, text: reason.to_string() }
}
