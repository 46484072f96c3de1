//! The cost of watermarks in a wide job with few records.

use integration_tests::growth::Usage;
use integration_tests::processes::{Running, children, example};
use integration_tests::until;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The part of a run that is measured, from its start.
const MEASURED: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(13)];

/// Returns the processor time and the written bytes of all processes of the example `trickle`.
fn costs(step: &str, options: &[&str]) -> (Duration, u64) {
    let mut job = Command::new(example("trickle"));
    job.args(["--parallelism", "32", "--step", step]).args(options).stderr(Stdio::null());
    let job = Running(job.spawn().expect("it starts"));
    let began = Instant::now();

    let [before, after] = MEASURED.map(|moment| {
        until("it is time to measure", || began.elapsed() >= moment);
        let processes = children(job.0.id()).into_iter().chain([job.0.id()]);
        processes.map(Usage::of).fold((Duration::ZERO, 0), |(cpu, bytes), usage| {
            (cpu + usage.cpu, bytes + usage.written_bytes)
        })
    });
    (after.0 - before.0, after.1 - before.1)
}

#[test]
#[ignore = "it measures times: make growth"]
fn measure_event_time_that_stands_and_advances() {
    let (stands, _) = costs("0", &[]);
    let (advances, _) = costs("1", &[]);
    println!("growth: event time, P = 32: CPU {advances:.2?} instead of {stands:.2?}");
    assert!(advances <= 2 * stands);

    let (_, stands) = costs("0", &["--workers", "2"]);
    let (_, advances) = costs("1", &["--workers", "2"]);
    println!("growth: event time, P = 32, W = 2: {advances} bytes instead of {stands}");
    assert!(0 < advances && advances <= 2 * stands);
}
