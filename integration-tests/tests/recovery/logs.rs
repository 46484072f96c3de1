//! Jobs whose checkpoints have logs of changes and embedded snapshots: through failures, in the tools, with damaged files, and
//! from golden copies.

use integration_tests::processes::{Ended, command, root, run_command};
use integration_tests::rationed::Rationed;
use integration_tests::{golden, until};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use tidegate::RunningJob;
use tidegate::checkpoint::{
    CheckpointSettings, Checkpointing, LocalStorage, RestartStrategy, Restore, SavepointKind,
};
use tidegate::connectors::Collect;
use tidegate::engine::checkpoint::{CheckpointMetadata, latest};
use tidegate::prelude::*;
use tidegate::state::{RocksDbSettings, StateBackend};

const KEYS: u64 = 1_000;
const RECORDS: u64 = 400;
const RECORDS_PER_CHECKPOINT: usize = 10;

/// The time of the first timer and of the end of the first window. So all output comes at the end of the input.
const END_MS: i64 = 1_000_000;

/// The keyed states, as the tools name them.
const STATES: [&str; 3] = ["visits/$event timers", "visits/counts", "windows/slices"];

type Visit = (String, u64);

/// Counts the visits of a key, and moves its timer with each. The third one removes the key.
#[derive(Clone)]
struct CountVisits;

impl KeyedProcessFunction<String, Visit> for CountVisits {
    type Out = String;
    type State = ValueState<String, i64>;

    fn open(
        &mut self,
        states: &mut KeyedStates<String>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.value("counts")
    }

    fn process<C: Collector<String>>(
        &mut self,
        counts: &mut Self::State,
        cx: &ProcessContext<'_, String>,
        _: Visit,
        _: &mut C,
    ) -> Result {
        let count = counts.get(cx).unwrap_or(0) + 1;
        cx.delete_event_timer(Timestamp(END_MS + count - 1));
        if count == 3 {
            counts.clear(cx);
        } else {
            counts.set(cx, count);
            cx.register_event_timer(Timestamp(END_MS + count));
        }
        Ok(())
    }

    fn on_timer<C: Collector<String>>(
        &mut self,
        counts: &mut Self::State,
        cx: &TimerContext<'_, String>,
        at: Timestamp,
        out: &mut C,
    ) -> Result {
        out.collect(at, format!("{} {} {:?}", cx.key().trim(), at.0, counts.get(cx)))
    }
}

/// One start of the job.
#[derive(Clone, Copy, Debug)]
struct Run {
    parallelism: u32,
    key_width: usize,
    spills: bool,
    logs_changes: bool,
    ration: usize,
    fails_at: u64,
}

/// Has such long keys that each of two subtasks has logs.
const RUN: Run = Run {
    parallelism: 2,
    key_width: 180,
    spills: false,
    logs_changes: true,
    ration: RECORDS_PER_CHECKPOINT,
    fails_at: RECORDS,
};

/// Has so little state that the metadata holds it.
const SMALL_RUN: Run = Run { key_width: 1, ..RUN };

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Folder(tempfile::tempdir().expect("a folder"))
    }

    fn checkpoints(&self) -> PathBuf {
        self.0.path().join("checkpoints")
    }

    fn create_env(&self, run: Run) -> StreamEnv {
        let mut env = StreamEnv::with_parallelism(run.parallelism);
        let state_dir = self.0.path().join("state");
        env.settings_mut().state = match run.spills {
            true => StateBackend::RocksDb(RocksDbSettings { state_dir, ..Default::default() }),
            false => StateBackend::Memory,
        };
        let often = CheckpointSettings::every(Duration::from_millis(5));
        env.settings_mut().checkpoints = Some(CheckpointSettings { retained: 1, ..often });

        let mut checkpointing = Checkpointing::new(Arc::new(LocalStorage::new(self.checkpoints())));
        checkpointing.restart = RestartStrategy::None;
        checkpointing.restore = Restore::Latest;
        checkpointing.retention.grace = Duration::ZERO;
        checkpointing.logs_changes = run.logs_changes;
        env.run_settings_mut().checkpointing = Some(checkpointing);
        env
    }

    fn start(&self, run: Run, output: &Collect<String>) -> RunningJob {
        let env = self.create_env(run);
        let (for_counts, for_windows) = env
            .source("numbers", Rationed(Generator::new(RECORDS, |n| n), run.ration))
            .parallelism(1)
            .uid("numbers")
            .watermarks(WatermarkStrategy::monotonous().timestamps(|n: &u64| *n as i64))
            .flat_map(move |n| {
                assert_ne!(n, run.fails_at, "a planned failure");
                let keys = if n == 0 { 0..KEYS } else { n * n % 97..n * n % 97 + 1 };
                keys.map(move |key| (format!("{key:>0$}", run.key_width), n))
            })
            .fork();

        let counts = for_counts.key_by(|(key, _)| key.clone()).process(CountVisits).uid("visits");
        counts.sink("counts", output.clone());
        for_windows
            .key_by(|(key, _)| key.clone())
            .window(Tumbling::event_time(Duration::from_millis(END_MS as u64)))
            .count()
            .uid("windows")
            .map(|window| format!("{} {}", window.key.trim(), window.value))
            .sink("windowed", output.clone());
        env.start("logs").expect("it starts")
    }

    /// Returns the sorted output.
    fn run(&self, run: Run) -> Result<Vec<String>, String> {
        let output = Collect::new();
        self.start(run, &output).wait().map_err(|error| error.to_string())?;

        let mut lines = output.values();
        lines.sort_unstable();
        Ok(lines)
    }

    /// Runs the job until a record. Returns its newest checkpoint.
    fn fail_at(&self, fails_at: u64, run: Run) -> CheckpointMetadata {
        let error = self.run(Run { fails_at, ..run }).expect_err("it fails");
        assert!(error.contains("a planned failure"), "{error}");
        latest(&LocalStorage::new(self.checkpoints())).expect("it is whole").metadata
    }

    fn assert_ends_well(&self, run: Run) {
        let expected = Folder::new().run(Run { ration: usize::MAX, logs_changes: false, ..RUN });
        assert!(expected.as_ref().is_ok_and(|lines| lines.len() > KEYS as usize), "{expected:?}");
        assert_eq!(self.run(Run { ration: usize::MAX, ..run }), expected);
    }
}

