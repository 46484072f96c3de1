//! Sends queries about state to the subtasks of the running attempt, in this process or in workers.

use crate::network::protocol::{ToWorker, encode_control};
use crate::subtask::addresses::{Mailbox, SubtaskAddresses};
use crate::subtask::queries::ReadState;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tidegate_engine::checkpoint::lookup::{StateAnswer, StateQuery};
use tidegate_engine::graph::TaskId;
use tidegate_engine::sync::Mutex;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before a subtask that was emitting is asked again.
const RETRY_DELAY: Duration = Duration::from_millis(2);

/// The way to the state of a job. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct StateQueries(Arc<Mutex<Shared>>);

#[derive(Default)]
struct Shared {
    subtasks: SubtaskAddresses,
    /// The queries that were sent to workers, by number.
    pending: HashMap<u64, oneshot::Sender<StateAnswer>>,
    sent: u64,
}

impl fmt::Debug for StateQueries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StateQueries").finish_non_exhaustive()
    }
}

impl StateQueries {
    /// Sets the subtasks that answer from now on.
    pub fn direct_to(&self, subtasks: SubtaskAddresses) {
        let mut shared = self.0.lock();
        shared.subtasks = subtasks;
        shared.pending.clear();
    }

    /// Passes on the answer from a worker; `None` if its subtask doesn't run.
    pub fn complete(&self, id: u64, answer: Option<StateAnswer>) {
        if let (Some(reply), Some(answer)) = (self.0.lock().pending.remove(&id), answer) {
            // An error means that the request timed out.
            let _ = reply.send(answer);
        }
    }

    /// Returns the answers of the first `count` subtasks of a task; `None` if one of them doesn't answer now.
    pub async fn ask(
        &self,
        task: TaskId,
        count: u32,
        query: StateQuery,
    ) -> Option<Vec<StateAnswer>> {
        let query = Arc::new(query);
        let requests: Vec<_> =
            (0..count).map(|subtask| self.send(task, subtask, &query)).collect::<Option<_>>()?;

        let collect = async {
            let mut answers = Vec::new();
            for (subtask, request) in (0..).zip(requests) {
                let mut answer = request.await.ok()?;
                while answer.is_busy {
                    sleep(RETRY_DELAY).await;
                    answer = self.send(task, subtask, &query)?.await.ok()?;
                }
                answers.push(answer);
            }
            Some(answers)
        };

        let answers = timeout(ANSWER_TIMEOUT, collect).await;
        if answers.is_err() {
            self.0.lock().pending.retain(|_, reply| !reply.is_closed());
        }
        answers.ok()?
    }

    fn send(
        &self,
        task: TaskId,
        subtask: u32,
        query: &Arc<StateQuery>,
    ) -> Option<oneshot::Receiver<StateAnswer>> {
        let (reply, answer) = oneshot::channel();
        let mut shared = self.0.lock();

        match shared.subtasks.now().get(task.0 as usize)?.get(subtask as usize)? {
            Mailbox::Here(actor) => actor.do_send(ReadState { query: query.clone(), reply }),
            Mailbox::There(remote) => {
                shared.sent += 1;
                let id = shared.sent;
                shared.pending.insert(id, reply);
                remote.link.send(
                    encode_control(&ToWorker::ReadState {
                        id,
                        task,
                        subtask,
                        query: query.clone(),
                    })
                    .ok()?,
                );
            }
        }
        Some(answer)
    }
}
