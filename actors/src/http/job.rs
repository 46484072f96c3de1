//! Checks that a request names the job of this server, and knows what it may see of it.

use crate::monitoring::telemetry::Telemetry;
use actix_web::error::{ErrorForbidden, ErrorNotFound};
use actix_web::{Error, HttpResponse, Result};

/// The name that requests may use instead of the job's id, as each process has only one job.
const CURRENT: &str = "current";

/// The rights of all readers of a job.
#[derive(Clone, Copy, Default)]
pub(super) struct Access {
    /// `true` if they may see records in flight, and state.
    pub show_records: bool,
    /// `true` if they may retry dead letters.
    pub retry: bool,
}

impl Access {
    /// Refuses a request for `data` of the job's users, unless it shows records.
    pub fn check_shows(&self, data: &str) -> Result<()> {
        if self.show_records {
            return Ok(());
        }
        Err(ErrorForbidden(format!(
            "{data} may contain confidential data; start the job with --show-records to show that to all readers of the \
             dashboard\n"
        )))
    }
}

/// Refuses a request for another job.
pub(super) fn check_job(id: &str, telemetry: &Telemetry) -> Result<()> {
    if id == CURRENT || id == telemetry.id {
        return Ok(());
    }
    Err(job_not_found(id))
}

/// Returns the error for an unknown job.
pub(super) fn job_not_found(id: &str) -> Error {
    ErrorNotFound(format!("job '{id}' not found; /tidegate/v1/jobs lists the job of this server\n"))
}

/// Returns the response of `answer` if `id` is that of the job.
pub(super) fn of_job(
    id: &str,
    telemetry: &Telemetry,
    answer: impl FnOnce(&Telemetry) -> HttpResponse,
) -> HttpResponse {
    check_job(id, telemetry).map_or_else(HttpResponse::from, |()| answer(telemetry))
}
