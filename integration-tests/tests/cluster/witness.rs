//! Looks at a cluster all the time, and holds what it sees against what always holds.
//!
//! | seen | invariant |
//! |---|---|
//! | one JobManager leads in a term | leader safety |
//! | runs, attempts and the numbers of checkpoints never go back | checkpoint monotonicity, single writer |
//! | an attempt begins with the newest checkpoint that was complete | the same |
//! | a job that has ended stays as it is | no resurrection |
//! | JobManagers take less than 400 MB | bounded memory |

use super::{pids, wait};
use integration_tests::cluster::Cluster;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tidegate::actors::memory_use::usage_of;

/// The most memory of a JobManager, in bytes.
const MOST: u64 = 400 << 20;

/// The things that were seen so far.
#[derive(Default)]
pub struct Witness {
    /// The leader of each term.
    leaders: HashMap<u64, u64>,
    /// Run, attempt and status of each job.
    jobs: HashMap<String, (u64, u64, String)>,
    /// The newest complete checkpoint of each job, and the one with which its latest attempt has begun.
    checkpoints: HashMap<String, (u64, u64)>,
    /// The looks at jobs that were answered.
    looks: u64,
}

impl Witness {
    /// Looks at a cluster until it is told to stop.
    pub fn watch(cluster: &Cluster, stop: &AtomicBool) -> Self {
        let mut witness = Witness::default();
        while !stop.load(Relaxed) {
            witness.look(cluster);
            wait(Duration::from_millis(100));
        }
        for process in pids(cluster, "members") {
            let memory = usage_of(process as u32).map_or(0, |(memory, _)| memory);
            assert!(memory < MOST, "JobManager {process} takes {memory} bytes");
        }
        witness
    }

    fn look(&mut self, cluster: &Cluster) {
        for jobmanager in 1..=3 {
            let Ok(own) = cluster.ask(jobmanager, "/tidegate/v1/members/self") else {
                continue;
            };
            if own["leader"] == true {
                let (term, id) = (&own["term"], &own["id"]);
                let (term, id) = (term.as_u64().unwrap_or(0), id.as_u64().unwrap_or(0));
                let leader = *self.leaders.entry(term).or_insert(id);
                assert_eq!(leader, id, "two lead in term {term}");
            }
        }
        let Ok(jobs) = cluster.managers().get::<Vec<Value>>("/tidegate/v1/jobs") else {
            return;
        };
        self.looks += 1;
        for job in jobs {
            let id = job["id"].as_str().unwrap_or_default();
            let text = |name: &str| job[name].as_str().unwrap_or_default().to_owned();
            let number = |name: &str| job[name].as_u64().unwrap_or(0);
            let now = (number("run"), number("attempt"), text("status"));
            let before = self.jobs.insert(id.to_owned(), now.clone());
            let before = before.unwrap_or_default();
            let goes_on = now.0 >= before.0 && now.1 >= before.1;
            assert!(goes_on, "job {id} goes back from {before:?} to {now:?}");
            let had_ended = ["FINISHED", "CANCELED", "FAILED"].contains(&before.2.as_str());
            assert!(!had_ended || now == before, "job {id}: {before:?}, then {now:?}");
            if job["ended"].is_null() {
                self.look_at_checkpoints(cluster, id);
            }
        }
    }

    fn look_at_checkpoints(&mut self, cluster: &Cluster, job: &str) {
        let path = format!("/jobs/{job}/checkpoints");
        let Ok(seen) = cluster.managers().get::<Value>(&path) else {
            return;
        };
        let id = |kind: &str| seen["latest"][kind]["id"].as_u64().unwrap_or(0);
        let (complete, restored) = (id("completed"), id("restored"));
        let (newest, begun_with) = self.checkpoints.entry(job.to_owned()).or_default();
        if restored != *begun_with && restored > 0 {
            assert!(restored >= *newest, "job {job} went back from {newest} to {restored}");
            *begun_with = restored;
        }
        // A new run has not completed any at first.
        *newest = complete.max(*newest);
    }

    /// Returns the number of terms in which somebody has led, and that of looks.
    pub fn seen(&self) -> (usize, u64) {
        (self.leaders.len(), self.looks)
    }
}
