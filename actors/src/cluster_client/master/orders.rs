//! Carries out the orders of users to a running job: savepoints, checkpoints, stops and cancellations.

use super::MasterRole;
use crate::checkpoint_storage::{CheckpointLocation, Location, open_below};
use crate::cluster_client::{JobOrder, OrderAction, OrderAnswer};
use crate::execution::attempt::JobControl;
use crate::monitoring::journal::JobStatus;
use crate::monitoring::telemetry::Telemetry;
use crate::system::pause::pause;
use std::collections::HashSet;
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tidegate_engine::checkpoint::SavepointKind;
use tidegate_engine::checkpoint::history::CheckpointStatus;
use tidegate_engine::sync::{Mutex, MutexGuard};

/// The time between two checks of a checkpoint in progress.
const CHECKPOINT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The orders of one run, and their results.
pub(super) struct Orders {
    job: String,
    run: u64,
    telemetry: Telemetry,
    control: Arc<JobControl>,
    /// The ids of all orders that were started.
    started: HashSet<String>,
    /// The results that no JobManager has received yet.
    results: Results,
}

#[derive(Clone, Default)]
struct Results(Arc<Mutex<Vec<OrderAnswer>>>);

impl Results {
    fn lock(&self) -> MutexGuard<'_, Vec<OrderAnswer>> {
        self.0.lock()
    }

    fn add(&self, id: String, result: Result<String, String>) {
        self.lock().push(OrderAnswer { id, result, bytes: None });
    }
}

impl Orders {
    pub fn new(role: &MasterRole, telemetry: Telemetry, control: Arc<JobControl>) -> Self {
        Orders {
            job: role.job.clone(),
            run: role.run,
            telemetry,
            control,
            started: HashSet::new(),
            results: Results::default(),
        }
    }

    /// Returns the results that no JobManager has received yet.
    pub fn results(&self) -> Vec<OrderAnswer> {
        self.results.lock().clone()
    }

    /// Removes results that a JobManager has received. Results that were added meanwhile stay.
    pub fn forget(&self, received: &[OrderAnswer]) {
        self.results.lock().retain(|result| !received.contains(result));
    }

    /// Starts the orders that are new.
    pub fn carry_out(&mut self, orders: Vec<JobOrder>) {
        for order in orders {
            // JobManagers repeat an order until they have recorded its result.
            if !self.is_too_early(&order.action) && self.started.insert(order.id.clone()) {
                let Orders { job, run, .. } = &*self;
                let (_, attempt, _) = self.telemetry.journal.status();
                tracing::debug!(job, run, attempt, order = order.id, action = ?order.action, "received an order");
                self.start(order);
            }
        }
    }

    /// Returns `true` if a starting job can't carry out an order yet, such as one that the previous master did not
    /// finish.
    fn is_too_early(&self, action: &OrderAction) -> bool {
        let is_starting = self.telemetry.journal.status().0 == JobStatus::Initializing;
        let takes_checkpoints = self.telemetry.job.settings.checkpoints.is_some();
        let needs_subtasks = *action != OrderAction::Cancel && takes_checkpoints;
        needs_subtasks && is_starting && !self.control.takes_savepoints()
    }

    /// Starts an order. A savepoint takes time, so a separate thread waits for it.
    fn start(&self, JobOrder { id, action }: JobOrder) {
        if action != OrderAction::Cancel && self.telemetry.job.settings.checkpoints.is_none() {
            let reason = "the job takes no checkpoints; start it with --checkpoint-dir";
            return self.results.add(id, Err(reason.to_owned()));
        }

        let (kind, folder) = match action {
            OrderAction::Cancel => {
                self.control.cancel();
                return self.results.add(id, Ok(String::new()));
            }
            OrderAction::Checkpoint => return self.take_checkpoint(id),
            OrderAction::Savepoint { folder } => (SavepointKind::Savepoint, folder),
            OrderAction::Stop { folder, drain: false } => (SavepointKind::Stop, folder),
            OrderAction::Stop { folder, .. } => (SavepointKind::Drain, folder),
        };

        let location = folder.map(|folder| {
            open_below(folder.as_ref(), "")
                .map(|storage| CheckpointLocation { storage, folder: String::new() })
        });
        let location = match location.transpose() {
            Ok(location) => location,
            Err(error) => return self.results.add(id, Err(error.to_string())),
        };

        let control = self.control.clone();
        let board = self.telemetry.checkpoints.clone();
        self.run_in_thread(id, move || {
            let location = control.savepoint(kind, location)?;
            let mut history = board.latest().history.into_iter();
            let taken = history.find(|taken| taken.external_path.as_ref() == Some(&location));

            // Users and JobManagers have other working directories than the job.
            let absolute = Location::parse(location.as_ref()).map(Location::into_absolute);
            Ok((absolute.unwrap_or(location), taken.map(|taken| taken.state_size)))
        });
    }

    /// Runs `work` on a separate thread, and adds its result, which may have the size of a savepoint.
    fn run_in_thread(
        &self,
        id: String,
        work: impl FnOnce() -> Result<(String, Option<u64>), String> + Send + 'static,
    ) {
        let results = self.results.clone();
        let order = id.clone();
        let thread = thread::Builder::new().name("tidegate-order".into());
        let spawned = thread.spawn(move || {
            let result = work();
            let bytes = result.as_ref().ok().and_then(|(_, bytes)| *bytes);
            results.lock().push(OrderAnswer {
                id: order,
                result: result.map(|(text, _)| text),
                bytes,
            });
        });
        if let Err(error) = spawned {
            let reason = format!("could not start a thread: {error}");
            self.results.add(id, Err(reason));
        }
    }

    /// Takes a checkpoint. The result is its number.
    fn take_checkpoint(&self, id: String) {
        let history = self.telemetry.checkpoints.latest().history;
        // The number of the requested checkpoint is not known, so the first newer one counts.
        let newest = history.front().map(|checkpoint| checkpoint.id);
        if !self.control.request_checkpoint() {
            let reason = "the job is not running now; try again when it does";
            return self.results.add(id, Err(reason.to_owned()));
        }

        let telemetry = self.telemetry.clone();
        self.run_in_thread(id, move || {
            loop {
                let history = telemetry.checkpoints.latest().history;
                let newer = history.iter().rev().filter(|c| Some(c.id) > newest);
                for checkpoint in newer {
                    match (checkpoint.status, &checkpoint.failure_message) {
                        (CheckpointStatus::Completed, _) => {
                            return Ok((checkpoint.id.0.to_string(), None));
                        }
                        (CheckpointStatus::Failed, Some(reason)) => return Err(reason.clone()),
                        _ => {}
                    }
                }

                if telemetry.journal.status().0.has_ended() {
                    return Err("the job ended before the checkpoint was complete".to_owned());
                }
                pause(CHECKPOINT_POLL_INTERVAL);
            }
        });
    }
}
