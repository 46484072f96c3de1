//! One job with random settings, and one kind of fault.

use super::damage::{Damage, Harm, damage_local_state};
use super::process::{End, Life, Process};
use crate::job::{Job, Output, folder};
use crate::numbers::{Next, RECORDS};
use fastrand::Rng;
use integration_tests::fragile_disk::SyncRecorder;
use integration_tests::small_disk::SmallDisk;
use integration_tests::wall_clock::WallClock;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;
use tidegate::engine::checkpoint::{CheckpointId, CheckpointSelector, load_verified};

/// About the number of syncs with which a job starts and takes its first checkpoint, and of all its syncs.
const EARLY_SYNCS: u32 = 20;
const ALL_SYNCS: u32 = 120;
/// MinIO refuses requests from a clock that is 15 minutes off.
const CLOCK_ERROR_SECONDS: i64 = 600;
/// More than the small disk holds.
const FILLER_BYTES: usize = 33 << 20;

pub struct Round {
    dice: Rng,
    folder: TempDir,
    job: Job,
    lives: u32,
    /// All files of the output that a reader has ever seen.
    seen: BTreeMap<PathBuf, Vec<u8>>,
    events: Vec<String>,
}

impl Round {
    pub fn new(seed: u64) -> Self {
        let mut dice = Rng::with_seed(seed);
        let folder = folder();
        let outputs = [Output::Parts, Output::SingleFile, Output::Partitions, Output::Parquet];
        let job = Job {
            spills: dice.bool(),
            logs_changes: dice.u8(..4) > 0,
            key_width: if dice.bool() { 1 } else { 180 },
            retained: dice.u32(1..=4),
            output: dice.choice(outputs).expect("there are some"),
            ..Job::new(&folder.path().join("disk"))
        };

        fs::create_dir_all(job.path("out")).expect("there is room");
        let events = vec![format!("seed {seed}")];
        Round { dice, folder, job, lives: 0, seen: BTreeMap::new(), events }
    }

    /// Plays the round, and returns its fault and its outcome.
    pub fn play(&mut self, recorder: &SyncRecorder) -> String {
        let (fault, outcome) = match self.dice.u8(..20) {
            ..7 => ("loss of power", self.lose_power(recorder)),
            7..11 => ("damage under a running job", self.damage_running()),
            11..15 => ("damage between two runs", self.damage_stopped()),
            15..18 => ("damage in --state-dir", self.damage_local_state()),
            18 => ("full disk", self.fill_disk()),
            _ => ("wrong clock", self.shift_clock()),
        };
        format!("{fault}: {outcome}")
    }

    /// Describes all that has happened, with the logs of the processes.
    pub fn story(&self) -> String {
        let log_of = |life| fs::read_to_string(self.control(life).join("log")).unwrap_or_default();
        let logs = (1..=self.lives).map(|life| format!("log {life}:\n{}", log_of(life)));
        let job = format!("{:?}", self.job);
        self.events.iter().cloned().chain([job]).chain(logs).collect::<Vec<_>>().join("\n")
    }

    fn lose_power(&mut self, recorder: &SyncRecorder) -> &'static str {
        let input = self.folder.path().join("input.jsonl");
        fs::write(&input, "1\nunreadable\n3\n").expect("there is room");
        self.job.bad_input = Some(input);

        let disk = recorder.watch(&self.job.folder);
        let writes_back = self.dice.bool();
        for kills_left in (0..self.dice.u8(3..=7)).rev() {
            let syncs = if self.dice.bool() { EARLY_SYNCS } else { ALL_SYNCS };
            let fatal_sync = if kills_left == 0 { 0 } else { self.dice.u32(1..=syncs) };
            let process = self.start(None, None, &disk.variables(fatal_sync));
            let end = self.wait(process);
            assert!(!matches!(end, End::Failed(_)), "{end:?}");

            // After a mere kill, the next process sees names that aren't durable.
            if end == End::Finished || self.dice.bool() {
                self.events.push(format!("the power is lost at sync {fatal_sync}"));
                disk.lose_power(|| writes_back && self.dice.u8(..4) == 0);
            }
            if end == End::Finished {
                break;
            }
        }

