//! The executables of jobs: uploads, copies between JobManagers, and deletion.

pub(crate) mod program_keeper;
pub(crate) mod routes;
pub(crate) mod sql_program;
