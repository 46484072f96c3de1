//! The things that people do to a job, each with the outcome that it must have.

use super::input::FIRST_PARTITIONS;
use super::scene::{Program, Scene, Times, id_of};
use crate::{has_variable, taskmanagers};
use integration_tests::cluster::signal;
use integration_tests::dice::Dice;
use integration_tests::processes::{Ended, children};
use integration_tests::until;
use rustix::process::{Pid, Signal, kill_process};
use std::process::Command;

const BY_NAME: &str = "--job-upgrade=life";
const DROP_STATE: &str = "--allow-non-restored-state";
const OTHER_SIZE: &str = "its size was 1 s and is 5 s now";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Step {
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
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Phase {
    Running,
    Stopped,
    Cancelled,
    Drained,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    Effect,
    Refused,
}

/// The job, and what must be true of it after the steps so far.
pub struct Life {
    pub dice: Dice,
    pub phase: Phase,
    /// The number of times that the command of the next step is given.
    pub times: Times,
    /// The events whose output was compared with the model.
    pub checked_events: usize,
    scene: Scene,
    job: String,
    program: Program,
    /// The program before the job's latest upgrade.
    previous: Option<Program>,
    /// The savepoint with which the job has ended.
    savepoint: String,
    /// The jobs of this line that have written output, oldest first.
    line: Vec<String>,
}

impl Life {
    pub fn begin(scene: Scene, dice: Dice) -> Self {
        let mut life = Life {
            dice,
            phase: Phase::Drained,
            times: Times::TwiceAtOnce,
            checked_events: 0,
            scene,
            job: String::new(),
            program: Program::FIRST,
            previous: None,
            savepoint: String::new(),
            line: Vec::new(),
        };
        life.start(|life| life.submission(&[BY_NAME]));
        life.catch_up();
        life
    }

    /// Takes a step. Returns `None` if it makes no sense now.
    pub fn take(&mut self, step: Step) -> Option<Outcome> {
        let outcome = match (step, self.phase) {
            (Step::KillLeader, _) => self.kill(self.scene.cluster.leader()),
            (Step::SetClock, _) => self.set_clock(),
            (Step::ResumeAncestor, _) => {
                let ancestor = self.line.iter().nth_back(1)?;
                self.refuse("has continued job", || {
                    self.scene.cluster.tidegate(["resume", ancestor])
                })
            }
            (_, Phase::Running) => self.change_running_job(step)?,
            (_, Phase::Stopped | Phase::Cancelled) => self.change_ended_job(step)?,
            (_, Phase::Drained) => self.change_drained_job(step)?,
        };

        let expected = (self.phase == Phase::Running).then(|| self.job.clone());
        assert_eq!(self.scene.live_job().as_ref().map(id_of), expected);
        Some(outcome)
    }

    /// Waits until the job has processed its input so far, with the right program.
    pub fn catch_up(&mut self) {
        assert_eq!(self.scene.catch_up(&self.job), self.program.release);
        if !self.line.contains(&self.job) {
            self.line.push(self.job.clone());
        }
    }

    fn change_running_job(&mut self, step: Step) -> Option<Outcome> {
        let next = Program { release: self.program.release + 1, ..self.program };

        Some(match step {
            Step::Savepoint => {
                self.achieve(|| self.command("savepoint", &[]));
                Outcome::Effect
            }
            Step::SavepointToUnknownStore => {
                self.refuse("is not supported", || self.command("savepoint", &["nfs://savepoints"]))
            }
            Step::Stop => self.end(Phase::Stopped, "stop", &[]),
            Step::Cancel => self.end(Phase::Cancelled, "cancel", &[]),
            Step::Drain => self.drain(),
            Step::Rescale => self.rescale(&[]),
            Step::RescaleInPlace => self.rescale(&["--in-place"]),
            Step::Upgrade => self.switch_to(next, |life| life.upgrade(&[], next)),
            Step::SubmitByName => {
                self.switch_to(next, |life| life.scene.submission(next, &[BY_NAME]))
            }
            Step::AddOrRemoveOperator => self.toggle_audit(next),
            Step::Rollback => self.roll_back()?,
            Step::OtherWindows => {
                self.refuse(OTHER_SIZE, || self.upgrade(&[], self.with_other_windows()))
            }
            Step::MorePartitions => self.add_partition(),
            Step::KillWorker => self.kill_child("TIDEGATE_WORKER="),
            Step::KillMaster => self.kill_child("TIDEGATE_MASTER="),
            Step::KillTaskManager => {
                let all = taskmanagers(&self.scene.cluster);
                let busy = all.into_iter().find(|pid| !children(*pid as u32).is_empty())?;
                self.kill(busy)
            }
            Step::Resume => self.refuse("has not ended", || self.command("resume", &[])),
            _ => return None,
        })
    }

    fn change_ended_job(&mut self, step: Step) -> Option<Outcome> {
        Some(match step {
            Step::Resume => self.start(|life| life.command("resume", &[])),
            Step::SubmitByName => self.start(|life| life.submission(&[BY_NAME])),
            Step::RestoreSavepoint if self.phase == Phase::Stopped => self.start(Life::restoration),
            Step::OtherWindows => self.refuse(OTHER_SIZE, || {
                self.scene.submission(self.with_other_windows(), &[BY_NAME])
            }),
            _ => return None,
        })
    }

    fn change_drained_job(&mut self, step: Step) -> Option<Outcome> {
        Some(match step {
            Step::Resume => self.refuse("was drained", || self.command("resume", &[])),
            Step::SubmitByName => {
                self.refuse("--job-without-state", || self.submission(&[BY_NAME]))
            }
            Step::RestoreSavepoint => self.fail_to_start("was drained", || self.restoration()),
            Step::StartWithoutState => {
                self.check_output();
                self.scene.replace_input_and_output();
                self.line.clear();
                self.start(|life| life.submission(&[BY_NAME, "--job-without-state"]));
                self.catch_up();
                Outcome::Effect
            }
            _ => return None,
        })
    }

    /// Compares the output of the drained job with the model.
    pub fn check_output(&mut self) {
        let events = self.scene.input.log().events.clone();
        self.checked_events += self.scene.output.assert_exact(&events);
    }

    fn start(&mut self, command: impl Fn(&Life) -> Command) -> Outcome {
        self.achieve(|| command(self));
        self.job = id_of(&self.scene.live_job().expect("a job has started"));
        self.phase = Phase::Running;
        self.previous = None;
        Outcome::Effect
    }

    fn end(&mut self, phase: Phase, verb: &str, options: &[&str]) -> Outcome {
        let printed = self.achieve(|| self.command(verb, options));
        until("the job ends", || self.scene.live_job().is_none());

        self.savepoint = printed.trim().trim_start_matches("savepoint: ").to_owned();
        self.phase = phase;
        Outcome::Effect
    }

    fn drain(&mut self) -> Outcome {
        self.catch_up();
        self.end(Phase::Drained, "stop", &["--drain"])
    }

    fn rescale(&mut self, options: &[&str]) -> Outcome {
        let parallelism = 1 + self.dice.below(FIRST_PARTITIONS as u64);
        let number = parallelism.to_string();

        self.achieve(|| self.command("rescale", &[options, &[&number]].concat()));
        until("the job has its new size", || {
            self.scene.cluster.job(&self.job)["slots"] == parallelism
        });
        Outcome::Effect
    }

    fn switch_to(&mut self, program: Program, command: impl Fn(&Life) -> Command) -> Outcome {
        self.achieve(|| command(self));
        self.previous = Some(self.program);
        self.program = program;
        Outcome::Effect
    }

    fn toggle_audit(&mut self, mut next: Program) -> Outcome {
        next.has_audit = !next.has_audit;
        if next.has_audit {
            return self.switch_to(next, |life| life.upgrade(&[], next));
        }

        // An operator without any state could be dropped freely.
        self.catch_up();
        self.refuse("'audit'", || self.upgrade(&[], next));
        self.switch_to(next, |life| life.upgrade(&[DROP_STATE], next))
    }

    fn roll_back(&mut self) -> Option<Outcome> {
        let previous = self.previous?;
        let mut options = vec!["--rollback", "--allow-slower"];
        if self.program.has_audit && !previous.has_audit {
            options.push(DROP_STATE);
        }

        // A second rollback would undo the first one.
        self.times = Times::Once;
        Some(self.switch_to(previous, |life| life.command("upgrade", &options)))
    }

    /// Event time waits until the job knows the new partition, whose events would rightly be late otherwise.
    fn add_partition(&mut self) -> Outcome {
        let mut log = self.scene.input.log();
        log.holds_time = true;
        log.partitions += 1;
        log.topic.grow(log.partitions);
        drop(log);

        self.catch_up();
        self.scene.input.log().holds_time = false;
        Outcome::Effect
    }

    fn set_clock(&mut self) -> Outcome {
        let shifts = [-86_400, -3_600, -20, 0, 20, 3_600];
        self.scene.clock.shift(shifts[self.dice.below(shifts.len() as u64) as usize]);
        Outcome::Effect
    }

    fn kill(&self, process: u64) -> Outcome {
        signal(process, Signal::KILL);
        self.scene.mend();
        Outcome::Effect
    }

    /// Kills a process of the job that has this variable.
    fn kill_child(&self, variable: &str) -> Outcome {
        until("the job has such a process", || {
            taskmanagers(&self.scene.cluster)
                .into_iter()
                .flat_map(|pid| children(pid as u32))
                .filter(|pid| has_variable(*pid, variable))
                .filter_map(|pid| Pid::from_raw(pid as i32))
                .any(|pid| kill_process(pid, Signal::KILL).is_ok())
        });
        Outcome::Effect
    }

    /// Gives a command until it succeeds, and returns its output. A job that is restarting may refuse it.
    fn achieve(&self, command: impl Fn() -> Command) -> String {
        let mut printed = None;
        until("the command takes effect", || {
            for ended in self.times.run(&command) {
                if ended.code == Some(0) {
                    printed.get_or_insert(ended.stdout);
                } else {
                    print_reason(&ended);
                }
            }
            printed.is_some()
        });
        printed.unwrap_or_default()
    }

    /// Gives a command until it is refused for this reason. It must never succeed.
    fn refuse(&self, reason: &str, command: impl Fn() -> Command) -> Outcome {
        until(&format!("the command is refused with '{reason}'"), || {
            let answers = self.times.run(&command);
            for ended in &answers {
                assert_ne!(ended.code, Some(0), "expected a refusal with '{reason}': {ended:#?}");
                print_reason(ended);
            }
            answers.iter().any(|ended| ended.stderr.contains(reason))
        });
        Outcome::Refused
    }

    /// Submits a job that must fail for this reason when it reads its state.
    fn fail_to_start(&self, reason: &str, command: impl Fn() -> Command) -> Outcome {
        let id = self.achieve(command);
        until("the job fails", || {
            let job = self.scene.live_job();
            assert!(
                job.as_ref().is_none_or(|job| job["status"] != "RUNNING"),
                "expected a failure with '{reason}', but the job runs"
            );
            job.is_none()
        });

        let job = self.scene.cluster.job(id.trim());
        assert!(job["status"] == "FAILED" && job.to_string().contains(reason), "{job}");
        Outcome::Refused
    }

    fn command(&self, verb: &str, options: &[&str]) -> Command {
        self.scene.cluster.tidegate([&[verb, &self.job], options].concat())
    }

    fn submission(&self, options: &[&str]) -> Command {
        self.scene.submission(self.program, options)
    }

    fn restoration(&self) -> Command {
        self.submission(&["--restore", &self.savepoint])
    }

    fn upgrade(&self, options: &[&str], program: Program) -> Command {
        self.scene.upgrade(&self.job, options, program)
    }

    fn with_other_windows(&self) -> Program {
        Program { window: 5000, ..self.program }
    }
}

fn print_reason(refused: &Ended) {
    let (_, reason) = refused
        .stderr
        .split_once("rror: ")
        .unwrap_or_else(|| panic!("a refusal has a reason: {refused:#?}"));
    println!("  refused: {}", reason.trim_end().replace('\n', " "));
}
