//! `tidegate sql`. SQL is a program of its own, so that nobody else compiles or carries it.

use clap::Args;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAM: &str = "tidegate-sql";

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct SqlArgs {
    /// A query or a file with statements, and options; `tidegate sql --help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process. Returns only with the reason why it could not.
pub(crate) fn run(arguments: &SqlArgs) -> String {
    start_error(&Command::new(program()).args(&arguments.arguments).exec())
}

/// Prefers the program beside this one, which has the same version.
fn program() -> PathBuf {
    let beside = std::env::current_exe().ok().map(|path| path.with_file_name(PROGRAM));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into())
}

pub(crate) fn is_script(job: &Path) -> bool {
    job.extension().is_some_and(|extension| extension == "sql")
}

/// Returns the command that starts a job, which is a program or a SQL script.
pub(crate) fn command_for(job: &Path) -> Command {
    if !is_script(job) {
        return Command::new(job);
    }

    let mut command = Command::new(program());
    command.arg(job);
    command
}

pub(crate) fn start_error(error: &io::Error) -> String {
    format!(
        "could not start {PROGRAM}: {error}; put it beside `tidegate`, or install it from a checkout with `make install-sql`"
    )
}
