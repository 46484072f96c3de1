//! The settings of a run.

use crate::checkpoint_storage::CheckpointLocation;
use crate::checkpoints::checkpointing::Checkpointing;
use crate::execution::supervisor::SupervisionTimeouts;
use crate::http::HttpSettings;
use crate::monitoring::progress::ProgressMode;
use crate::pressure::PressureSettings;
use crate::remote::WorkerSettings;
use crate::system::memory_use::MemoryUse;
use crate::system::threads::available_cores;
use tidegate_engine::clock::Clock;

/// The settings of a run. Unlike those of the job, they don't change its graph.
///
/// ```
/// use tidegate::job::{LocalRunner, RunSettings};
/// use tidegate::prelude::*;
///
/// let env = StreamEnv::with_parallelism(4);
/// env.source("numbers", Generator::new(100, |n| n)).sink("kept", Collect::new());
/// let settings = RunSettings { cores: 1, ..RunSettings::default() };
/// let result = LocalRunner::new(settings).run(env.graph("numbers")?)?;
/// assert_eq!(result.subtasks.len(), 4, "all on one thread");
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct RunSettings {
    /// The maximum of threads that run subtasks. Default: the number of cores.
    pub cores: usize,
    /// The clock for processing time.
    pub clock: Clock,
    /// Timeouts for user code that blocks and for subtasks that don't stop.
    pub patience: SupervisionTimeouts,
    /// The memory budgets and limits of the job.
    pub memory: MemoryUse,
    /// The settings of back pressure.
    pub pressure: PressureSettings,
    /// The address at which the dashboard and the metrics are served over HTTP. `None` serves none.
    pub http: Option<HttpSettings>,
    /// `true` if metrics are recorded each second, for the dashboard and the log. Benchmarks turn this off to measure its
    /// cost.
    pub figures: bool,
    /// The id of this run, or that of the job on a cluster. `None` creates a new one.
    pub id: Option<String>,
    /// The number of this run, for log messages. On a cluster, each start of the job's master is a run.
    pub run: u64,
    /// The jobs whose progress is shown on stderr.
    pub progress: ProgressMode,
    /// The maximum of records per second that each subtask of a source reads.
    pub source_rate: Option<f64>,
    /// The checkpoint storage and the restored state. Checkpoints also need
    /// [`JobSettings::checkpoints`](tidegate_engine::graph::JobSettings::checkpoints).
    pub checkpointing: Option<Checkpointing>,
    /// The location of the savepoint with which SIGINT and SIGTERM stop the job. A second signal ends the process.
    /// `None` leaves these signals alone.
    pub stop_on_signal: Option<CheckpointLocation>,
    /// `true` if a savepoint has stopped the job, and its process died before the end. The job then commits the output that
    /// the savepoint covers, reads nothing, and ends.
    pub has_stopped: bool,
    /// Crashes of the job's processes since its newest checkpoint, which an earlier process has seen. The default restart
    /// strategy counts them, too.
    pub crashes: u32,
    /// The worker processes that run the subtasks. `None` runs them in this process.
    pub workers: Option<WorkerSettings>,
}

impl Default for RunSettings {
    fn default() -> Self {
        RunSettings {
            cores: available_cores(),
            clock: Clock::System,
            patience: SupervisionTimeouts::default(),
            memory: MemoryUse::default(),
            pressure: PressureSettings::default(),
            http: None,
            figures: true,
            id: None,
            run: 1,
            progress: ProgressMode::default(),
            source_rate: None,
            checkpointing: None,
            stop_on_signal: None,
            has_stopped: false,
            crashes: 0,
            workers: None,
        }
    }
}
