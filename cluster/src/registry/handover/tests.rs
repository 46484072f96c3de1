//! Handovers whose commands arrive late, twice, or in any order.

use super::*;
use crate::registry::Command;
use tidegate_actors::cluster_client::CheckpointEntry;

fn program(artifact: &str) -> JobSpec {
    let artifact = artifact.to_owned();
    JobSpec { artifact, ..JobSpec::default() }
}

fn begin(run: u64) -> Command {
    let (job, master) = ("a".to_owned(), "tm".to_owned());
    Command::Begin { job, run, master, workers: Vec::new(), loss: None, region: None, at: 2 }
}

fn complete(run: u64, id: u64) -> Command {
    let checkpoint = CheckpointEntry { run, id, location: String::new(), created: 0 };
    Command::Complete { job: "a".to_owned(), checkpoint }
}

fn change(change: HandoverChange) -> Command {
    Command::Handover { job: "a".to_owned(), change, at: 3, notices: String::new() }
}

fn prepare(id: &str, run: u64) -> Command {
    let (id, spec, options) = (id.to_owned(), Box::new(program("new")), HandoverOptions::default());
    change(HandoverChange::Prepare { id, run, spec, options })
}

fn switch(checkpoint: u64) -> Command {
    change(HandoverChange::Advance(2, HandoverStep::Pause, HandoverStep::Switched(checkpoint)))
}

fn abort() -> Command {
    change(HandoverChange::Abort(2, "it has crashed".to_owned()))
}

/// Returns a record whose run 1 has paused with checkpoint 5, for run 2.
fn paused() -> ClusterState {
    let next =
        NextRun { master: "other".to_owned(), workers: Vec::new(), call: None, address: None };
    let mut state = ClusterState::default();
    for command in [
        Command::Submit { job: "a".to_owned(), spec: program("old"), at: 1 },
        begin(1),
        prepare("first", 1),
        change(HandoverChange::Assign(2, next)),
        change(HandoverChange::Advance(2, HandoverStep::Start, HandoverStep::Pause)),
        complete(1, 5),
    ] {
        state.apply(command).expect("it is in order");
    }
    state
}

fn has_failed(state: &ClusterState) -> bool {
    matches!(state.jobs["a"].handovers.status("first"), Some(HandoverStatus::Failed(_)))
}

#[test]
fn the_first_checkpoint_of_the_new_run_finishes_the_handover() {
    let mut state = paused();
    assert_eq!(state.apply(prepare("first", 1)), Ok(()), "sent twice");
    assert_eq!(state.apply(prepare("second", 1)), Err(Refused::HandingOver));
    assert_eq!(state.apply(complete(2, 5)), Err(Refused::OtherRun(2)), "before the switch");
    state.apply(switch(5)).expect("it runs");
    assert_eq!(state.apply(complete(1, 6)), Err(Refused::OtherRun(1)));
    state.apply(complete(2, 5)).expect("it resumes from there");
    assert!(state.jobs["a"].handovers.can_go_back());
    state.apply(complete(2, 6)).expect("it is newer");
    state.apply(abort()).expect("it is too late, and has no effect");
    let job = &state.jobs["a"];
    assert!(matches!(job.handovers.status("first"), Some(HandoverStatus::Done(_))));
    assert_eq!(job.artifacts().collect::<Vec<_>>(), ["new", "old"]);
}

#[test]
fn a_run_that_has_resumed_is_not_switched() {
    let mut state = paused();
    state.apply(complete(1, 6)).expect("it is newer");
    state.apply(switch(5)).expect("it runs");
    assert!(has_failed(&state) && state.jobs["a"].run == 1);
    assert_eq!(state.jobs["a"].next_run(), 3, "the processes of run 2 may still be there");
}

#[test]
fn a_new_run_that_fails_is_fenced_and_the_job_goes_back() {
    let mut state = paused();
    state.apply(switch(5)).expect("it runs");
    let end = Box::new(JobEnd::without_result(JobStatus::Failed, None));
    state.apply(Command::End { job: "a".to_owned(), run: 2, end, at: 4 }).expect("it runs");
    assert_eq!(state.apply(complete(2, 6)), Err(Refused::OtherRun(2)));
    let job = &state.jobs["a"];
    assert!(has_failed(&state) && job.end.is_none() && job.is_replaced);
    assert_eq!((&job.spec, job.handovers.resume_at), (&program("old"), Some(5)));
    let run = job.next_run();
    state.apply(begin(run)).expect("it is the next");
    state.apply(complete(run, 7)).expect("it is newer");
    assert_eq!(state.jobs["a"].handovers.resume_at, None);
}

#[test]
fn only_one_program_continues_after_the_pause() {
    let commands =
        [switch(5), abort(), complete(1, 6), complete(2, 7), complete(2, 5), prepare("first", 1)];
    // The digits of a number choose five commands.
    for order in 0..6_usize.pow(5) {
        let (mut state, mut recorded) = (paused(), [false; 6]);
        for choice in (0..5).map(|digit| order / 6_usize.pow(digit) % 6) {
            recorded[choice] |= state.apply(commands[choice].clone()).is_ok();
        }
        let (old_has_committed, new_has_committed) = (recorded[2], recorded[3]);
        assert!(!(old_has_committed && new_has_committed), "{order}");
        let job = &state.jobs["a"];
        assert_eq!(
            job.spec.artifact == "new",
            new_has_committed || job.handovers.can_go_back(),
            "{order}"
        );
    }
}

#[test]
fn the_switch_to_another_program_is_recorded_for_copies_from_version_5_on() {
    for (version, expected) in [(4, 0), (5, 5)] {
        let mut state = ClusterState { version, ..paused() };
        state.apply(switch(5)).expect("it runs");
        assert_eq!(state.jobs["a"].placement.upgraded_after, expected);
    }
}
