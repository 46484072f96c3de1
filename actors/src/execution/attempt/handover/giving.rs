//! The present run's side of a handover: takes the checkpoints that the next run needs, and pauses for the switch.

use super::{records_read, sources};
use crate::checkpoints::checkpointing::Checkpointing;
use crate::checkpoints::coordinator::{
    BaseIsLoading, CheckpointCoordinator, Content, EndHandover, Pause, TakeBase,
};
use crate::checkpoints::handover::{HandoverOrder, HandoverStep};
use crate::execution::attempt::Attempts;
use crate::system::failpoints::failpoint;
use actix::Addr;
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tidegate_engine::checkpoint::storage::checkpoint_folder;
use tidegate_engine::checkpoint::{CheckpointId, Rehearsal};
use tokio::sync::oneshot;
use tokio::time::{sleep, sleep_until};

/// The longest time without progress in a pause, beside twice the time of the base: its barriers need as long again.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for the switch after the pause. Without a majority of JobManagers, the job must keep running.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two checks whether the pause has begun, or still advances.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest time over which the rate of the sources is measured.
const RATE_TIME: Duration = Duration::from_secs(1);

type Taken = Result<CheckpointId, String>;

/// The progress of one handover.
#[derive(Default)]
struct Progress {
    /// The longest time that a base has taken, including any wait for its copy in another region.
    base_time: Duration,
    /// `true` once the next run has received a base to load.
    is_loading: bool,
}

impl Attempts<'_> {
    /// Carries out the steps of all handovers in which this run is the present one.
    pub(in crate::execution::attempt) async fn give_way(
        &self,
        checkpointing: &Checkpointing,
    ) -> Infallible {
        let mut orders = checkpointing.handover.orders();
        // The next run of the handover for which the subtasks are prepared.
        let mut next_run = None;
        let mut progress = Progress::default();

        loop {
            let order = orders.borrow_and_update().clone();
            let order = order.filter(|order| order.run > self.settings.run);
            let run = order.as_ref().map(|order| order.run);
            if next_run.is_some() && next_run != run {
                // That handover has ended, or another one has replaced it.
                checkpointing.hold_for_handover(None);
                self.resume();
                progress = Progress::default();
            }
            next_run = run;

            let step = async {
                if let Some(order) = &order {
                    self.carry_out(order, checkpointing, &mut progress).await;
                }
                std::future::pending().await
            };
            // The board lives as long as `checkpointing`, so only another order ends the step.
            tokio::select! {
                _ = orders.changed() => {}
                () = step => {}
            }
        }
    }

    async fn carry_out(
        &self,
        order: &HandoverOrder,
        checkpointing: &Checkpointing,
        progress: &mut Progress,
    ) {
        let board = &checkpointing.handover;
        match order.step {
            HandoverStep::Copy(rehearsal) => {
                let began = Instant::now();
                let content = if progress.is_loading { Content::Changes } else { Content::Whole };
                let copied = self.take_base(rehearsal, content, checkpointing).await;

                progress.base_time = progress.base_time.max(began.elapsed());
                progress.is_loading = rehearsal == Rehearsal::Preload;
                board.set_result(order, copied);
            }
            HandoverStep::Pause => {
                let reason = match self.pause(PAUSE_TIMEOUT + 2 * progress.base_time).await {
                    Ok(checkpoint) => {
                        // A rollback needs it, although the next run may have stored a newer one when this one cleans up.
                        checkpointing.hold_for_handover(Some(checkpoint));
                        board.set_result(order, Ok(HandoverStep::Switched(checkpoint.0)));
                        sleep(SWITCH_TIMEOUT).await;
                        format!("no JobManager has switched the runs within {SWITCH_TIMEOUT:?}")
                    }
                    Err(reason) => format!("could not pause the job: {reason}"),
                };

                // Resuming is always safe: the cluster state switches only from its newest checkpoint, and then rejects
                // those of this run.
                self.resume();
                board.set_result(order, Err(reason));
            }
            _ => {}
        }
    }

    async fn take_base(
        &self,
        rehearsal: Rehearsal,
        content: Content,
        checkpointing: &Checkpointing,
    ) -> Result<HandoverStep, String> {
        let began = Instant::now();
        let before = records_read(&sources(self.telemetry));

        failpoint!("handover::before_base");
        let checkpoint = self
            .request(|coordinator, reply| coordinator.do_send(TakeBase(content, reply)))
            .await
            .map_err(|reason| format!("could not take a checkpoint: {reason}"))?;
        match content {
            Content::Whole => failpoint!("handover::after_base"),
            Content::Changes => failpoint!("handover::after_changes"),
        }

        if let Some(coordinator) = self.control.coordinator() {
            coordinator.do_send(BaseIsLoading);
        }

        if rehearsal == Rehearsal::Trial {
            sleep_until((began + RATE_TIME).into()).await;
        }
        let read = records_read(&sources(self.telemetry)).saturating_sub(before);
        let rate = (read as f64 / began.elapsed().as_secs_f64()) as u64;

        Ok(HandoverStep::Rehearse {
            rehearsal,
            checkpoint: checkpoint.0,
            location: checkpointing.storage.location(&checkpoint_folder(checkpoint)),
            // For a load, 0 would mean an older version, which can't be asked for further changes.
            rate: rate.max(u64::from(rehearsal == Rehearsal::Preload)),
        })
    }

    async fn pause(&self, longest: Duration) -> Taken {
        failpoint!("handover::before_pause");
        let triggered = || self.telemetry.checkpoints.latest().counts.total;
        let before = triggered();
        let paused = self.request(|coordinator, reply| coordinator.do_send(Pause(longest, reply)));

        // The coordinator's own timeout names the slow subtask, but doesn't cover the wait for the JobManagers.
        let is_late = async {
            // Records still flow while an earlier checkpoint is pending, however long its upload takes.
            while triggered() == before {
                sleep(POLL_INTERVAL).await;
            }

            let patience = longest + SWITCH_TIMEOUT;
            sleep(patience).await;
            while self.telemetry.checkpoints.has_advanced_within(patience) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let paused = tokio::select! {
            paused = paused => paused,
            () = is_late => Err("its checkpoint was not recorded in time".to_owned()),
        };
        failpoint!("handover::after_pause");
        paused
    }

    /// Requests a checkpoint from the coordinator of the running attempt, and waits for it.
    async fn request(
        &self,
        send: impl FnOnce(Addr<CheckpointCoordinator>, oneshot::Sender<Taken>),
    ) -> Taken {
        let restarts = || "the job is restarting".to_owned();
        let coordinator = self.control.coordinator().ok_or_else(restarts)?;
        let (reply, answer) = oneshot::channel();
        send(coordinator, reply);
        answer.await.unwrap_or_else(|_| Err(restarts()))
    }

    fn resume(&self) {
        if let Some(coordinator) = self.control.coordinator() {
            coordinator.do_send(EndHandover);
        }
    }
}
