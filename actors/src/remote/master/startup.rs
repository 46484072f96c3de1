//! Starts the processes of missing workers, and checks that they have built the same job.

use super::{PROCESS_POLL_INTERVAL, Workers};
use crate::network::protocol::{Hello, VERSION, encode_control};
use crate::remote::connection::{Acceptor, ConnectionSettings};
use crate::remote::process::WorkerProcess;
use crate::system::exit::is_crash;
use crate::system::exit::was_killed;
use crate::system::{ports, program};
use crate::tls::TlsSettings;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tidegate_engine::error::{Error, Result};
use tidegate_engine::graph::JobGraph;
use tokio::time::timeout;

/// A process that has not connected yet.
struct StartingWorker {
    process: WorkerProcess,
    /// The time at which it has started, or another one has connected.
    since: Instant,
    /// The time after which it is considered hung.
    timeout: Duration,
}

impl Workers {
    /// Starts missing workers, replaces lost ones, and waits until all have built the job.
    pub async fn ready(&self) -> Result {
        let missing = self.remove_lost();
        if missing.is_empty() {
            return Ok(());
        }

        // The port is open only while workers are expected.
        let failed = |error: io::Error| {
            Error::external(format_args!("could not listen for workers: {error}"))
        };
        let listener = ports::listen_async(self.settings.host).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let settings = ConnectionSettings {
            token: self.token.clone(),
            tls: TlsSettings::of_process()?.and_then(|tls| tls.internal),
            timeout: self.settings.timeout,
        };
        let mut acceptor: Acceptor<Hello> = Acceptor::new(listener, settings);

        let mut starting = HashMap::new();
        for number in missing {
            let worker = self.start(number, address, self.start_timeout)?;
            starting.insert(number, worker);
        }

        while !starting.is_empty() {
            // The wait is short, so that a process that has ended is noticed soon.
            let wait = 10 * PROCESS_POLL_INTERVAL;
            if let Ok(Some(incoming)) = timeout(wait, acceptor.next()).await
                && let Some(worker) = starting.remove(&incoming.greeting.worker)
            {
                let hello = incoming.greeting;
                self.check_job(&hello, &worker.process)?;
                if hello.earlier_graph.is_some() {
                    incoming.link.send(encode_control(&self.job.is_earlier_plan())?);
                }
                self.add(&hello, worker.process, incoming.link, incoming.frames);

                // Many processes on one machine hold each other up.
                starting.values_mut().for_each(|worker| worker.since = Instant::now());
            }

            for (number, worker) in &mut starting {
                self.check_start(*number, worker, address)?;
            }
        }
        Ok(())
    }

    /// Removes the workers that were lost. Returns the numbers of all workers that have no process.
    fn remove_lost(&self) -> Vec<u32> {
        let mut missing = Vec::new();
        for (number, worker) in self.connected.borrow_mut().iter_mut().enumerate() {
            let number = number as u32;
            if let Some(reason) = worker.as_ref().and_then(|worker| worker.lost.get()) {
                let job = &self.job.name;
                tracing::debug!(job, worker = number, %reason, "replacing a lost worker");
                *worker = None;
            }
            if worker.is_none() {
                missing.push(number);
            }
        }
        missing
    }

    fn start(&self, number: u32, master: SocketAddr, timeout: Duration) -> Result<StartingWorker> {
        let process =
            WorkerProcess::start(number, &self.settings, &self.ranges, master, &self.token)?;
        Ok(StartingWorker { process, since: Instant::now(), timeout })
    }

    /// Fails if a worker has ended or needs too long to build the job. On a cluster, a slow worker is started again.
    fn check_start(&self, number: u32, worker: &mut StartingWorker, master: SocketAddr) -> Result {
        if let Some(status) = worker.process.exit_status() {
            return Err(startup_error(&mut worker.process, &status));
        }
        if worker.since.elapsed() < worker.timeout {
            return Ok(());
        }

        let name = worker.process.name();
        let timeout = worker.timeout;
        let late = format!("{name} has not built the job within {timeout:?}");
        if !worker.process.is_in_cluster() {
            return Err(Error::external(late));
        }

        // The worker may wait for slots or still load the program, so the next process gets more time. It may also hang.
        tracing::warn!("{late}; starting it again");
        *worker = self.start(number, master, 2 * timeout)?;
        Ok(())
    }

    /// Fails if a worker runs another program than the master, or has built another job.
    fn check_job(&self, hello: &Hello, process: &WorkerProcess) -> Result {
        let name = process.name();
        let differs = |difference: String| {
            Err(Error::user(format_args!(
                "{name} runs another program than this process: {difference}"
            )))
        };

        if hello.version != VERSION {
            return differs(format!("version {} and not {VERSION}", hello.version));
        }
        if hello.program.as_deref() != program::identifier() {
            return differs("its executable was built from other sources".to_owned());
        }

        let earlier = hello.earlier_graph.as_ref().filter(|_| self.job.is_earlier_plan());
        match difference(self.job.graph(), earlier.unwrap_or(&hello.graph)) {
            None => Ok(()),
            Some(difference) => Err(Error::user(format_args!(
                "{name} has built another job than this process: {difference}; a job must not depend on the time, on \
                 random numbers, or on anything else that differs between processes"
            ))),
        }
    }
}

/// Returns the error for a worker that ended before it had built the job.
fn startup_error(process: &mut WorkerProcess, status: &str) -> Error {
    let name = process.name();
    let output = process.last_words();
    let text = format!("{name} could not start the job and ended with {status}: {output}");

    if is_crash(status) {
        Error::crashed(text)
    } else if was_killed(status) {
        Error::killed(text)
    } else {
        // Its machine could not start the program.
        Error::external(text)
    }
}

/// Returns the first difference between the master's graph and that of a worker, in words.
fn difference(expected: &JobGraph, found: &JobGraph) -> Option<String> {
    if expected == found {
        return None;
    }
    if expected.name != found.name {
        return Some(format!("its name is '{}'", found.name));
    }

    for (expected, found) in expected.operators.iter().zip(&found.operators) {
        if expected != found {
            return Some(format!(
                "it has the {} '{}' instead of '{}'",
                found.kind, found.name, expected.name
            ));
        }
    }
    let (count, other) = (expected.operators.len(), found.operators.len());
    if count != other {
        return Some(format!("it has {other} operators instead of {count}"));
    }

    let settings = |graph: &JobGraph| serde_json::to_value(&graph.settings).unwrap_or_default();
    let (expected, found) = (settings(expected), settings(found));
    let differs = expected
        .as_object()
        .into_iter()
        .flatten()
        .find(|(name, value)| found.get(name) != Some(value));
    Some(match differs {
        Some((name, value)) => {
            let found = found.get(name).cloned().unwrap_or_default();
            format!("its setting '{name}' is {found} instead of {value}")
        }
        None => "its operators are connected in another way".to_owned(),
    })
}
