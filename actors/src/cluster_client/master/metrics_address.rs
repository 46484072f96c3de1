//! Serves the metrics of a job at the address that its user has chosen, beside the one for JobManagers.

use crate::checkpoints::handover::HandoverBoard;
use crate::http::{Dashboard, HttpSettings, HttpSocket};
use crate::monitoring::telemetry::Telemetry;
use crate::system::pause::pause;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};

/// The longest wait for the end of the previous master, after a handover.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Serves the metrics on a separate thread until the process ends. The job keeps running if that fails: another job may
/// use the port on this machine. With `handover`, it waits until the present run has released the port.
pub(super) fn serve(
    settings: HttpSettings,
    telemetry: Telemetry,
    handover: Option<Arc<HandoverBoard>>,
) {
    let address = settings.address.clone().unwrap_or_default();
    let warn = move |error: &Error| {
        tracing::warn!(
            "this machine does not serve the job's metrics at --metrics {address}: {error}; the JobManager that leads \
             has them at /metrics"
        );
    };

    let warn_in_thread = warn.clone();
    let spawned = thread::Builder::new().name("tidegate-metrics".into()).spawn(move || {
        if let Err(error) = run(&settings, telemetry, handover.as_deref()) {
            warn_in_thread(&error);
        }
    });
    if let Err(error) = spawned {
        warn(&Error::external(error));
    }
}

fn bind(settings: &HttpSettings, handover: Option<&HandoverBoard>) -> Result<HttpSocket> {
    while handover.is_some_and(HandoverBoard::is_next_run) {
        pause(RETRY_INTERVAL);
    }

    let switched = Instant::now();
    loop {
        match HttpSocket::bind(settings) {
            Err(_) if handover.is_some() && switched.elapsed() < RELEASE_TIMEOUT => {
                pause(RETRY_INTERVAL)
            }
            bound => return Ok(bound?),
        }
    }
}

fn run(settings: &HttpSettings, telemetry: Telemetry, handover: Option<&HandoverBoard>) -> Result {
    let socket = bind(settings, handover)?;
    tracing::info!("serving the job's metrics at {}", socket.address());

    // Changes go through the JobManagers, which know the roles of their callers.
    let dashboard = Dashboard::new(telemetry);
    let system = actix_rt::System::new();
    system.block_on(async { socket.serve_dashboard(dashboard)?.await }).map_err(Error::external)
}
