//! Logs that are rotated while they are followed: each line is read once.

use super::gzip;
use crate::files::FileSource;
use crate::kit::testing::{Attempt, Reading};
use proptest::prelude::*;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;
use tidegate_engine::source::SourceReader;

/// The way in which a log is rotated.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rotation {
    /// `app.log` becomes `app.log.1`, which becomes `app.log.2`.
    Renamed,
    /// `app.log` is copied to `app.log.1` and truncated.
    Copied,
    /// `app.log` becomes `app.log-1`, and then `app.log-1.gz`.
    Compressed,
    /// `app.log` becomes `app.log.1`, and then `app.log.2.gz`, as with the option `delaycompress` of `logrotate`.
    CompressedLater,
}

const ALL: [Rotation; 4] =
    [Rotation::Renamed, Rotation::Copied, Rotation::Compressed, Rotation::CompressedLater];

/// A program that writes a log, and the jobs that follow it.
struct Scene {
    folder: TempDir,
    /// The start of made-up modification times. Those of the file system are too coarse for fast tests.
    began: SystemTime,
    written: Vec<String>,
    read: Vec<String>,
    rotations: usize,
    source: FileSource,
    attempt: Attempt,
    readings: Vec<Reading<FileSource>>,
}

impl Scene {
    /// Follows `app.log`, or the folder that it is in.
    fn new(whole_folder: bool, parallelism: u32) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("app.log");
        File::create(&log).unwrap();
        let input = if whole_folder { folder.path().to_owned() } else { log };
        let mut scene = Scene {
            folder,
            began: SystemTime::now(),
            written: Vec::new(),
            read: Vec::new(),
            rotations: 0,
            source: FileSource::lines(input).poll_interval(Duration::from_millis(2)),
            attempt: Attempt::first(),
            readings: Vec::new(),
        };
        scene.start(parallelism);
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&mut self, lines: usize) {
        let path = self.path("app.log");
        let mut log = File::options().append(true).create(true).open(path).unwrap();
        for _ in 0..lines {
            let line = format!("line {}", self.written.len());
            writeln!(log, "{line}").unwrap();
            self.written.push(line);
        }
        log.set_modified(self.now()).unwrap();
    }

    /// Returns the made-up time: one second per written line.
    fn now(&self) -> SystemTime {
        self.began + Duration::from_secs(self.written.len() as u64)
    }

    /// Rotates all logs once.
    fn rotate(&mut self, how: Rotation) {
        self.rotations += 1;
        let log = self.path("app.log");
        if how == Rotation::Compressed {
            let name = format!("app.log-{}", self.rotations);
            fs::rename(log, self.path(&name)).unwrap();
            return self.compress(&name, &format!("{name}.gz"));
        }
        for n in (1..self.rotations).rev() {
            for suffix in ["", ".gz"] {
                let from = self.path(&format!("app.log.{n}{suffix}"));
                if from.exists() {
                    fs::rename(from, self.path(&format!("app.log.{}{suffix}", n + 1))).unwrap();
                }
            }
        }
        if how == Rotation::CompressedLater && self.path("app.log.2").exists() {
            self.compress("app.log.2", "app.log.2.gz");
        }
        if how == Rotation::Copied {
            fs::copy(&log, self.path("app.log.1")).unwrap();
            let copy = File::options().write(true).open(self.path("app.log.1"));
            copy.unwrap().set_modified(self.now()).unwrap();
            File::options().write(true).open(log).unwrap().set_len(0).unwrap();
        } else {
            fs::rename(log, self.path("app.log.1")).unwrap();
        }
    }

    fn compress(&self, from: &str, to: &str) {
        let modified = fs::metadata(self.path(from)).unwrap().modified().unwrap();
        let bytes = gzip(&fs::read(self.path(from)).unwrap());
        let mut zipped = File::create(self.path(to)).unwrap();
        zipped.write_all(&bytes).unwrap();
        zipped.set_modified(modified).unwrap();
        fs::remove_file(self.path(from)).unwrap();
    }

    fn start(&mut self, parallelism: u32) {
        let begin = |n| Reading::begin(&self.source, n, parallelism, &self.attempt).unwrap();
        self.readings = (0..parallelism).map(begin).collect();
    }

    /// Stops the job with a checkpoint.
    fn stop(&mut self) {
        let splits = self.readings.iter_mut().map(|reading| {
            self.read.extend(reading.take_records().into_iter().map(|(_, line)| line));
            reading.reader.splits().unwrap()
        });
        self.attempt = Attempt::after(self.rotations as u64 + 1, splits.collect());
        self.readings.clear();
    }

    /// Reads as many lines as were written.
    fn catch_up(&mut self) {
        let until = Instant::now() + Duration::from_secs(20);
        while self.read.len() < self.written.len() {
            assert!(Instant::now() < until, "missing: {:?}", self.missing());
            self.read_some();
        }
    }

    fn read_some(&mut self) {
        for reading in &mut self.readings {
            reading.once(3).unwrap();
            self.read.extend(reading.take_records().into_iter().map(|(_, line)| line));
        }
    }

    fn missing(&self) -> Vec<&String> {
        self.written.iter().filter(|line| !self.read.contains(line)).collect()
    }

    fn assert_each_line_once(mut self) {
        self.catch_up();
        // A line that is read twice would come in one of the next scans.
        for _ in 0..10 {
            self.readings.iter_mut().for_each(|reading| reading.once(3).unwrap());
        }
        self.stop();
        self.read.sort();
        self.written.sort();
        assert_eq!(self.read, self.written);
    }
}

