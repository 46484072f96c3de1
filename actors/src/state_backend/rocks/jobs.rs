//! Runs the ingestions and exports of one state on separate threads, one after the other.

use super::error::failed;
use std::path::Path;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::thread::{self, JoinHandle};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::memory::trim_system_heap;

/// The background jobs of one state. After one has failed, all later ones fail with its error.
#[derive(Default)]
pub(super) struct Jobs {
    /// Receives the result of the newest job, unless that result is known.
    running: Option<Receiver<Result>>,
    failure: Option<Error>,
    threads: Vec<JoinHandle<()>>,
}

fn panicked() -> Error {
    Error::internal("a thread that writes state panicked")
}

impl Jobs {
    /// Starts `work` once all earlier jobs have succeeded. Its thread then runs `afterwards`, which delays no job.
    pub fn start(
        &mut self,
        folder: &Path,
        work: impl FnOnce() -> Result + Send + 'static,
        afterwards: impl FnOnce() + Send + 'static,
    ) -> Result {
        self.is_busy()?;
        self.threads.retain(|thread| !thread.is_finished());

        let (send, running) = sync_channel(1);
        let earlier = self.running.replace(running);
        let run = move || {
            let earlier = earlier
                .map_or(Ok(()), |earlier| earlier.recv().unwrap_or_else(|_| Err(panicked())));
            // Fails if the state was dropped meanwhile, which is fine.
            let _ = send.send(earlier.and_then(|()| work()));
            afterwards();
            trim_system_heap();
        };

        let thread = thread::Builder::new()
            .name("state-export".to_owned())
            .spawn(run)
            .map_err(|error| failed("start a thread", folder, error))?;
        self.threads.push(thread);
        Ok(())
    }

    /// Returns `true` while a job runs, or the error of one that has failed.
    pub fn is_busy(&mut self) -> Result<bool> {
        match self.running.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return Ok(true),
            Some(received) => self.finish(received.ok()),
            None => {}
        }
        self.failure.clone().map_or(Ok(false), Err)
    }

    /// Waits for all jobs.
    pub fn wait(&mut self) -> Result {
        if let Some(received) = self.running.as_ref().map(Receiver::recv) {
            self.finish(received.ok());
        }
        self.is_busy().map(drop)
    }

    fn finish(&mut self, result: Option<Result>) {
        self.running = None;
        self.failure = result.unwrap_or_else(|| Err(panicked())).err();
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        for thread in self.threads.drain(..) {
            drop(thread.join());
        }
    }
}
