//! Two-phase commits: whatever fails between two checkpoints, the output is exactly what complete checkpoints cover.

use super::{Row, folder, names, row};
use crate::files::sink::part_files::remove;
use crate::files::{FileSink, FileSource, FileWriter};
use crate::kit::testing::{Attempt, Writing, read_all, recover};
use proptest::prelude::*;
use std::fs;
use std::path::{Path, PathBuf};
use tidegate_engine::error::Result;
use tidegate_engine::sink::SinkWriter;

type Writer = FileWriter<crate::files::CsvOut>;
type Committables = Vec<(u64, Vec<u8>)>;

/// An event in the life of a job.
#[derive(Clone, Debug)]
enum Step {
    /// Each subtask writes this number of records.
    Write(usize),
    /// A checkpoint is completed, and this number of subtasks is notified.
    Checkpoint(usize),
    /// A checkpoint is prepared and aborted.
    Aborted,
    /// The process is killed, or the attempt fails in good order. The next attempt has this parallelism.
    Crash { killed: bool, parallelism: u32 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0usize..6).prop_map(Step::Write),
        3 => (0usize..4).prop_map(Step::Checkpoint),
        1 => Just(Step::Aborted),
        2 => (any::<bool>(), 1u32..4)
            .prop_map(|(killed, parallelism)| Step::Crash { killed, parallelism }),
    ];
    prop::collection::vec(step, 0..24)
}

/// A job as its sink sees it.
struct Job {
    path: PathBuf,
    single: bool,
    sink: FileSink<crate::files::CsvOut>,
    writers: Vec<Writing<Writer>>,
    /// The committables of each subtask that are not committed.
    prepared: Vec<Committables>,
    /// The newest complete checkpoint with its committables.
    complete: Option<(u64, Committables)>,
    checkpoint: u64,
    next: u64,
    covered: Vec<u64>,
    uncovered: Vec<u64>,
}

impl Job {
    fn start(path: PathBuf, single: bool, roll: u64) -> Result<Job> {
        let sink = FileSink::csv(&path).sync(false).roll_records(roll);
        let sink = if single { sink.single_file() } else { sink };
        let mut job = Job {
            path,
            single,
            sink,
            writers: Vec::new(),
            prepared: Vec::new(),
            complete: None,
            checkpoint: 0,
            next: 0,
            covered: Vec::new(),
            uncovered: Vec::new(),
        };
        job.begin(2)?;
        Ok(job)
    }

    fn begin(&mut self, parallelism: u32) -> Result {
        let parallelism = if self.single { 1 } else { parallelism };
        let committables = self.complete.clone().map(|(_, mut all)| {
            all.sort();
            all.into_iter().map(|(_, bytes)| bytes).collect()
        });
        tidegate_engine::sink::Sink::<Row>::check(&self.sink)?;
        let begun = recover::<Row, _>(&self.sink, committables)?;
        let attempt = match &self.complete {
            Some((id, _)) => Attempt::after(*id, Vec::new()),
            None => Attempt::first(),
        };
        let attempt = Attempt { begun, ..attempt };
        let open = |subtask| Writing::begin::<Row, _>(&self.sink, subtask, parallelism, &attempt);
        self.writers = (0..parallelism).map(open).collect::<Result<_>>()?;
        self.prepared = vec![Vec::new(); parallelism as usize];
        self.uncovered.clear();
        Ok(())
    }

    fn write(&mut self, count: usize) -> Result {
        for writer in &mut self.writers {
            for _ in 0..count {
                writer.write(row(self.next, "x"))?;
                self.uncovered.push(self.next);
                self.next += 1;
            }
        }
        Ok(())
    }

    fn prepare(&mut self) -> Result {
        self.checkpoint += 1;
        for (writer, prepared) in self.writers.iter_mut().zip(&mut self.prepared) {
            let committable = writer.prepare::<Row>(self.checkpoint)?;
            if !committable.is_empty() {
                prepared.push((self.checkpoint, committable));
            }
        }
        Ok(())
    }