fn tidegate(words: [&str; 2], folder: &Path, more: &[&str]) -> Ended {
    run_command(Command::new(command()).args(words).arg(folder).args(more))
}

/// Returns the paths of the states that have logs, as the tools name them.
fn logged_states(metadata: &CheckpointMetadata) -> Vec<String> {
    let mut paths = Vec::new();
    for operator in metadata.subtasks.iter().flat_map(|subtask| &subtask.index.operators) {
        for state in &operator.states {
            if state.data.shared().iter().any(|shared| shared.file.is_log()) {
                paths.push(format!("{}/{}", operator.uid, state.name));
            }
        }
    }

    paths.sort();
    paths.dedup();
    paths
}

#[test]
fn values_timers_and_windows_resume_from_logs_at_any_parallelism_and_in_either_backend() {
    let folder = Folder::new();
    for (fails_at, parallelism, spills) in
        [(120, 2, false), (200, 1, false), (280, 3, true), (340, 2, true)]
    {
        let newest = folder.fail_at(fails_at, Run { parallelism, spills, ..RUN });
        assert_eq!(logged_states(&newest).len(), 3, "at {fails_at}");
    }

    let newest = folder.fail_at(380, Run { spills: true, logs_changes: false, ..RUN });
    assert_eq!(newest.min_reader_version, 2);
    folder.assert_ends_well(Run { spills: true, ..RUN });
}

#[test]
fn small_states_resume_from_the_metadata_at_any_parallelism() {
    let folder = Folder::new();
    for (fails_at, parallelism) in [(120, 2), (200, 1), (280, 3)] {
        let newest = folder.fail_at(fails_at, Run { parallelism, ..SMALL_RUN });
        assert_eq!(newest.file_count(), 1, "at {fails_at}");
    }

    let newest = folder.fail_at(340, Run { logs_changes: false, ..SMALL_RUN });
    assert_eq!((newest.file_count(), newest.min_reader_version), (newest.subtasks.len(), 1));
    folder.assert_ends_well(SMALL_RUN);
}

#[test]
fn the_tools_count_embedded_state_and_do_not_print_it() {
    let folder = Folder::new();
    let newest = folder.fail_at(60, SMALL_RUN);
    let print = |action, more| tidegate(["checkpoint", action], &folder.checkpoints(), more).well();

    assert!(print("inspect", &[]).contains("in _metadata"));
    assert!(print("inspect", &["--json"]).contains("\"embedded\": true"));
    let listed = print("list", &["--json"]);
    assert!(listed.contains(&format!("\"bytes\": {}", newest.bytes())), "{listed}");
}

#[test]
fn the_tools_find_the_same_entries_in_a_log_or_the_metadata_as_in_a_savepoint() {
    for (run, logs) in [(RUN, 3), (Run { spills: true, ..RUN }, 3), (SMALL_RUN, 0)] {
        let folder = Folder::new();
        let newest = folder.fail_at(150, run);
        assert_eq!(logged_states(&newest).len(), logs);
        let export = |saved: &Path| {
            let exports =
                STATES.iter().map(|state| tidegate(["state", "export"], saved, &[state]).well());
            let mut rows: Vec<String> =
                exports.collect::<String>().lines().map(str::to_owned).collect();
            rows.sort_unstable();
            rows
        };
        let logged = export(&folder.checkpoints());
        assert!(logged.len() > 2 * KEYS as usize);
        tidegate(["checkpoint", "verify"], &folder.checkpoints(), &[]).well();

        let resting = folder.start(Run { ration: 0, ..run }, &Collect::new());
        until("a checkpoint", || resting.telemetry().checkpoints.latest().counts.completed > 0);
        let savepoint = resting.take_savepoint(SavepointKind::Stop, None).expect("a savepoint");
        resting.wait().expect("it stops");
        assert!(!Path::new(&savepoint).join("shared").exists());
        assert!(export(savepoint.as_ref()) == logged, "{run:?}");
    }
}

