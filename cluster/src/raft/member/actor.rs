//! The actor of a member: it counts the ticks, and syncs the disk once for all inputs that have waited.

use super::Member;
use crate::actor::{Ended, Inbox, messages};
use crate::raft::config::TICK_INTERVAL;
use crate::raft::log::LogError;
use crate::raft::node::Input;
use actix::{Actor, ActorContext, ActorFutureExt, AsyncContext, Context, WrapFuture};
use std::{io, thread};
use tokio::time::{Instant, sleep_until};

/// The actor of a member. It ends when the last [`Replica`](crate::raft::Replica) is dropped.
pub(crate) struct RaftMember {
    member: Member,
    next_tick: Instant,
    /// The end of the latest sync.
    synced: Instant,
    /// `true` if a sync will follow the inputs that were handled so far.
    is_sync_planned: bool,
}

messages!(RaftMember {
    Input => take_input(context),
});

impl RaftMember {
    pub(in crate::raft) fn new(member: Member) -> Self {
        let now = Instant::now();
        RaftMember { member, next_tick: now + TICK_INTERVAL, synced: now, is_sync_planned: false }
    }

    /// Runs the actor on an arbiter of its own, because it waits for the disk.
    pub(in crate::raft) fn spawn(self, inbox: Inbox<Self>) -> io::Result<()> {
        let run = move || {
            if let panic @ Ended::Panicked(..) = actix_rt::System::new().block_on(inbox.run(self)) {
                end_process(format_args!(
                    "{panic}; restart it, and if it ends again, let it join the cluster again with an empty folder"
                ));
            }
        };
        thread::Builder::new().name("tidegate-raft".into()).spawn(run).map(drop)
    }

    fn take_input(&mut self, input: Input, context: &mut Context<Self>) {
        end_after_error(self.member.handle(input));

        // actix empties a mailbox before it looks at any timer, so a flood of inputs would starve the ticks. The time counts
        // from the end of a sync: after a slow one, a tick is due at once, and all that have waited must still share the next.
        if self.synced.elapsed() >= TICK_INTERVAL {
            return self.sync();
        }

        // This sync comes after all inputs that wait, because of that order in actix. Yielding gives the timers their turn.
        if !std::mem::replace(&mut self.is_sync_planned, true) {
            let turn = tokio::task::yield_now().into_actor(self);
            context.spawn(turn.map(|(), actor, _| {
                actor.is_sync_planned = false;
                actor.sync();
            }));
        }
    }

    fn wait_for_tick(&mut self, context: &mut Context<Self>) {
        let tick = sleep_until(self.next_tick).into_actor(self);
        context.spawn(tick.map(|(), actor, context| {
            if !context.connected() {
                return context.stop();
            }
            actor.sync();
            actor.wait_for_tick(context);
        }));
    }

    /// Counts a tick if one is due, and does what the algorithm has decided.
    fn sync(&mut self) {
        let now = Instant::now();
        if now >= self.next_tick {
            self.member.tick();
            // After a suspension of the machine, the time must not count as silence of the leader.
            self.next_tick = now + TICK_INTERVAL;
        }

        end_after_error(self.member.process_ready());
        self.member.update_leadership();
        self.synced = Instant::now();
    }
}

impl Actor for RaftMember {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.wait_for_tick(context);
    }
}

/// Ends the process after an error of the Raft log: a member must not vote, or confirm entries that it can't store.
fn end_after_error(result: Result<(), LogError>) {
    if let Err(error) = result {
        end_process(format_args!("{error}"));
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "without its member, a JobManager would seem alive and do nothing"
)]
fn end_process(reason: std::fmt::Arguments<'_>) -> ! {
    tracing::error!("could not keep this JobManager running: {reason}");
    std::process::exit(1)
}
