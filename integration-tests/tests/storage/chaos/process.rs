//! The process of a job, which its round holds between two checkpoints, and then gives orders through files.

use crate::job::{Job, ended};
use crate::numbers::Next;
use integration_tests::processes::Running;
use integration_tests::{this_test, until};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tidegate::checkpoint::Restore;

const VARIABLE: &str = "TIDEGATE_CHAOS_LIFE";
/// One for the planned failure, and some for the checkpoints that fail after a damage.
const RESTARTS: u32 = 3;

/// One start of a job.
#[derive(Serialize, Deserialize)]
pub struct Life {
    pub job: Job,
    /// The checkpoint to restore, instead of the latest.
    pub restore: Option<u64>,
    /// The source waits for an order after this many checkpoints.
    pub held_after: Option<u64>,
    /// The folder for orders and the log.
    pub control: PathBuf,
}

/// The end of a process.
#[derive(Debug, PartialEq, Eq)]
pub enum End {
    Finished,
    /// With this message.
    Failed(String),
    Killed,
}

pub struct Process {
    running: Running,
    control: PathBuf,
}

impl Life {
    pub fn start(self, variables: &[(&str, String)]) -> Process {
        fs::create_dir(&self.control).expect("it is new");
        let log = File::create(self.control.join("log")).expect("there is room");

        let mut command = this_test::child(module_path!(), "live");
        command.env(VARIABLE, serde_json::to_string(&self).expect("it has plain fields"));
        command.envs(variables.iter().cloned()).stdout(Stdio::null()).stderr(log);
        let running = Running(command.spawn().expect("this test can be started again"));
        Process { running, control: self.control }
    }
}

impl Process {
    fn has_ended(&mut self) -> bool {
        self.running.0.try_wait().expect("it is this process's child").is_some()
    }

    /// Waits until the source is held.
    pub fn wait_until_held(&mut self) {
        until("the job is held", || {
            let is_held = self.control.join("held").exists();
            assert!(is_held || !self.has_ended(), "it has ended before it was held");
            is_held
        });
    }

    /// Waits until something holds, or else until the process has ended.
    pub fn wait_for(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        until(what, || self.has_ended() || holds());
    }

    /// Tells the source what to do after each checkpoint. After a failure, it reads on.
    pub fn order(&self, next: Next) {
        write_order(&self.control, next);
    }

    pub fn kill(self) {
        drop(self.running);
    }

    pub fn wait(mut self) -> End {
        until("the end of the job", || self.has_ended());
        match self.running.0.wait().expect("it is this process's child").code() {
            None => End::Killed,
            Some(0) => End::Finished,
            Some(_) => {
                End::Failed(fs::read_to_string(self.control.join("error")).expect("no panic"))
            }
        }
    }
}

fn write_order(control: &Path, next: Next) {
    let unfinished = control.join(format!("order of {}", std::process::id()));
    fs::write(&unfinished, serde_json::to_vec(&next).expect("a word")).expect("there is room");
    fs::rename(unfinished, control.join("order")).expect("it exists");
}

fn take_order(control: &Path) -> Next {
    fs::write(control.join("held"), "").expect("there is room");
    until("an order", || control.join("order").exists());

    let order = fs::read(control.join("order")).expect("it stays");
    let next = serde_json::from_slice(&order).expect("it is whole");
    if matches!(next, Next::Fail) {
        write_order(control, Next::Read);
    }
    next
}

#[test]
#[ignore = "a process of the rounds"]
fn live() {
    let life = std::env::var(VARIABLE).expect("a round sets it");
    let Life { job, restore, held_after, control } = serde_json::from_str(&life).expect("a life");
    tidegate::logging::install();

    let orders = control.clone();
    let completed = AtomicU64::new(0);
    let hook = Arc::new(move |_| {
        let completed = completed.fetch_add(1, Relaxed) + 1;
        let is_held = held_after.is_some_and(|held_after| completed >= held_after);
        if is_held { take_order(&orders) } else { Next::Read }
    });

    let restore = restore.map_or(Restore::Latest, |id| job.named(id));
    if let Err(error) = ended(job.start(restore, RESTARTS, hook)) {
        fs::write(control.join("error"), &error).expect("there is room");
        panic!("{error}");
    }
}
