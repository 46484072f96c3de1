//! Requests for workers that a cluster starts. The master lists the workers that it needs, and receives their exit
//! status.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use tidegate_engine::sync::Mutex;

/// The workers that a master needs, and the address at which they reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerCall {
    /// The address at which the master expects them.
    pub master: SocketAddr,
    /// The secret of the run.
    pub token: String,
    /// The number of each worker's latest process, from 1, by worker. A higher number requests a new process.
    pub lives: BTreeMap<u32, u32>,
    /// The workers that are connected to the master. The cluster must not move them.
    pub connected: BTreeSet<u32>,
}

/// The end of a worker's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerEnd {
    /// The worker's number.
    pub worker: u32,
    /// The number of the worker's process, from 1.
    pub life: u32,
    /// The process's exit status, in words.
    pub status: String,
    /// The last line that it printed.
    pub last_words: String,
}

/// The requests of a master for workers. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct WorkerCalls(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    call: Option<WorkerCall>,
    ends: HashMap<(u32, u32), WorkerEnd>,
    unreachable: Vec<u32>,
}

impl PartialEq for WorkerCalls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for WorkerCalls {}

impl WorkerCalls {
    /// Returns the workers that the master needs; `None` before it has requested any.
    pub fn wanted(&self) -> Option<WorkerCall> {
        self.0.lock().call.clone()
    }

    /// Adds processes that have ended.
    pub fn report(&self, ends: Vec<WorkerEnd>) {
        let mut state = self.0.lock();
        for end in ends {
            state.ends.insert((end.worker, end.life), end);
        }
    }

    /// Sets the workers whose TaskManager is lost.
    pub(crate) fn set_unreachable(&self, workers: Vec<u32>) {
        self.0.lock().unreachable = workers;
    }

    /// Returns `true` if the TaskManager of a worker is lost.
    pub(super) fn is_unreachable(&self, worker: u32) -> bool {
        self.0.lock().unreachable.contains(&worker)
    }

    /// Requests a new process for a worker, which connects to `master`. Returns the number of the process.
    pub(super) fn call(&self, worker: u32, master: SocketAddr, token: &str) -> u32 {
        let mut state = self.0.lock();
        let call = state.call.get_or_insert_with(|| WorkerCall {
            master,
            token: token.to_owned(),
            lives: BTreeMap::new(),
            connected: BTreeSet::new(),
        });
        // The master listens at a new port each time it starts workers.
        call.master = master;

        let life = call.lives.entry(worker).or_default();
        *life += 1;
        *life
    }

    /// Adds a worker to the connected ones, or removes it.
    pub(super) fn set_connected(&self, worker: u32, connected: bool) {
        if let Some(call) = &mut self.0.lock().call {
            if connected {
                call.connected.insert(worker);
            } else {
                call.connected.remove(&worker);
            }
        }
    }

    /// Returns the end of a worker's process; `None` while it runs.
    pub(super) fn end(&self, worker: u32, life: u32) -> Option<WorkerEnd> {
        self.0.lock().ends.get(&(worker, life)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_call_requests_a_new_process() {
        let calls = WorkerCalls::default();
        assert_eq!(calls.wanted(), None);
        let master = SocketAddr::from(([127, 0, 0, 1], 7000));
        assert_eq!((calls.call(0, master, "t"), calls.call(0, master, "t")), (1, 2));
        let end = WorkerEnd {
            worker: 0,
            life: 1,
            status: "signal 9".to_owned(),
            last_words: String::new(),
        };
        calls.report(vec![end.clone()]);
        assert_eq!((calls.end(0, 1), calls.end(0, 2)), (Some(end), None));
        assert_eq!(calls.wanted().map(|call| call.lives), Some([(0, 2)].into()));
    }
}
