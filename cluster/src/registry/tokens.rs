//! Tokens for the REST API, and the commands that create and remove them.

use super::{ClusterState, Refused};
use serde::{Deserialize, Serialize};

/// The permissions of a token. Each role has those of the roles before it, too.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads everything.
    Read,
    /// Starts stored programs, and manages jobs.
    Submit,
    /// Stores programs, and manages tokens and members.
    Admin,
}

/// A token of a user or a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The permissions of requests with this token.
    pub role: Role,
    /// SHA-256 of the secret, in hexadecimal digits. The secret can't be recovered from it.
    pub hash: String,
    /// Time of its creation, in milliseconds since 1970.
    pub created: i64,
}

impl ClusterState {
    /// Adds a token. A different one with the same name is kept.
    pub(super) fn add_token(&mut self, name: String, token: Token) -> Result<(), Refused> {
        if self.tokens.get(&name).is_some_and(|known| *known != token) {
            return Err(Refused::UsedName(name));
        }
        self.tokens.insert(name, token);
        Ok(())
    }

    pub(super) fn remove_token(&mut self, name: &str) {
        self.tokens.remove(name);
    }
}