    fn complete(&mut self, told: usize, last: bool) -> Result {
        self.prepare()?;
        let all = self.prepared.iter().flatten().cloned().collect();
        self.complete = Some((self.checkpoint, all));
        self.covered.append(&mut self.uncovered);
        for (writer, prepared) in self.writers.iter_mut().zip(&mut self.prepared).take(told) {
            let mut committables = std::mem::take(prepared).into_iter().peekable();
            while let Some((_, committable)) = committables.next() {
                writer.commit::<Row>(committable, last && committables.peek().is_none())?;
            }
        }
        Ok(())
    }

    fn crash(&mut self, killed: bool) -> Result {
        // A killed process doesn't clean up: its files are restored after the writers are dropped.
        if !killed {
            self.writers.clear();
            return Ok(());
        }
        for writer in &mut self.writers {
            writer.flush::<Row>()?;
        }
        let folder = self.path.parent().unwrap();
        let image = image(folder);
        self.writers.clear();
        fs::remove_dir_all(folder).unwrap();
        for (path, bytes) in image {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        fs::create_dir_all(folder).unwrap();
        Ok(())
    }

    fn step(&mut self, step: &Step) -> Result {
        match step {
            Step::Write(count) => self.write(*count),
            Step::Checkpoint(told) => self.complete(*told, false),
            Step::Aborted => self.prepare(),
            Step::Crash { killed, parallelism } => {
                self.crash(*killed)?;
                self.begin(*parallelism)
            }
        }
    }

    fn finish(&mut self) -> Result {
        for writer in &mut self.writers {
            writer.close::<Row>()?;
        }
        self.complete(usize::MAX, true)
    }

    /// Returns the records that a reader sees.
    fn visible(&self) -> Vec<u64> {
        let exists = self.path.is_file()
            || (self.path.is_dir() && !names(&self.path).iter().all(|n| n.starts_with('.')));
        if !exists {
            return Vec::new();
        }
        let read = read_all(&FileSource::csv::<Row>(&self.path), 1);
        assert_eq!(read.fault, None);
        let mut ids: Vec<_> = read.values.into_iter().map(|row| row.id).collect();
        ids.sort_unstable();
        ids
    }

    fn hidden(&self) -> Vec<String> {
        let folder = if self.single { self.path.parent().unwrap() } else { &self.path };
        names(folder).into_iter().filter(|name| name.starts_with('.')).collect()
    }
}

/// Returns all files below a folder with their content.
fn image(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.append(&mut image(&path));
        } else {
            files.push((path.clone(), fs::read(&path).unwrap()));
        }
    }
    files
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn records_that_complete_checkpoints_cover_are_visible_once(
        steps in steps(),
        single: bool,
        roll in prop::sample::select(vec![2, u64::MAX]),
        die_at_last: bool,
    ) {
        let folder = folder(&[]);
        fs::create_dir(folder.path().join("out")).unwrap();
        let mut job = Job::start(folder.path().join("out/put"), single, roll).unwrap();
        for step in &steps {
            job.step(step).unwrap();
            let visible = job.visible();
            prop_assert!(visible.iter().all(|id| job.covered.contains(id)), "{visible:?}");
            if single {
                prop_assert!(visible.is_empty(), "before its end");
            }
        }
        job.finish().unwrap();
        prop_assert_eq!(job.visible(), job.covered.clone());
        prop_assert_eq!(job.hidden(), [""; 0]);
        if die_at_last {
            // The process died before it could acknowledge the last commit: it is repeated.
            job.step(&Step::Crash { killed: true, parallelism: 3 }).unwrap();
            job.finish().unwrap();
            job.crash(false).unwrap();
            prop_assert_eq!(job.visible(), job.covered.clone());
            prop_assert_eq!(job.hidden(), [""; 0]);
        }
    }
}

