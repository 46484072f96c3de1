//! A job that writes files and never ends. A file is hidden until it is finished, so the job must do that in time, and on Ctrl-C.

use super::Arguments;
use crate::plan::Plan;
use crate::tables::source::Stop;
use signal_hook::consts::{SIGINT, SIGPIPE};
use signal_hook::{flag, low_level};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tidegate::checkpoint::SavepointKind;
use tidegate::engine::constants::DEFAULT_CHECKPOINT_INTERVAL;
use tidegate::prelude::*;
use tidegate::{ErrorKind, eprintln};

/// The age at which a job of the shell finishes a file, unless its table has another.
const SHELL_ROLL_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two checks for a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The way in which a job gets its rows into visible files.
#[derive(Default)]
pub(super) struct Finishing {
    /// The age at which a file is finished, for tables that don't set one.
    pub roll_interval: Option<Duration>,
    /// `None` if Ctrl-C ends the process, or if `--savepoint-dir` handles it.
    on_interrupt: Option<Ending>,
    is_interrupted: Arc<AtomicBool>,
}

/// The means by which Ctrl-C ends a job.
enum Ending {
    /// The job can resume from that.
    Savepoint,
    /// Without checkpoints, only the end of the input finishes a file.
    Input(Stop),
}

impl Finishing {
    /// Chooses the way for a job that is about to run, and warns if its rows will appear late. `takes_savepoint` if a signal does so
    /// already.
    pub fn of(arguments: &Arguments, env: &StreamEnv, plan: &Plan, takes_savepoint: bool) -> Self {
        let endless = plan.inserts.iter().filter(|_| !plan.ends()).map(|(table, _)| table);
        let tables: Vec<_> = endless.filter(|table| table.has_files()).collect();
        let Some(first) = tables.first() else { return Finishing::default() };

        let checkpoints = env.settings().checkpoints.as_ref();
        let interval = checkpoints.and_then(|settings| settings.interval);
        let unrolled = tables.iter().find(|table| !table.rolls_files());
        match (interval, unrolled) {
            (Some(interval), _)
                if arguments.for_shell && interval > DEFAULT_CHECKPOINT_INTERVAL =>
            {
                eprintln!(
                    "warning: rows appear in '{}' only with a checkpoint, every {} s, and when the job stops; shorten that interval",
                    first.name,
                    interval.as_secs()
                )
            }
            (None, Some(table)) if !arguments.for_shell => eprintln!(
                "warning: rows may not appear in '{}' while the job runs; set its 'sink.rolling-policy.rollover-interval', or give \
                 --checkpoint-dir",
                table.name
            ),
            _ => {}
        }

        let on_interrupt = match checkpoints {
            _ if arguments.has_other_processes() => None,
            Some(_) => (!takes_savepoint).then_some(Ending::Savepoint),
            // Such a source would delete the rows that the end drops.
            None if plan.scans.iter().any(|scan| scan.table.abilities().consumes) => None,
            None => Some(Ending::Input(Stop::default())),
        };
        let roll_interval = interval.unwrap_or_default().max(SHELL_ROLL_INTERVAL);
        Finishing {
            roll_interval: arguments.for_shell.then_some(roll_interval),
            on_interrupt,
            ..Finishing::default()
        }
    }

    /// Returns the means by which Ctrl-C ends the input, if it does.
    pub fn stop(&self) -> Option<Stop> {
        match &self.on_interrupt {
            Some(Ending::Input(stop)) => Some(stop.clone()),
            _ => None,
        }
    }

    /// Runs the job. The first Ctrl-C finishes its files, and a second one ends the process.
    pub fn execute(&self, env: &StreamEnv, name: &str) -> Result<JobResult> {
        let Some(ending) = &self.on_interrupt else { return env.execute(name) };
        flag::register_conditional_default(SIGINT, self.is_interrupted.clone())?;
        flag::register(SIGINT, self.is_interrupted.clone())?;

        let job = env.start(name)?;
        while !job.ended() && (!self.is_interrupted.load(Relaxed) || job.attempt() == 0) {
            std::thread::park_timeout(POLL_INTERVAL);
        }

        match ending {
            _ if job.ended() => {}
            Ending::Input(stop) => stop.request(),
            Ending::Savepoint => {
                if let Err(error) = job.take_savepoint(SavepointKind::Stop, None) {
                    eprintln!(
                        "warning: the files lack the rows since the last checkpoint: {error}"
                    );
                    job.cancel();
                }
            }
        }

        let result = job.wait();
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unread) {
            low_level::emulate_default_handler(SIGPIPE)?;
        }
        result
    }

    /// Ends the process as Ctrl-C would have, so that its caller doesn't take the output for complete.
    pub fn pass_on_signal(&self) -> Result {
        if self.is_interrupted.load(Relaxed) {
            low_level::emulate_default_handler(SIGINT)?;
        }
        Ok(())
    }
}
