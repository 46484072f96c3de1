//! A job whose wall clock or event time has jumped.

use super::output::{WINDOW_MILLIS, expected_sums};
use super::scene::{Program, Scene};
use integration_tests::processes::run_command;
use integration_tests::until;

const DAY_SECONDS: i64 = 86_400;

fn submit(scene: &mut Scene) -> String {
    let id = run_command(&mut scene.submission(Program::FIRST, &[])).well().trim().to_owned();
    scene.catch_up(&id);
    id
}

#[test]
fn output_flows_after_the_wall_clock_is_set_back() {
    let Some(mut scene) = Scene::start() else {
        return;
    };
    let id = submit(&mut scene);

    scene.clock.shift(-DAY_SECONDS);
    scene.catch_up(&id);
    scene.catch_up(&id);

    scene.cluster.run(["stop", &id]).well();
    scene.cluster.until(&id, "FINISHED");
    let job = scene.cluster.get(&format!("/jobs/{id}"));
    assert!(
        job["end-time"].as_i64() < job["start-time"].as_i64(),
        "the cluster reads the shifted clock: {job}"
    );
}

#[test]
fn a_job_reports_that_it_drops_its_input_until_event_time_is_set_back() {
    let Some(mut scene) = Scene::start() else {
        return;
    };
    let id = submit(&mut scene);

    // Each partition gets one event from the future.
    let mut log = scene.input.log();
    let present = log.time;
    log.time += DAY_SECONDS * 1000;
    log.append_round();
    log.time = present;
    drop(log);

    for command in [vec!["list"], vec!["logs", &id]] {
        until(&format!("{command:?} reports late records"), || {
            scene.cluster.run(&command).stdout.contains("of its records as late")
        });
    }

    let mut upgrade = scene.upgrade(&id, &[], Program::FIRST);
    upgrade.arg(format!("--job-rewind-event-time={}", scene.input.log().time));
    let upgraded = run_command(&mut upgrade);
    assert_eq!(upgraded.code, Some(0), "{upgraded:#?}");

    let start = (scene.input.log().time / WINDOW_MILLIS + 1) * WINDOW_MILLIS;
    let mut fired = None;
    until("a new window fires", || {
        fired = scene.output.sums().iter().find(|sum| sum.start == start).copied();
        fired.is_some()
    });

    let events: Vec<_> = scene.input.log().events.iter().map(|(_, event)| *event).collect();
    assert!(expected_sums(&events).contains(&fired.unwrap()), "{fired:?}");
    until("the job is well", || !scene.cluster.run(["list"]).stdout.contains("as late"));
}
