//! The time of a subtask: turns, in which user code may run, and rests between them.

use super::SubtaskActor;
use actix::prelude::*;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::progress::Listener;
use tidegate_engine::graph::OperatorInfo;
use tidegate_engine::observe::{BlockedBy, Obstacle, SubtaskStats};
use tidegate_engine::time::Timestamp;

/// The longest rest before a timer. Processing time follows the wall clock, which may be set forward meanwhile.
const MAX_REST: Duration = Duration::from_secs(1);

/// Times are whole milliseconds, so steps that ask for the same one differ by less than this.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

impl SubtaskActor {
    /// Starts a turn. The supervisor fails the job if it takes too long.
    pub(super) fn begin_turn(&self, now: Instant) {
        mark_turn(&self.stats, now.duration_since(self.shared.began));
    }

    /// Returns a function that lets the time of the present turn count from now.
    pub(super) fn turn_extender(&self) -> Listener {
        let stats = self.stats.clone();
        let began = self.shared.began;
        Arc::new(move |_| mark_turn(&stats, began.elapsed()))
    }

    pub(super) fn end_turn(&self) {
        for stats in &self.stats {
            stats.turn_began.store(0, Relaxed);
        }
    }

    /// Rests until the next message, or until this time. `blocked` is `true` if the cause is back pressure.
    pub(super) fn rest(
        &mut self,
        until: Timestamp,
        now: Timestamp,
        blocked: bool,
        ctx: &mut Context<Self>,
    ) {
        self.begin_rest(blocked);
        if until != Timestamp::MAX {
            self.set_timer(until, now, ctx);
        }
    }

    fn set_timer(&mut self, until: Timestamp, now: Timestamp, ctx: &mut Context<Self>) {
        let pause = now.until(until).min(MAX_REST);
        let until = Instant::now() + pause;

        if let Some((at, handle)) = self.timer {
            // A step that comes too early does no harm: it sets the next timer.
            if at < until + TIMER_RESOLUTION {
                return;
            }
            ctx.cancel_future(handle);
        }

        let handle = ctx.run_later(pause, |actor, ctx| {
            actor.timer = None;
            actor.schedule(ctx);
        });
        self.timer = Some((until, handle));
    }

    /// Records the obstacle for which a subtask rests; `held` is `true` if it is a rate limit. Returns `true` if the subtask
    /// is under back pressure, which a limit set by the user is not.
    pub(super) fn find_obstacle(&self, blocked: bool, held: bool) -> bool {
        if !blocked {
            return false;
        }
        let Some(subtask) = &self.subtask else {
            return false;
        };

        let job = &self.shared.job;
        // Operators of other tasks may have the same name.
        let is_in_task =
            |o: &OperatorInfo| job.vertices[o.vertex.0 as usize].task.0 == self.exit.task;
        let obstacle = match subtask.obstacle() {
            Some(Obstacle::Operator(name)) => job
                .operators
                .iter()
                .position(|operator| *operator.name == *name && is_in_task(operator))
                .map(|operator| BlockedBy::Operator(operator as u32)),
            Some(Obstacle::Channel { edge, to }) => Some(BlockedBy::Channel { edge, to }),
            Some(Obstacle::Alignment) => Some(BlockedBy::Alignment),
            None if held && !self.throttled => Some(BlockedBy::RateLimit),
            None => None,
        };

        for stats in &self.stats {
            stats.obstacle.set(obstacle);
        }
        obstacle != Some(BlockedBy::RateLimit)
    }

    fn begin_rest(&mut self, blocked: bool) {
        let now = Instant::now();
        self.resting = Some((now, blocked));

        let at = now.duration_since(self.shared.began).as_nanos().max(1) as u64;
        for stats in &self.stats {
            stats.rest_blocked.store(blocked, Relaxed);
            stats.rest_began.store(at, Relaxed);
        }
    }

    pub(super) fn account_rest(&mut self, now: Instant) {
        let Some((since, blocked)) = self.resting.take() else {
            return;
        };

        let rest = now.duration_since(since).as_nanos() as u64;
        for stats in &self.stats {
            let counter = if blocked { &stats.backpressured_ns } else { &stats.idle_ns };
            // Cleared first, as readers add the rest in progress to the counter.
            stats.rest_began.store(0, Relaxed);
            counter.fetch_add(rest, Relaxed);
        }
    }
}

fn mark_turn(vertices: &[Arc<SubtaskStats>], since_start: Duration) {
    let at = since_start.as_nanos().max(1) as u64; // 0 means no turn.
    for stats in vertices {
        stats.turn_began.store(at, Relaxed);
    }
}
