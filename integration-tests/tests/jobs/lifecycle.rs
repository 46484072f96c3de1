//! Begins and ends of jobs, whatever user code does: with one root cause and nothing left behind.

use integration_tests::until;
use serde::{Deserialize, Serialize};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};
use tidegate::ErrorKind;
use tidegate::actors::checkpoint_storage::LocalStorage;
use tidegate::actors::checkpointing::Checkpointing;
use tidegate::actors::supervisor::SupervisionTimeouts;
use tidegate::connectors::BlackHole;
use tidegate::engine::checkpoint::CheckpointSettings;
use tidegate::engine::sink::{LockContext, OutputLock};
use tidegate::operator::{Collector, OpenContext, Operator, Sink, SinkWriter, StateVisitor};
use tidegate::prelude::*;

/// The names of this process's threads that belong to jobs.
fn job_threads() -> Vec<String> {
    let tasks = std::fs::read_dir("/proc/self/task").expect("Linux lists threads");
    let names =
        tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    let ours =
        |name: &String| ["tidegate", "arbiter", "actix"].iter().any(|part| name.contains(part));
    names.map(|name| name.trim().to_owned()).filter(ours).collect()
}

fn impatient(parallelism: u32, turn_ms: u64) -> StreamEnv {
    let mut env = StreamEnv::with_parallelism(parallelism);
    let (turn, stop) = (Duration::from_millis(turn_ms), Duration::from_millis(300));
    env.run_settings_mut().patience = SupervisionTimeouts { turn, stop };
    env.run_settings_mut().cores = 2;
    env
}

fn endless() -> Generator<impl Fn(u64) -> u64 + Send + Sync + 'static> {
    Generator::unbounded(|n| n)
}

#[test]
fn a_loop_without_end_is_named_in_time() {
    let release = Arc::new(AtomicBool::new(false));
    let released = release.clone();
    let env = impatient(2, 300);
    env.source("numbers", endless())
        .map(move |n| {
            while n == 5000 && !released.load(SeqCst) {
                std::hint::spin_loop();
            }
            n
        })
        .name("spins")
        .sink("out", BlackHole);
    let began = Instant::now();
    let error = env.execute("loops").expect_err("the job is given up");
    let took = began.elapsed();
    release.store(true, SeqCst);
    let text = error.to_string();
    assert!(text.contains("spins") && text.contains("has not returned for 0."), "{text}");
    assert!(text.contains("did not stop: numbers [0]"), "{text}");
    assert!(took < Duration::from_secs(3), "{took:?}");
    until("the thread is free again", || job_threads().is_empty());
}

#[test]
fn a_loop_while_opening_is_seen_too() {
    #[derive(Clone)]
    struct OpensForEver(Arc<AtomicBool>);
    impl Operator<u64> for OpensForEver {
        type Out = u64;
        fn open(&mut self, _: &mut OpenContext<'_>) -> Result {
            while !self.0.load(SeqCst) {
                std::hint::spin_loop();
            }
            Ok(())
        }
        fn process<C: Collector<u64>>(&mut self, at: Timestamp, n: u64, out: &mut C) -> Result {
            out.collect(at, n)
        }

        fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
            Ok(())
        }
    }
    let release = Arc::new(AtomicBool::new(false));
    let env = impatient(1, 300);
    let stream = env.source("numbers", Generator::new(10, |n| n));
    stream.operate("opens", OpensForEver(release.clone())).sink("out", BlackHole);
    let text = env.execute("opens").expect_err("the job is given up").to_string();
    release.store(true, SeqCst);
    assert!(text.contains("opens") && text.contains("has not returned"), "{text}");
    until("the thread is free again", || job_threads().is_empty());
}

