//! The `tidegate` command without a cluster.

mod checkpoint_command;
mod new_project;
