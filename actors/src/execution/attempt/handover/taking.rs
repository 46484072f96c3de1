//! The next run's side of a handover. Until the switch it claims nothing, and no sink is opened or recovered.

use super::catch_up::CatchUp;
use super::check::check;
use super::trial::Trial;
use crate::checkpoints::checkpointing::{Checkpointing, Restored};
use crate::checkpoints::handover::{HandoverOptions, HandoverOrder, HandoverStep};
use crate::execution::attempt::Attempts;
use crate::execution::supervisor::{Outcome, Supervisor};
use crate::protocol::Cancel;
use crate::remote::{AttemptPlan, Receivers, Workers};
use crate::subtask::addresses::SubtaskAddresses;
use crate::system::blocking::blocking;
use crate::system::failpoints::failpoint;
use actix::Actor;
use std::time::Instant;
use tidegate_engine::build::Begun;
use tidegate_engine::checkpoint::{CheckpointId, Rehearsal};
use tidegate_engine::error::{Error, Result};
use tokio::sync::oneshot;

/// The kinds of operators that call other systems, which a trial run would do a second time.
const CALLING_KINDS: [&str; 2] = ["async_map", "async_egress"];

impl Attempts<'_> {
    /// Prepares this run, and returns when the job has been switched to it. An error aborts the handover.
    pub(in crate::execution) async fn take_over(
        &self,
        checkpointing: &Checkpointing,
        workers: &Workers,
    ) -> Result {
        let board = &checkpointing.handover;
        let mut orders = board.orders();
        let mut catch_up = CatchUp::start(Instant::now());

        // The board lives as long as `checkpointing`.
        while orders.changed().await.is_ok() {
            let Some(order) = orders.borrow_and_update().clone() else {
                continue;
            };
            if let HandoverStep::Switched(checkpoint) = order.step {
                failpoint!("handover::after_switch");
                board.set_start(false, Some(checkpoint));
                break;
            }

            let mut next = self.prepare_step(&order, checkpointing, workers, &mut catch_up).await;
            if next.as_ref().is_err_and(|error| self.must_hash_keys_again(error)) {
                next = self.prepare_step(&order, checkpointing, workers, &mut catch_up).await;
            }

            if let Some(next) = next? {
                // The first round counts from the request for its checkpoint, without the steps before it.
                if catch_up.rounds == 0 {
                    catch_up = CatchUp::start(Instant::now());
                }
                board.set_result(&order, Ok(next));
            }
        }
        Ok(())
    }

    /// Carries out a step, and returns the one that follows; `None` if it is the other run's turn.
    async fn prepare_step(
        &self,
        order: &HandoverOrder,
        checkpointing: &Checkpointing,
        workers: &Workers,
        catch_up: &mut CatchUp,
    ) -> Result<Option<HandoverStep>> {
        let HandoverStep::Rehearse { rehearsal, checkpoint, location, rate } = order.step.clone()
        else {
            if order.step != HandoverStep::Start {
                return Ok(None);
            }

            failpoint!("handover::before_start");
            let rehearsal = self.first_rehearsal(order.options);
            if rehearsal != Rehearsal::Check {
                workers.ready().await?;
            }
            return Ok(Some(HandoverStep::Copy(rehearsal)));
        };

        let job = self.telemetry.job.clone();
        let settings = checkpointing.clone();
        // User code runs here, which may block or panic.
        let (restored, begun) = blocking(move || {
            let restored = check(&job, &settings, CheckpointId(checkpoint), &location)?;
            let begun = (rehearsal == Rehearsal::Trial).then(|| job.begin_sources());
            Ok((restored, begun.transpose()?.unwrap_or_default()))
        })
        .await?;

        Ok(Some(match rehearsal {
            Rehearsal::Check => {
                let notices = self.telemetry.job.find_notices(&restored.job);
                checkpointing.handover.set_notices(notices);
                HandoverStep::Checked
            }
            Rehearsal::Trial => {
                let trial = Trial { rate, allows_slower: order.options.allow_slower };
                let verdict = trial.watch(self.telemetry);
                self.rehearse(workers, rehearsal, restored, begun, verdict)
                    .await
                    .map_err(|error| error.within("the trial run failed: ", ""))?;
                HandoverStep::Copy(Rehearsal::Preload)
            }
            Rehearsal::Preload => {
                catch_up.start_load(Instant::now());
                self.preload(workers, catch_up.rounds, restored).await?;

                let now = Instant::now();
                checkpointing.handover.set_interval_start(catch_up.interval_start(now));
                // A rate of 0 comes from an older version, which can't be asked for further changes.
                if rate > 0 && catch_up.repeat(now) {
                    HandoverStep::Copy(Rehearsal::Preload)
                } else {
                    HandoverStep::Pause
                }
            }
        }))
    }

    /// Loads a checkpoint into the tables that the subtasks of the previous round have left.
    async fn preload(&self, workers: &Workers, round: u32, restored: Restored) -> Result {
        match round {
            0 => failpoint!("handover::before_load"),
            _ => failpoint!("handover::before_changes"),
        }

        let no_verdict = std::future::pending();
        self.rehearse(workers, Rehearsal::Preload, restored, Begun::default(), no_verdict)
            .await
            .map_err(|error| error.within("could not load the state: ", ""))?;
        failpoint!("handover::after_load");
        Ok(())
    }

    fn first_rehearsal(&self, options: HandoverOptions) -> Rehearsal {
        let job = &self.telemetry.job;
        let calls = job.operators.iter().any(|o| CALLING_KINDS.contains(&o.kind.as_str()));

        if options.check {
            Rehearsal::Check
        } else if job.allows_trial() && options.trial.unwrap_or(!calls) {
            Rehearsal::Trial
        } else {
            Rehearsal::Preload
        }
    }

    /// Runs the subtasks of a rehearsal until they finish, or until `verdict` is ready.
    async fn rehearse(
        &self,
        workers: &Workers,
        rehearsal: Rehearsal,
        restored: Restored,
        begun: Begun,
        verdict: impl Future<Output = Result>,
    ) -> Result {
        workers.ready().await?;

        let telemetry = self.telemetry;
        telemetry.stats.reset();
        let directory = SubtaskAddresses::default();
        let (sender, mut outcome) = oneshot::channel();
        let supervisor = Supervisor::new(
            telemetry.job.clone(),
            telemetry.stats.clone(),
            directory.clone(),
            self.settings.patience,
            telemetry.began,
            move |outcome| drop(sender.send(outcome)),
        )
        .start();

        let number = workers.number_rehearsal();
        let plan =
            AttemptPlan { number, restored: Some(restored), begun, rehearsal: Some(rehearsal) };
        let receivers = Receivers::new(number, supervisor.clone(), None, telemetry.clone());
        directory.set(workers.begin(plan, receivers));

        let (verdict, outcome) = tokio::select! {
            outcome = &mut outcome => (Ok(()), outcome),
            verdict = verdict => {
                supervisor.do_send(Cancel);
                (verdict, outcome.await)
            }
        };

        match outcome.map_err(Error::internal)? {
            Outcome::Failed { fault, .. } => Err(fault),
            Outcome::Cancelled { stuck } if !stuck.is_empty() => {
                Err(Error::user(format_args!("the code of {} did not return", stuck.join(", "))))
            }
            _ => verdict,
        }
    }
}