#[test]
fn a_loop_at_a_barrier_is_seen_too() {
    struct FlushesForEver(Arc<AtomicBool>);
    impl Sink<u64> for FlushesForEver {
        type Writer = FlushesForEver;
        fn open(&self, _: &mut OpenContext<'_>) -> Result<FlushesForEver> {
            Ok(FlushesForEver(self.0.clone()))
        }
    }
    impl SinkWriter<u64> for FlushesForEver {
        fn write(&mut self, _: Timestamp, _: u64) -> Result {
            Ok(())
        }
        fn flush(&mut self) -> Result {
            while !self.0.load(SeqCst) {
                std::hint::spin_loop();
            }
            Ok(())
        }
    }
    let release = Arc::new(AtomicBool::new(false));
    let folder = tempfile::tempdir().expect("there is room for files");
    let mut env = impatient(1, 300);
    let storage = Arc::new(LocalStorage::new(folder.path()));
    env.run_settings_mut().checkpointing = Some(Checkpointing::new(storage));
    env.settings_mut().checkpoints = Some(CheckpointSettings::every(Duration::from_millis(20)));
    env.source("numbers", endless()).sink("flushes", FlushesForEver(release.clone()));
    let job = env.start("flushes").expect("it starts");
    until("the job is given up", || job.ended());
    let text = job.wait().expect_err("the job is given up").to_string();
    release.store(true, SeqCst);
    assert!(text.contains("has not returned"), "{text}");
    until("the thread is free again", || job_threads().is_empty());
}

#[test]
fn a_job_whose_thread_panics_has_ended() {
    struct PanicsWhenUnlocked;
    impl Drop for PanicsWhenUnlocked {
        fn drop(&mut self) {
            panic!("unlocked badly");
        }
    }
    struct Locks;
    impl Sink<u64> for Locks {
        type Writer = Locks;
        fn lock(&self, _: &LockContext<'_>) -> Result<Option<OutputLock>> {
            Ok(Some(Box::new(PanicsWhenUnlocked)))
        }
        fn open(&self, _: &mut OpenContext<'_>) -> Result<Locks> {
            Ok(Locks)
        }
    }
    impl SinkWriter<u64> for Locks {
        fn write(&mut self, _: Timestamp, _: u64) -> Result {
            Ok(())
        }
    }
    let env = impatient(1, 60_000);
    env.source("numbers", Generator::new(10, |n| n)).sink("locks", Locks);
    let job = env.start("locks").expect("it starts");
    until("it has ended", || job.ended());
    let text = job.wait().expect_err("its thread panicked").to_string();
    assert!(text.contains("the thread of the job panicked"), "{text}");
}

#[test]
fn a_panic_leaves_no_thread_behind() {
    let env = impatient(4, 60_000);
    env.source("numbers", endless())
        .key_by(|n| *n % 100)
        .fold(0u64, |count, _, n| {
            assert!(n < 50_000, "too many");
            *count += 1;
            *count
        })
        .sink("out", BlackHole);
    let text = env.execute("panics").expect_err("the job fails").to_string();
    assert!(text.contains("too many") && text.contains("'fold'"), "{text}");
    until("no thread is left", || job_threads().is_empty());
}

#[test]
fn cancelling_ends_a_job_without_end() {
    let env = impatient(2, 60_000);
    env.source("numbers", endless()).rebalance().map(|n| n).sink("out", BlackHole);
    let job = env.start("endless").expect("it starts");
    until("it reads", || job.stats().snapshot().iter().any(|s| s.records_in > 0));
    assert!(!job.ended());
    let began = Instant::now();
    job.cancel();
    let error = job.wait().expect_err("it was cancelled");
    assert_eq!(error.kind(), ErrorKind::Cancelled);
    assert_eq!(error.to_string(), "job 'endless' was cancelled");
    assert!(began.elapsed() < Duration::from_secs(2));
    until("no thread is left", || job_threads().is_empty());
}

#[test]
fn cancelling_a_job_that_is_stuck_says_where_and_returns() {
    let (inside, release) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
    let (entered, released) = (inside.clone(), release.clone());
    let env = impatient(1, 60_000);
    let spin = move |n| {
        entered.store(true, SeqCst);
        while !released.load(SeqCst) {
            std::hint::spin_loop();
        }
        n
    };
    env.source("numbers", endless()).map(spin).sink("out", BlackHole);
    let job = env.start("stuck").expect("it starts");
    until("it spins", || inside.load(SeqCst));
    job.cancel();
    let text = job.wait().expect_err("it was cancelled").to_string();
    release.store(true, SeqCst);
    assert_eq!(text, "job 'stuck' was cancelled; these subtasks did not stop: numbers [0]");
    until("the thread is free again", || job_threads().is_empty());
}

static HAS_FAILED: AtomicBool = AtomicBool::new(false);

/// State that takes a millisecond to free after the failure.
#[derive(Clone, Serialize, Deserialize)]
struct Heavy(u8);

impl Drop for Heavy {
    fn drop(&mut self) {
        if HAS_FAILED.load(SeqCst) {
            tidegate::actors::pause::pause(Duration::from_millis(1));
        }
    }
}

