//! The answer of a `tidegate` that was built without JobManagers and TaskManagers.

use clap::Args;
use std::ffi::OsString;

/// Any arguments.
#[derive(Args)]
pub struct AnyArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    _all: Vec<OsString>,
}

/// The error of the commands that start JobManagers and TaskManagers.
pub const ERROR: &str = "could not start a cluster: this `tidegate` was built without the feature `cluster`; \
    use the one of a release archive, or run `cargo install --path . --features cluster` in Tidegate's sources";