#[test]
fn a_torn_end_is_ignored_and_a_short_or_missing_file_is_named() {
    let folder = Folder::new();
    let newest = folder.fail_at(60, RUN);
    let named = newest.shared.last().expect("it has logs");
    let path = folder.checkpoints().join(&named.path);
    let bytes = fs::read(&path).expect("it exists");
    let verify = || tidegate(["checkpoint", "verify"], &folder.checkpoints(), &[]);

    let assert_named = || {
        let error = folder.run(RUN).expect_err("it is damaged");
        assert!(error.contains(&named.path), "{error}");
        let report = verify().stdout;
        assert!(report.contains(&format!("DAMAGED  {}", path.display())), "{report}");
    };
    fs::write(&path, &bytes[..named.length as usize - 1]).expect("it is ours");
    assert_named();
    fs::remove_file(&path).expect("it is ours");
    assert_named();

    fs::write(&path, [&bytes[..], b"half a piece"].concat()).expect("it is ours");
    verify().well();
    folder.assert_ends_well(RUN);
}

#[test]
fn a_job_gets_over_a_full_disk_in_the_middle_of_its_logs() {
    let folder = Folder::new();
    fail::cfg("storage::before_append", "4*off->1*return(full)").expect("a failpoint");

    let job = folder.start(Run { fails_at: 150, ..RUN }, &Collect::new());
    until("the planned failure", || job.ended());
    fail::remove("storage::before_append");
    assert!(job.telemetry().checkpoints.latest().counts.failed > 0);
    let error = job.wait().expect_err("it fails").to_string();
    assert!(error.contains("a planned failure"), "{error}");
    folder.assert_ends_well(RUN);
}

/// Checks that a job resumes after damage to its logs while it had no input. `damage` waits until they are replaced.
fn assert_resting_job_survives(damage: impl FnOnce(&Folder)) {
    let folder = Folder::new();
    folder.fail_at(30, RUN);
    let resting = folder.start(Run { ration: 0, ..RUN }, &Collect::new());
    until("logs of this run", || resting.telemetry().checkpoints.latest().counts.completed > 2);

    damage(&folder);

    resting.cancel();
    resting.wait().expect_err("it was cancelled");
    folder.assert_ends_well(Run { fails_at: 0, ..RUN });
}

#[test]
fn a_resting_job_replaces_a_log_that_was_deleted() {
    assert_resting_job_survives(|folder| {
        let shared = folder.checkpoints().join("shared");
        fs::rename(&shared, folder.0.path().join("gone")).expect("it exists");
        until("new logs", || shared.exists());
    });
}

#[test]
fn a_resting_job_replaces_a_log_that_was_cut_short() {
    assert_resting_job_survives(|folder| {
        // The job may delete a checkpoint while it is read.
        let storage = LocalStorage::new(folder.checkpoints());
        let mut logs = Vec::new();
        let mut wait_for_logs_without = |lost: &str| {
            until("other logs", || {
                logs = latest(&storage).map(|loaded| loaded.metadata.shared).unwrap_or_default();
                !logs.is_empty() && logs.iter().all(|log| log.path != lost)
            });
            logs[0].path.clone()
        };

        let cut = wait_for_logs_without("");
        fs::write(folder.checkpoints().join(&cut), "").expect("it is cut");
        wait_for_logs_without(&cut);
    });
}

#[test]
fn golden_logs_resume() {
    resume_golden("logs");
}

#[test]
fn the_logs_of_version_0_1_2_resume() {
    resume_golden("logs-0.1.2");
}

fn resume_golden(golden: &str) {
    let spilling = Run { spills: true, ..RUN };
    for (name, run, logs) in
        [("memory", RUN, 3), ("rocksdb", spilling, 3), ("embedded", SMALL_RUN, 0)]
    {
        let stored = root().join("integration-tests/tests/golden").join(golden).join(name);
        if !stored.exists() && std::env::var_os("TIDEGATE_GOLDEN").is_some() {
            let folder = Folder::new();
            // A single subtask embeds nothing.
            folder.fail_at(80, Run { parallelism: if logs > 0 { 1 } else { 2 }, ..run });
            golden::copy(&folder.checkpoints(), &stored);
        }

        let folder = Folder::new();
        golden::copy(&stored, &folder.checkpoints());
        let saved = latest(&LocalStorage::new(stored)).expect("it is whole");
        assert_eq!(logged_states(&saved.metadata).len(), logs);
        assert_eq!(saved.metadata.has_embedded(), logs == 0);
        // It fails if it starts from the beginning.
        folder.assert_ends_well(Run { fails_at: 0, ..run });
    }
}
