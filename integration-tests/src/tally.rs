//! Jobs of the example `tally` on a cluster over regions.

use crate::processes::{example, run_command};
use crate::receiver::Receiver;
use crate::regions::Regions;
use crate::until;
use crate::wan::Region;
use serde_json::Value;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime};

/// A job, and the server that receives its output.
pub struct Tally<'a> {
    regions: &'a Regions,
    /// The job's id.
    pub id: String,
    /// The server.
    pub receiver: Receiver,
}

/// Returns the program without its debug information, which each submission would hash and send between regions.
fn stripped_program(regions: &Regions) -> PathBuf {
    let program = regions.cluster.folder().join("tally");
    if !program.exists() {
        run_command(Command::new("strip").arg(example("tally")).arg("-o").arg(&program)).well();
    }
    program
}

impl<'a> Tally<'a> {
    /// Submits a job with more options. By default it reads 1,000 records and takes two checkpoints a second.
    pub fn submit(regions: &'a Regions, options: &[&str]) -> Self {
        Self::submit_with(regions, &[], options)
    }

    /// Submits a job like [`Tally::submit`], with environment variables.
    ///
    /// # Panics
    ///
    /// Panics if the cluster rejects it.
    pub fn submit_with(regions: &'a Regions, variables: &[(&str, &str)], options: &[&str]) -> Self {
        let receiver = Receiver::start();
        let mut run = Command::new(stripped_program(regions));
        for (name, value) in variables {
            run.env(name, value).args(["--env", name]);
        }
        run.args(["--server", &receiver.address]).args(options);
        let folder = regions.local_disk().join("checkpoints");
        for (option, value) in [
            ("--checkpoint-dir", folder.to_string_lossy().as_ref()),
            ("--checkpoint-interval", "500"),
            ("--source-rate", "1000"),
            ("--parallelism", "1"),
        ] {
            if !options.contains(&option) {
                run.args([option, value]);
            }
        }
        Tally { regions, id: regions.cluster.submit(&mut run), receiver }
    }

    fn address(&self, region: Region) -> IpAddr {
        self.regions.wan.address(region).into()
    }

    /// Waits until the job commits new records from a region, and none is lost. Returns its repeated records so far.
    pub fn wait_for_output(&self, region: Region) -> u64 {
        self.receiver.wait_for_progress(self.address(region))
    }

    /// Waits for the first record of an attempt that starts in a region after `time`. Returns the time between both.
    pub fn time_to_records(&self, region: Region, time: SystemTime) -> Duration {
        let mut took = None;
        until(&format!("records come from {region}"), || {
            let output = self.receiver.output();
            let mut starts =
                output.starts.iter().filter(|(sender, _)| *sender == self.address(region));
            took = starts.find_map(|(_, start)| start.duration_since(time).ok());
            took.is_some()
        });
        took.unwrap_or_default()
    }

    /// Returns the time from `time` until a region has first committed records that were processed after it.
    ///
    /// # Panics
    ///
    /// Panics if it has not done so yet.
    pub fn time_to_commit(&self, region: Region, time: SystemTime) -> Duration {
        let output = self.receiver.output();
        let mut later = output.commits.iter().filter(|commit| commit.prepared > time);
        let first = later.find(|commit| commit.sender == self.address(region));
        first.expect("it has committed").arrived.duration_since(time).unwrap_or_default()
    }

    /// Returns the job's entry in the status of the regions, or `null` while no JobManager leads.
    pub fn status(&self) -> Value {
        self.regions.find("jobs", "id", &self.id)
    }

    /// Waits until the job's status meets a condition, and returns it.
    pub fn wait_for_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let mut status = Value::Null;
        self.regions.wait_until(what, || {
            status = self.status();
            !status.is_null() && holds(&status)
        });
        status
    }

    /// Waits until the standby region has a checkpoint that is not complete yet. Returns the job's status then.
    pub fn wait_for_copy(&self) -> Value {
        let newest = self.wait_for_status("the job is listed", |_| true)["checkpoint"].as_u64();
        self.wait_for_status("a new checkpoint is copied", |status| {
            status["copy_checkpoint"].as_u64() > newest
        })
    }

    /// Checks the output after the loss of a region: nothing is missing, and only the checkpoints that the job's event
    /// names came twice. `repeated` is the number of repeated records before the loss. Returns those that it has added.
    ///
    /// # Panics
    ///
    /// Panics if that doesn't hold.
    pub fn check_failover(&self, lost: Region, next: Region, repeated: u64) -> u64 {
        let added = self.wait_for_output(next) - repeated;
        let status = self.wait_for_status("the move is listed", |status| {
            status["last_move"]["to"] == next.name()
        });
        let moved = &status["last_move"];
        let number = |field: &str| moved[field].as_u64().expect("it is a number");
        let named = number("last_checkpoint") - number("checkpoint");
        let most = self.receiver.output().latest_records(self.address(lost), named);
        assert!(added <= most, "{added} records came twice, not {most}: {moved}");
        added
    }

    /// Checks that the job still runs in its first attempt, in this region.
    ///
    /// # Panics
    ///
    /// Panics if it doesn't.
    pub fn check_undisturbed(&self, region: Region) {
        assert_eq!(self.wait_for_output(region), 0, "records came twice");
        let job = self.regions.cluster.job(&self.id);
        assert!(job["run"] == 1 && job["attempt"] == 1, "{job}");
    }
}