#[test]
fn a_single_file_continues_after_a_savepoint_without_a_second_header() {
    let folder = folder(&[]);
    let mut job = Job::start(folder.path().join("out.csv"), true, u64::MAX).unwrap();
    job.write(2).unwrap();
    // Stopped with a savepoint: the last checkpoint, but not the end of the input.
    job.complete(1, true).unwrap();
    job.crash(false).unwrap();
    assert_eq!(names(folder.path()), [".out.csv.inprogress"]);
    job.begin(1).unwrap();
    job.write(1).unwrap();
    job.finish().unwrap();
    assert_eq!(names(folder.path()), ["out.csv"]);
    let text = fs::read_to_string(folder.path().join("out.csv")).unwrap();
    assert_eq!(text, "id,name\n0,x\n1,x\n2,x\n");
}

#[test]
fn a_job_without_checkpoints_continues_the_output_of_a_savepoint() {
    for single in [false, true] {
        let folder = folder(&[]);
        let mut job = Job::start(folder.path().join("out"), single, u64::MAX).unwrap();
        job.write(2).unwrap();
        job.complete(1, true).unwrap();
        job.crash(false).unwrap();
        let (checkpoint, committables) = job.complete.clone().unwrap();
        let committables = committables.into_iter().map(|(_, bytes)| bytes);
        let committables: Vec<_> = committables.collect();
        // The first run is aborted and must leave the files of the savepoint. The second one runs to its end.
        for closes in [false, true] {
            let begun = recover::<Row, _>(&job.sink, Some(committables.clone())).unwrap();
            let attempt =
                Attempt { checkpointed: false, begun, ..Attempt::after(checkpoint, Vec::new()) };
            let mut writing = Writing::begin::<Row, _>(&job.sink, 0, 1, &attempt).unwrap();
            assert!(SinkWriter::<Row>::two_phase(&mut writing.writer).is_none());
            writing.write(row(job.next, "x")).unwrap();
            writing.flush::<Row>().unwrap();
            if closes {
                writing.close::<Row>().unwrap();
            }
        }
        let expected = [job.covered.clone(), vec![job.next]].concat();
        assert_eq!(job.visible(), expected, "single: {single}");
        assert_eq!(job.hidden(), [""; 0]);
    }
}

#[test]
fn missing_output_of_a_checkpoint_is_reported() {
    for single in [false, true] {
        let folder = folder(&[]);
        let mut job = Job::start(folder.path().join("out"), single, u64::MAX).unwrap();
        job.write(1).unwrap();
        job.complete(0, false).unwrap();
        job.crash(false).unwrap();
        for name in job.hidden() {
            let _ = fs::remove_file(folder.path().join(&name));
            let _ = fs::remove_file(folder.path().join("out").join(&name));
        }
        let error = job.begin(1).unwrap_err().to_string();
        assert!(error.contains("output that a checkpoint covers is gone"), "{error}");
    }
}

#[test]
fn part_names_tell_subtask_attempt_and_number() {
    let folder = folder(&[]);
    let mut job = Job::start(folder.path().join("out"), false, 2).unwrap();
    job.complete(2, false).unwrap();
    job.write(3).unwrap();
    job.complete(2, false).unwrap();
    job.complete(2, false).unwrap();
    job.step(&Step::Crash { killed: true, parallelism: 1 }).unwrap();
    job.write(1).unwrap();
    job.finish().unwrap();
    let want = ["part-0-0-0", "part-0-0-1", "part-0-3-0", "part-1-0-0", "part-1-0-1"];
    let got = names(&folder.path().join("out"));
    // Each name ends with a random number.
    let numbers = got.iter().map(|name| &name[..name.len() - "-0123abcd".len()]);
    assert_eq!(numbers.collect::<Vec<_>>(), want);
}

#[test]
fn output_of_another_job_is_never_committed() {
    for (single, ended) in [(false, false), (true, false), (true, true)] {
        let folder = folder(&[]);
        let path = folder.path().join("out");
        let mut job = Job::start(path.clone(), single, u64::MAX).unwrap();
        job.write(3).unwrap();
        if ended {
            job.writers[0].close::<Row>().unwrap();
        }
        // The process is killed between the checkpoint and the commit.
        job.complete(0, ended).unwrap();
        job.crash(true).unwrap();
        let mut other = Job::start(path, single, u64::MAX).unwrap();
        other.next = 500;
        other.write(5).unwrap();
        other.finish().unwrap();
        other.crash(false).unwrap();
        let error = job.begin(1).unwrap_err().to_string();
        let want = if ended { "was written by another job since" } else { "is gone" };
        assert!(error.contains(want), "{error}");
    }
}

