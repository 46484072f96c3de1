//! Stops a job with a savepoint when the process receives SIGINT or SIGTERM.
//!
//! Jobs opt in with [`RunSettings::stop_on_signal`](super::run_settings::RunSettings); otherwise these signals end the
//! process as usual. The first signal takes the savepoint, and a second one ends the process immediately. If the savepoint
//! fails, the job keeps running and the next signal retries.

use crate::checkpoint_storage::CheckpointLocation;
use crate::execution::attempt::JobControl;
use crate::system::stderr;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidegate_engine::checkpoint::SavepointKind;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Time between two checks whether a job that is starting can take a savepoint.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Stops a job with a savepoint when a signal comes.
pub(crate) struct StopOnSignal {
    control: Arc<JobControl>,
    target: CheckpointLocation,
    taken: Arc<OnceLock<String>>,
    interrupt: Signal,
    terminate: Signal,
}

impl StopOnSignal {
    /// Catches SIGINT and SIGTERM from now on. The location of the savepoint is stored in `taken`.
    pub fn new(
        control: Arc<JobControl>,
        target: CheckpointLocation,
        taken: Arc<OnceLock<String>>,
    ) -> io::Result<Self> {
        Ok(StopOnSignal {
            control,
            target,
            taken,
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Handles signals until the job ends.
    #[allow(
        clippy::disallowed_methods,
        reason = "a second signal must end the process immediately, as if it weren't caught"
    )]
    pub async fn run(mut self) {
        loop {
            self.next().await;
            stderr::print_line(format_args!(
                "stopping with a savepoint in {}; a second signal ends the process immediately",
                self.target.location()
            ));

            let taking =
                stop_with_savepoint(self.control.clone(), self.target.clone(), self.taken.clone());
            tokio::pin!(taking);
            let result = tokio::select! {
                result = &mut taking => result,
                code = self.next() => {
                    stderr::print_line(format_args!("ended by a second signal, without a savepoint"));
                    std::process::exit(code);
                }
            };

            match result {
                Ok(_) => {
                    // The savepoint is complete and only commits are missing, so another signal may end the process.
                    let code = self.next().await;
                    std::process::exit(code);
                }
                Err(reason) => {
                    stderr::print_line(format_args!(
                        "could not take a savepoint, so the job keeps running: {reason}"
                    ));
                }
            }
        }
    }

    /// Waits for a signal; returns the exit code of a process that it ends.
    async fn next(&mut self) -> i32 {
        tokio::select! {
            _ = self.interrupt.recv() => 128 + SignalKind::interrupt().as_raw_value(),
            _ = self.terminate.recv() => 128 + SignalKind::terminate().as_raw_value(),
        }
    }
}

async fn stop_with_savepoint(
    control: Arc<JobControl>,
    target: CheckpointLocation,
    location: Arc<OnceLock<String>>,
) -> Result<String, String> {
    // The job may just be starting, or between two attempts.
    while !control.takes_savepoints() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }

    tokio::task::spawn_blocking(move || {
        control.request_savepoint(SavepointKind::Stop, Some(target), location)
    })
    .await
    .unwrap_or_else(|error| Err(error.to_string()))
}
