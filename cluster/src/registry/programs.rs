//! Uploaded programs, and the commands that add and remove them.

use super::ClusterState;
use serde::{Deserialize, Serialize};

/// A program that a client has uploaded, to start jobs from it later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// The name of the uploaded file.
    pub name: String,
    /// SHA-256 of the file's content.
    pub artifact: String,
    /// Time of the upload, in milliseconds since 1970.
    pub uploaded: i64,
}

impl ClusterState {
    pub(super) fn add_program(&mut self, id: String, program: Program) {
        self.programs.insert(id, program);
    }

    pub(super) fn remove_program(&mut self, id: &str) {
        self.programs.remove(id);
    }
}