#[test]
fn a_start_without_a_checkpoint_deletes_the_parts_of_earlier_runs() {
    let folder = folder(&[
        ("part-0-0-0", b"old"),
        (".part-1-4-0.inprogress", b"old"),
        ("part-0-0-1-0123abcd", b"old"),
        ("part-0-1", b"old"),
    ]);
    let mut job = Job::start(folder.path().to_owned(), false, u64::MAX).unwrap();
    assert_eq!(names(folder.path()), [""; 0]);
    job.finish().unwrap();
    assert_eq!(names(folder.path()), [""; 0]);
}

#[test]
fn a_part_that_an_older_run_deletes_meanwhile_counts_as_removed() {
    let folder = folder(&[]);
    let hidden = folder.path().join(".part-0-4-0-0123abcd.inprogress");
    // Like such a part, a dangling link is listed but can't be opened.
    std::os::unix::fs::symlink("nothing", &hidden).unwrap();
    let mut job = Job::start(folder.path().to_owned(), false, u64::MAX).unwrap();
    assert_eq!(names(folder.path()), [""; 0]);
    remove(&hidden).unwrap();
    job.finish().unwrap();
}

/// Failpoints would hit the other tests in this process, so this test runs in a separate process.
#[cfg(feature = "failpoints")]
#[test]
fn a_failure_before_and_after_each_sync_and_rename_changes_nothing() {
    let alone = concat!(module_path!(), "::fails_at_each_point_in_turn");
    let (_, alone) = alone.split_once("::").unwrap();
    let ended = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", alone, "--ignored", "--nocapture"])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{told}");
    assert!(told.contains("1 passed"), "test {alone} not found: {told}");
}

/// Fails once at each failpoint in turn, and restores the last checkpoint.
#[cfg(feature = "failpoints")]
#[test]
#[ignore = "it is started by the test beside it"]
fn fails_at_each_point_in_turn() {
    let points = ["write", "sync", "rename", "sync_folder", "remove", "truncate"];
    let scenario = fail::FailScenario::setup();
    for (single, roll) in [(false, 2), (false, u64::MAX), (true, u64::MAX)] {
        for point in points
            .iter()
            .flat_map(|p| [format!("file_sink::before_{p}"), format!("file_sink::after_{p}")])
        {
            for nth in 0..6 {
                let folder = folder(&[]);
                let mut job = Job::start(folder.path().join("out"), single, roll).unwrap();
                job.sink = std::mem::replace(&mut job.sink, FileSink::csv("")).sync(true);
                job.crash(false).unwrap();
                job.begin(2).unwrap();
                fail::cfg(&point, &format!("{nth}*off->1*return->off")).unwrap();
                let steps = [
                    Step::Write(3),
                    Step::Checkpoint(1),
                    Step::Write(1),
                    Step::Aborted,
                    Step::Crash { killed: true, parallelism: 3 },
                    Step::Write(2),
                    Step::Checkpoint(3),
                ];
                for step in &steps {
                    while let Err(error) = job.step(step) {
                        assert!(error.to_string().contains("failpoint"), "{error}");
                        job.crash(false).unwrap();
                        while job.begin(2).is_err() {}
                    }
                }
                while job.finish().is_err() {
                    job.crash(false).unwrap();
                    while job.begin(2).is_err() {}
                }
                job.crash(false).unwrap();
                assert_eq!(job.visible(), job.covered, "{point} {nth}");
                assert_eq!(job.hidden(), [""; 0], "{point} {nth}");
                fail::remove(&point);
            }
        }
    }
    scenario.teardown();
}
