//! Processes that are killed at random moments and started again, until they finish.

use crate::PATIENCE;
use crate::dice::Dice;
use crate::this_test;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tidegate::StreamEnv;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::{Checkpointing, Restore};
use tidegate::engine::checkpoint::CheckpointSettings;

/// Creates the environment of a job that takes checkpoints into a folder without a pause, and goes on from the latest.
pub fn recovering(parallelism: u32, checkpoints: &Path) -> StreamEnv {
    let mut env = StreamEnv::with_parallelism(parallelism);
    env.settings_mut().checkpoints = Some(CheckpointSettings {
        min_pause: Some(Duration::ZERO),
        ..CheckpointSettings::every(Duration::from_millis(20))
    });
    let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(checkpoints)));
    checkpointing.restore = Restore::Latest;
    env.run_settings_mut().checkpointing = Some(checkpointing);
    env
}

/// A test of the running test program that runs as a process of its own. It is ignored otherwise.
pub struct Victim {
    module: &'static str,
    test: &'static str,
    variables: Vec<(String, String)>,
}

impl Victim {
    /// Names the test, with its `module_path!()`.
    pub fn new(module: &'static str, test: &'static str) -> Self {
        Victim { module, test, variables: Vec::new() }
    }

    /// Sets a variable of the process's environment.
    pub fn variable(mut self, name: &str, value: impl Into<String>) -> Self {
        self.variables.push((name.to_owned(), value.into()));
        self
    }

    fn start(&self, life: usize) -> Child {
        let mut command = this_test::child(self.module, self.test);
        command
            .envs(self.variables.iter().cloned())
            .env("TIDEGATE_VICTIM_LIFE", life.to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        command.spawn().expect("this test can be started again")
    }

    /// Starts the process until it has finished, and kills it up to `kills` times before that. Each
    /// life takes between 50 ms and `longest`. Returns the number of kills.
    ///
    /// # Panics
    ///
    /// Panics if the process fails, or doesn't finish once it is left alone.
    pub fn run(&self, kills: u64, longest: Duration, dice: &mut Dice) -> u64 {
        let mut killed = 0;
        for number in 0.. {
            let is_last = killed >= kills;
            let life = match is_last {
                true => PATIENCE,
                false => Duration::from_millis(50 + dice.below(longest.as_millis() as u64)),
            };
            let (mut process, began) = (self.start(number), Instant::now());
            while began.elapsed() < life {
                if let Some(status) = process.try_wait().expect("it is this process's child") {
                    assert!(status.success(), "seed {}: it failed: {status}", dice.seed);
                    return killed;
                }
                thread::park_timeout(Duration::from_millis(1));
            }
            process.kill().expect("it runs");
            process.wait().expect("it is this process's child");
            assert!(!is_last, "seed {}: it does not finish", dice.seed);
            killed += 1;
        }
        killed
    }
}
