//! A job goes through what people do to it. Each command takes effect exactly, or is refused and changes nothing.

mod input;
mod output;
mod scene;
mod steps;
mod time;

use integration_tests::dice::{Dice, number};
use scene::{Scene, Times};
use std::time::Instant;
use steps::Step::*;
use steps::{Life, Outcome, Phase, Step};

const ALL_STEPS: [Step; 22] = [
    Savepoint,
    SavepointToUnknownStore,
    Stop,
    Cancel,
    Drain,
    Rescale,
    RescaleInPlace,
    Upgrade,
    AddOrRemoveOperator,
    Rollback,
    OtherWindows,
    MorePartitions,
    KillWorker,
    KillMaster,
    KillTaskManager,
    KillLeader,
    SetClock,
    Resume,
    ResumeAncestor,
    SubmitByName,
    RestoreSavepoint,
    StartWithoutState,
];

/// Drains the job, whatever has happened to it, and checks its output.
fn finish(life: &mut Life) {
    life.times = Times::Once;
    if matches!(life.phase, Phase::Stopped | Phase::Cancelled) {
        life.take(Resume);
    }
    life.take(Drain);
    life.check_output();
}

/// `make chaos-life STEPS=n SEED=s`.
#[test]
fn random_steps_take_effect_exactly_or_are_refused() {
    let Some(scene) = Scene::start() else { return };
    let mut life = Life::begin(scene, Dice::new("chaos-life"));
    let steps = number("TIDEGATE_CHAOS_STEPS").unwrap_or(12) as usize;

    let mut outcomes = Vec::new();
    while outcomes.len() < steps {
        let step = ALL_STEPS[life.dice.below(ALL_STEPS.len() as u64) as usize];
        life.times = [Times::Once, Times::Once, Times::Twice, Times::TwiceAtOnce]
            [life.dice.below(4) as usize];

        let began = Instant::now();
        let Some(outcome) = life.take(step) else {
            continue;
        };
        outcomes.push(outcome);
        println!(
            "{}. {step:?} ({:?}): {outcome:?} after {:.1?}; {:?}",
            outcomes.len(),
            life.times,
            began.elapsed(),
            life.phase
        );

        // Otherwise the next step meets a job that has just started, or has not recovered yet.
        if life.phase == Phase::Running && life.dice.below(2) == 0 {
            life.catch_up();
        }
    }
    finish(&mut life);

    let refused = outcomes.iter().filter(|outcome| **outcome == Outcome::Refused).count();
    println!(
        "chaos-life: seed {}: {} steps took effect, {refused} were refused; the output of {} events is exact",
        life.dice.seed,
        steps - refused,
        life.checked_events
    );
}

#[test]
fn a_job_has_one_line_of_descent_when_each_command_comes_twice_at_once() {
    let Some(scene) = Scene::start() else { return };
    let mut life = Life::begin(scene, Dice::new("life"));

    for (step, expected) in [
        (OtherWindows, Outcome::Refused),
        (SavepointToUnknownStore, Outcome::Refused),
        (AddOrRemoveOperator, Outcome::Effect),
        (Rollback, Outcome::Effect),
        (Stop, Outcome::Effect),
        (OtherWindows, Outcome::Refused),
        (Resume, Outcome::Effect),
        // This job has no checkpoint of its own yet.
        (Cancel, Outcome::Effect),
        (SubmitByName, Outcome::Effect),
        (Drain, Outcome::Effect),
        (ResumeAncestor, Outcome::Refused),
        (Resume, Outcome::Refused),
        (RestoreSavepoint, Outcome::Refused),
        (SubmitByName, Outcome::Refused),
        (StartWithoutState, Outcome::Effect),
    ] {
        println!("{step:?}");
        life.times = Times::TwiceAtOnce;
        assert_eq!(life.take(step), Some(expected));
    }
    finish(&mut life);
}