        let letters = fs::read_to_string(self.job.path("letters/bad.jsonl")).unwrap_or_default();
        assert!(letters.contains("unreadable"), "the dead letter is lost");
        self.expect_exact()
    }

    fn damage_running(&mut self) -> &'static str {
        self.maybe_use_bucket();
        let mut process = self.start_and_hold(&[]);
        self.note_output();
        let damage = Damage::choose(&self.job, &mut self.dice);
        damage.apply(&self.job, &mut self.dice);

        // An audit compares only names and lengths.
        let awaits_audit = damage.harm != Harm::ChangeByte && self.dice.bool();
        self.events.push(format!("{damage:?}, and it awaits an audit: {awaits_audit}"));
        if awaits_audit {
            process.order(Next::Rest);
            self.wait_for_new_intact_checkpoint(&mut process);
        }

        process.order(if self.dice.u8(..4) == 0 { Next::Read } else { Next::Fail });
        match self.wait(process) {
            End::Finished => self.expect_exact(),
            end => {
                assert!(!awaits_audit, "it should have saved its state again: {end:?}");
                self.follow_advice(&end, &damage)
            }
        }
    }

    fn damage_stopped(&mut self) -> &'static str {
        self.maybe_use_bucket();
        self.start_and_hold(&[]).kill();
        self.note_output();

        let damage = Damage::choose(&self.job, &mut self.dice);
        self.events.push(format!("{damage:?}"));
        damage.apply(&self.job, &mut self.dice);

        match self.resume(None) {
            End::Finished => self.expect_exact(),
            end => self.follow_advice(&end, &damage),
        }
    }

    fn damage_local_state(&mut self) -> &'static str {
        self.job.spills = true;
        let process = self.start_and_hold(&[]);
        let done = damage_local_state(&self.job, &mut self.dice);
        self.events.push(done);

        process.order(if self.dice.bool() { Next::Read } else { Next::Fail });
        assert_eq!(self.wait(process), End::Finished);
        self.expect_exact()
    }

    fn fill_disk(&mut self) -> &'static str {
        let name = self.dice.choice(["checkpoints", "out", "state"]).expect("there are some");
        self.job.spills |= name == "state";
        let folder = self.job.path(name);
        fs::create_dir_all(&folder).expect("there is room");
        let Some(_disk) = SmallDisk::at(&folder, c"size=32m") else { return "not tested" };

        let process = self.start_and_hold(&[]);
        self.events.push(format!("{name} is full"));
        fs::write(folder.join("filler"), vec![7; FILLER_BYTES]).expect_err("the disk is too small");
        process.order(Next::Read);

        if let End::Failed(error) = self.wait(process) {
            assert!(error.contains(&*folder.to_string_lossy()), "{error}");
            fs::remove_file(folder.join("filler")).expect("it exists");
            assert_eq!(self.resume(None), End::Finished);
        }
        self.expect_exact()
    }

    fn shift_clock(&mut self) -> &'static str {
        self.use_bucket();
        let clock = WallClock::compile();
        clock.shift(if self.dice.bool() { CLOCK_ERROR_SECONDS } else { -CLOCK_ERROR_SECONDS });
        let variables = clock.variables().map(|(name, value)| (name, value.to_owned()));

        let mut process = self.start_and_hold(&variables);
        let held = self.job.complete_checkpoints().pop();
        process.order(Next::Rest);
        process.wait_for("old checkpoints are deleted", || {
            self.job.complete_checkpoints().first().copied() > held
        });
        process.kill();

        let process = self.start(None, None, &variables);
        assert_eq!(self.wait(process), End::Finished);
        self.expect_exact()
    }

    fn maybe_use_bucket(&mut self) {
        if self.dice.u8(..3) == 0 {
            self.use_bucket();
        }
    }

    fn use_bucket(&mut self) {
        // Not from the seed: a second run must not find the files of the first.
        self.job.checkpoints = format!("s3://lake/chaos-{:x}", fastrand::u64(..)).into();
    }

    fn control(&self, life: u32) -> PathBuf {
        self.folder.path().join(format!("life-{life}"))
    }

    fn start(
        &mut self,
        restore: Option<u64>,
        held_after: Option<u64>,
        variables: &[(&str, String)],
    ) -> Process {
        self.lives += 1;
        self.job.parallelism = self.dice.u32(1..=2);
        let life =
            Life { job: self.job.clone(), restore, held_after, control: self.control(self.lives) };
        life.start(variables)
    }

    fn start_and_hold(&mut self, variables: &[(&str, String)]) -> Process {
        let held_after = self.dice.u64(2..=9);
        let mut process = self.start(None, Some(held_after), variables);
        process.wait_until_held();
        process
    }

    fn resume(&mut self, restore: Option<u64>) -> End {
        let process = self.start(restore, None, &[]);
        self.wait(process)
    }

    fn wait(&mut self, process: Process) -> End {
        let end = process.wait();
        self.events.push(format!("life {}: {end:?}", self.lives));
        self.note_output();
        end
    }

    fn note_output(&mut self) {
        for (path, content) in self.job.visible_files() {
            self.seen.entry(path).or_insert(content);
        }
    }

    fn is_intact(&self, id: u64) -> bool {
        load_verified(&*self.job.storage(), CheckpointSelector::Id(CheckpointId(id))).is_ok()
    }

    fn wait_for_new_intact_checkpoint(&self, process: &mut Process) {
        let damaged = self.job.complete_checkpoints().pop();
        process.wait_for("a new checkpoint is intact", || {
            let newest = self.job.complete_checkpoints().pop().filter(|id| Some(*id) > damaged);
            newest.is_some_and(|id| self.is_intact(id))
        });
    }

    fn expect_untouched_output(&self) {
        let visible = self.job.visible_files();
        for (path, content) in &self.seen {
            assert!(visible.get(path) == Some(content), "{} was committed", path.display());
        }
    }

    fn expect_exact(&self) -> &'static str {
        self.expect_untouched_output();
        self.job.assert_exact();
        "exact"
    }

    /// Checks the error after a damage, and goes back to the newest intact checkpoint.
    fn follow_advice(&mut self, end: &End, damage: &Damage) -> &'static str {
        let End::Failed(error) = end else { panic!("nobody has killed it") };
        assert!(damage.is_named_in(error, &*self.job.storage()), "{error}");
        self.expect_untouched_output();

        let mut checkpoints = self.job.complete_checkpoints().into_iter();
        let Some(older) = checkpoints.rfind(|id| self.is_intact(*id)) else {
            return "refused, and no checkpoint is intact";
        };
        assert!(error.contains("--restore"), "{error}");
        assert_eq!(self.resume(Some(older)), End::Finished);

        // The output since that checkpoint comes again.
        let mut numbers = self.job.committed();
        numbers.dedup();
        assert!(numbers.iter().copied().eq(0..RECORDS), "{} numbers", numbers.len());
        "refused, and an older checkpoint resumes"
    }
}