#[test]
fn lines_after_a_rotation_are_read() {
    for how in ALL {
        for whole_folder in [false, true] {
            let mut scene = Scene::new(whole_folder, 1);
            for _ in 0..4 {
                scene.write(2);
                scene.catch_up();
                // These may be seen only after the rotation.
                scene.write(1);
                scene.rotate(how);
                scene.write(2);
                scene.catch_up();
            }
            scene.assert_each_line_once();
        }
    }
}

#[test]
fn rotated_logs_are_read_in_the_order_of_their_changes() {
    let mut scene = Scene::new(false, 1);
    scene.write(1);
    scene.catch_up();
    for how in [Rotation::Renamed, Rotation::Copied, Rotation::CompressedLater] {
        scene.write(20);
        scene.rotate(how);
    }
    scene.write(20);
    scene.stop();
    scene.start(1);
    scene.catch_up();
    assert_eq!(scene.read, scene.written);
}

#[test]
fn a_log_that_is_found_after_its_compressed_copy_is_not_read_again() {
    let mut scene = Scene::new(true, 1);
    scene.stop();
    scene.write(2);
    let original = scene.path("app.log-1");
    fs::rename(scene.path("app.log"), &original).unwrap();
    // The copy has the real time, which is before the made-up one of the original.
    fs::write(scene.path("app.log-1.gz"), gzip(&fs::read(&original).unwrap())).unwrap();
    scene.write(1);

    scene.start(1);
    scene.catch_up();
    fs::remove_file(original).unwrap();
    scene.assert_each_line_once();
}

#[test]
fn a_log_that_grows_does_not_wait_because_of_its_compressed_copy() {
    let mut scene = Scene::new(true, 1);
    scene.stop();
    scene.write(1);
    fs::write(scene.path("app.log.gz"), gzip(b"line 0\n")).unwrap();

    scene.start(1);
    let until = Instant::now() + Duration::from_secs(20);
    while !scene.read.iter().any(|line| line == "line 1") {
        assert!(Instant::now() < until, "only the copy is read");
        scene.write(1);
        scene.read_some();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn each_line_is_read_once_however_logs_are_rotated_and_jobs_restarted(
        whole_folder: bool,
        how in prop::sample::select(&ALL[..]),
        parallelism in 1u32..4,
        steps in prop::collection::vec((0u8..5, 1usize..5), 1..12),
    ) {
        let mut scene = Scene::new(whole_folder, parallelism);
        scene.write(1);
        scene.catch_up();
        for (step, count) in steps {
            match step {
                0 | 1 => scene.write(count),
                2 => {
                    scene.rotate(how);
                    scene.write(count);
                    // A log that is copied and truncated twice between two scans may lose lines.
                    if how == Rotation::Copied {
                        scene.catch_up();
                    }
                }
                3 => scene.catch_up(),
                _ => {
                    scene.stop();
                    scene.write(count);
                    scene.rotate(how);
                    scene.write(1);
                    scene.start(count as u32);
                    if how == Rotation::Copied {
                        scene.catch_up();
                    }
                }
            }
        }
        scene.assert_each_line_once();
    }
}
