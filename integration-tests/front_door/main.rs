//! The `tidegate` command without a cluster.

mod checkpoint_command;
mod exact_floats;
mod new_project;