#[test]
fn a_subtask_that_frees_large_state_is_not_stuck() {
    let mut env = StreamEnv::with_parallelism(1);
    let (turn, stop) = (Duration::from_secs(2), Duration::from_secs(1));
    env.run_settings_mut().patience = SupervisionTimeouts { turn, stop };
    let numbers = env.source("numbers", endless()).key_by(|n| *n);
    let count = |_: &mut Heavy, _: &u64, n: u64| n;
    let fail = |n: u64| {
        if n == 4_000 {
            HAS_FAILED.store(true, SeqCst);
            panic!("it has enough state");
        }
    };
    numbers.fold(Heavy(0), count).map(fail).sink("nowhere", BlackHole);

    let text = env.execute("heavy").expect_err("it fails").to_string();
    assert!(text.contains("it has enough state") && !text.contains("did not stop"), "{text}");
}

#[test]
fn two_failures_have_one_root_cause() {
    let failed = Arc::new(AtomicUsize::new(0));
    let count = failed.clone();
    let env = impatient(2, 60_000);
    let fail = move |n| -> u64 { panic!("failure {} on {n}", count.fetch_add(1, SeqCst)) };
    env.source("numbers", endless()).map(fail).name("fails").sink("out", BlackHole);
    let text = env.execute("two").expect_err("the job fails").to_string();
    assert_eq!(text.matches("failure ").count(), 1, "{text}");
    assert!(text.starts_with("job 'two' failed: operator 'fails': panicked at "), "{text}");
    assert!(failed.load(SeqCst) <= 2);
}

#[derive(Clone)]
struct PanicsWhenDropped {
    opened: bool,
    fails: bool,
}

impl Drop for PanicsWhenDropped {
    fn drop(&mut self) {
        assert!(!self.opened, "dropped badly");
    }
}

impl Operator<u64> for PanicsWhenDropped {
    type Out = u64;
    fn open(&mut self, _: &mut OpenContext<'_>) -> Result {
        self.opened = true;
        Ok(())
    }
    fn process<C: Collector<u64>>(&mut self, at: Timestamp, n: u64, out: &mut C) -> Result {
        if self.fails { Err(Error::user("the first cause")) } else { out.collect(at, n) }
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}

#[test]
fn a_panic_in_drop_fails_the_job_and_hides_no_earlier_cause() {
    for (fails, wanted) in [(false, "dropped badly"), (true, "the first cause")] {
        let env = impatient(2, 60_000);
        let numbers = env.source("numbers", Generator::new(10_000, |n| n));
        let operator = PanicsWhenDropped { opened: false, fails };
        numbers.operate("drops", operator).sink("out", BlackHole);
        let text = env.execute("drops").expect_err("the job fails").to_string();
        assert!(text.contains(wanted) && text.contains("drops"), "{text}");
        until("no thread is left", || job_threads().is_empty());
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct PanickyKey(u64);

impl Hash for PanickyKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        assert!(self.0 != 7_777, "this key can't be hashed");
        self.0.hash(state);
    }
}

#[test]
fn a_key_that_panics_while_it_is_hashed_fails_its_job_alone() {
    let env = impatient(2, 60_000);
    env.source("numbers", endless())
        .key_by(|n| PanickyKey(*n))
        .fold(0u64, |count, _, _| {
            *count += 1;
            *count
        })
        .sink("out", BlackHole);
    let text = env.execute("hashes").expect_err("the job fails").to_string();
    assert!(text.contains("this key can't be hashed"), "{text}");
    assert!(text.contains("generated record 7777"), "{text}");
    until("no thread is left", || job_threads().is_empty());

    let env = impatient(2, 60_000);
    let out = Collect::new();
    env.source("numbers", Generator::new(100, |n| n)).sink("out", out.clone());
    env.execute("after it").expect("another job is none the worse");
    assert_eq!(out.values().len(), 100);
}

#[test]
fn a_job_runs_inside_of_a_runtime_that_is_there() {
    let run = || {
        let env = impatient(2, 60_000);
        let out = Collect::new();
        env.source("numbers", Generator::new(1_000, |n| n))
            .rebalance()
            .map(|n| n)
            .sink("out", out.clone());
        env.execute("inside").expect("the job runs");
        out.values().len()
    };
    assert_eq!(actix::System::new().block_on(async { run() }), 1_000);
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    assert_eq!(runtime.block_on(async { run() }), 1_000);
}
