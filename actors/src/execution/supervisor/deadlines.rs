//! The deadlines of an attempt: for the turns of its subtasks, and for their end after a failure.

use super::Supervisor;
use crate::subtask::dead_letter_limit;
use actix::prelude::*;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tidegate_engine::error::Error;
use tidegate_engine::graph::TaskId;

/// Time without a tick of the supervisor's timer after which this process must have been stopped. The timer ticks at least four
/// times a second.
const STOPPED_AFTER: Duration = Duration::from_secs(1);

impl Supervisor {
    /// Extends all deadlines if this process was stopped, as by Ctrl-Z or in a frozen machine: no subtask could meet them.
    fn forgive_stop(&mut self) {
        let silence = std::mem::replace(&mut self.watched, Instant::now()).elapsed();
        if silence < STOPPED_AFTER {
            return;
        }

        self.resumed = Some(self.watched);
        let region_deadline =
            self.failed_region.as_mut().and_then(|region| region.give_up_at.as_mut());
        for deadline in self.give_up_at.iter_mut().chain(region_deadline) {
            *deadline += silence;
        }
    }

    /// Gives subtasks more time to stop while they load, save or free their state.
    fn wait_for_progress(&mut self) {
        // Nobody needs the state of a job that is cancelled while it loads.
        if self.cancelled && self.unopened > 0 {
            return;
        }

        let later = Some(Instant::now() + self.patience.stop);
        if self.give_up_at.is_some() && self.is_any_working(|_| true) {
            self.give_up_at = later;
        }

        let region = self.failed_region.as_ref().filter(|region| region.give_up_at.is_some());
        if region.is_some_and(|region| self.is_any_working(|task| region.tasks.contains(&task)))
            && let Some(region) = &mut self.failed_region
        {
            region.give_up_at = later;
        }
    }

    /// Returns `true` if a subtask of these tasks is in a turn that has begun or advanced since the order to stop, and that is
    /// not overdue. One that was stuck before doesn't count.
    fn is_any_working(&self, is_stopped: impl Fn(TaskId) -> bool) -> bool {
        let mut is_working = false;
        self.stats.each(|vertex, subtask, stats| {
            let task = self.job.vertices[vertex].task;
            let advanced = self.began + Duration::from_nanos(stats.turn_began.load(Relaxed));
            is_working |= is_stopped(task)
                && self.alive[task.0 as usize].get(subtask) == Some(&true)
                && advanced > self.stop_ordered
                && advanced.elapsed() < self.patience.turn;
        });
        is_working
    }

    /// Fails the job if a turn takes too long or it has too many dead letters, and gives up on subtasks that don't stop.
    pub(super) fn watch(&mut self, ctx: &mut Context<Self>) {
        self.forgive_stop();
        self.wait_for_progress();

        let is_over = |at: Option<Instant>| at.is_some_and(|at| at <= Instant::now());
        if is_over(self.give_up_at) && !self.awaits_answer() {
            let stuck = self.running_subtasks();
            return self.finish(stuck, ctx);
        }
        if let Some(region) = &self.failed_region
            && is_over(region.give_up_at)
        {
            self.fail_attempt(region.cause.clone());
        }

        if let Err(excess) = dead_letter_limit::check(&self.job, &self.stats) {
            self.fail_attempt((excess, String::new()));
        }

        // After a failure, `give_up_at` limits the subtasks instead.
        if !self.is_stopping()
            && let Some((task, subtask, since)) = self.overdue_turn()
        {
            let error = Error::user(format_args!(
                "user code has not returned for {:.1} s; look for an endless loop or a \
                 blocking call",
                since.as_secs_f64()
            ))
            .at(&self.job.task_name(task));
            self.cause = Some((error, self.name(task.0 as usize, subtask as usize)));
            self.report_failure(task.0, subtask);
            self.stop_all();
        }
    }

    /// Returns the task, subtask and duration of a turn that takes too long.
    fn overdue_turn(&self) -> Option<(TaskId, u32, Duration)> {
        let now = self.began.elapsed().as_nanos() as u64;
        let limit = self.patience.turn.as_nanos() as u64;
        let resumed = self.resumed.map_or(u64::MAX, |at| at.elapsed().as_nanos() as u64);

        let mut found = None;
        self.stats.each(|vertex, subtask, stats| {
            // A subtask between two turns has 0 here.
            let at = stats.turn_began.load(Relaxed);
            let age = now.saturating_sub(at).min(resumed);
            if at != 0 && age > limit && found.is_none() {
                // Only the task is known: tracking the current operator would cost a store for each record.
                let task = self.job.vertices[vertex].task;
                found = Some((task, subtask as u32, Duration::from_nanos(age)));
            }
        });
        found
    }
}
