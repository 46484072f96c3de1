//! The permissions of callers, and the refusal of a request.

use crate::registry::Role;
use actix_web::HttpResponse;
use actix_web::http::{StatusCode, header};
use std::time::Duration;

/// The interval for which wrong tokens are counted, and the retry delay after too many.
pub(crate) const WRONG_TOKEN_INTERVAL: Duration = Duration::from_secs(10);

/// The name of callers without a valid token in the audit log.
pub(crate) const ANONYMOUS: &str = "nobody";

/// The permissions of callers. Each includes all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Permission {
    /// Use the health checks.
    Nothing,
    /// Read the state of the cluster and of its jobs.
    Read,
    /// Manage running jobs.
    Change,
    /// Start stored programs.
    Start,
    /// Store programs, and manage tokens and members.
    Manage,
    /// Report as a TaskManager or as the master of a job.
    Internal,
    /// Send requests as a JobManager.
    JobManager,
}

/// The authenticated sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub name: String,
    pub may: Permission,
}

impl From<Role> for Permission {
    fn from(role: Role) -> Self {
        match role {
            Role::Read => Permission::Read,
            Role::Submit => Permission::Start,
            Role::Admin => Permission::Manage,
        }
    }
}

impl Permission {
    /// Returns the lowest role that includes this permission, for messages.
    pub fn role(self) -> &'static str {
        match self {
            Permission::Nothing => "none",
            Permission::Read => "read",
            Permission::Change | Permission::Start => "submit",
            Permission::Manage => "admin",
            Permission::Internal | Permission::JobManager => "cluster",
        }
    }
}

/// The reason why a request was rejected, with its status.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub status: StatusCode,
    pub reason: String,
    /// The name of the caller, if its token is known.
    pub caller: Option<String>,
}

impl Refusal {
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Refusal { status, reason: reason.into(), caller: None }
    }
}

impl From<Refusal> for HttpResponse {
    fn from(refusal: Refusal) -> Self {
        let mut response = HttpResponse::build(refusal.status);
        match refusal.status {
            StatusCode::UNAUTHORIZED => {
                response.insert_header((header::WWW_AUTHENTICATE, "Bearer"));
            }
            StatusCode::TOO_MANY_REQUESTS => {
                response.insert_header((header::RETRY_AFTER, WRONG_TOKEN_INTERVAL.as_secs()));
            }
            _ => {}
        }
        response.body(format!("{}\n", refusal.reason))
    }
}
