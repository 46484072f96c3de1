//! Answers queries about the state of a subtask, between two of its turns.

use super::SubtaskActor;
use actix::prelude::*;
use std::sync::Arc;
use std::time::Instant;
use tidegate_engine::checkpoint::lookup::{StateAnswer, StateQuery};
use tidegate_engine::error::catch;
use tokio::sync::oneshot;

/// Asks a subtask about its state. One that doesn't run drops `reply`.
#[derive(Message)]
#[rtype(result = "()")]
#[repr(align(64))]
pub(crate) struct ReadState {
    pub query: Arc<StateQuery>,
    pub reply: oneshot::Sender<StateAnswer>,
}

impl Handler<ReadState> for SubtaskActor {
    type Result = ();

    fn handle(&mut self, ReadState { query, reply }: ReadState, _: &mut Self::Context) {
        if !self.started || self.shared.rehearsal.is_some() || reply.is_closed() {
            return;
        }

        // The serde code of users runs here, so the supervisor must notice if it hangs.
        self.begin_turn(Instant::now());
        let answer = self.subtask.as_mut().map(|subtask| catch(|| subtask.read_state(&query)));
        self.end_turn();

        if let Some(answer) = answer {
            // A made-up key may panic in such code, which must not fail the job.
            let answer = answer.unwrap_or_else(|error| StateAnswer {
                problem: Some(error.to_string()),
                ..StateAnswer::default()
            });
            let _ = reply.send(answer);
        }
    }
}
