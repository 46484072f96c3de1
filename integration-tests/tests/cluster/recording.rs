//! Attempts restore and commit only recorded checkpoints.

use super::{Flights, pids, wait};
use integration_tests::cluster::{Cluster, signal};
use integration_tests::until;
use rustix::process::Signal;
use std::time::Duration;

/// All JobManagers hang when a checkpoint is stored and not yet recorded, or when only its answer is missing. A worker
/// dies meanwhile, so the next attempt needs that checkpoint.
#[test]
fn an_attempt_begins_with_a_checkpoint_that_was_recorded_late() {
    let cluster = Cluster::start([""; 0]);
    for point in ["before_enter", "after_enter"] {
        let hangs = format!("FAILPOINTS=checkpointing::{point}=5*off->1*sleep(2000)->off");
        let job = Flights::submit_to(&cluster, point, &["--env", &hangs]);
        let folder = cluster.folder().join("checkpoints").join(&job.id);
        let stored = |id| folder.join(format!("chk-{id}/_metadata")).is_file();
        until("checkpoint 1 is stored", || stored(1));
        let worker = job.processes("TIDEGATE_WORKER=")[0];
        assert!(!job.processes(&hangs).is_empty(), "the job has the failpoint");
        let jobmanagers = pids(&cluster, "members");
        until("checkpoint 6 is stored", || stored(6));
        for jobmanager in &jobmanagers {
            signal(*jobmanager, Signal::STOP);
        }
        signal(worker, Signal::KILL);
        wait(Duration::from_secs(3));
        for jobmanager in &jobmanagers {
            signal(*jobmanager, Signal::CONT);
        }
        assert_eq!(job.ends_well(), (2, 1), "{point}");
    }
}
