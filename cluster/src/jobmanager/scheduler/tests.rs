//! Decisions about jobs, from a record and the reports of processes.

use super::actor::propose_all;
use super::decision_log::DecisionLog;
use super::*;
use crate::captured_log::capture;
use crate::jobmanager::state::{Heartbeat, master_key};
use crate::jobmanager::tests as fixture;
use crate::raft::{Birth, RaftSettings, Replica, WireMessage};
use crate::registry::{Handover, Member};
use std::collections::BTreeMap;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};
use tidegate_actors::cluster_client::{
    CheckpointEntry, HandoverOptions, HandoverStep, JobOrder, JobSpec, OrderAction, ProcessEnd,
    ProcessReport, TaskManagerReport,
};
use tidegate_engine::sync::Mutex;

/// The TaskManagers of a record that doesn't list them.
static NO_TASKMANAGERS: BTreeMap<String, TaskManagerRecord> = BTreeMap::new();

/// The silence after which a TaskManager is lost.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

fn state(slots: &[u32]) -> ClusterState {
    let mut state = ClusterState::default();
    for (n, slots) in slots.iter().enumerate() {
        let spec = JobSpec { slots: *slots, checkpoints: true, ..JobSpec::default() };
        let job = format!("job{n}");
        let submit = Command::Submit { job, spec, at: n as i64 };
        state.apply(submit).expect("it is new");
    }
    state
}

fn decide(state: &mut ClusterState, slots: &[(&str, u32)]) {
    decide_after(&Sessions::new(REPORT_TIMEOUT), state, slots);
}

/// Applies the decisions that follow from these sessions and slots.
fn decide_after(sessions: &Sessions, state: &mut ClusterState, slots: &[(&str, u32)]) {
    for command in view(sessions, state, slots).decide(state) {
        log_decision(&command);
        state.apply(command).expect("it fits the record");
    }
}

fn view<'a>(sessions: &'a Sessions, state: &ClusterState, slots: &[(&'a str, u32)]) -> View<'a> {
    View {
        slots: slots.iter().copied().collect(),
        has_all_reports: true,
        sessions,
        crashed: sessions.crashed(),
        counts_crashes: state.counts_crashes(),
        taskmanagers: &NO_TASKMANAGERS,
        region: None,
        now: 9,
    }
}

#[test]
fn a_job_that_needs_more_slots_waits_with_the_reason() {
    let mut state = state(&[3, 2]);
    decide(&mut state, &[("a", 2), ("b", 2)]);
    let sites = |job: &str| -> Vec<(String, u32)> {
        let workers = state.jobs[job].workers.iter();
        workers.map(|site| (site.taskmanager.clone(), site.slots)).collect()
    };
    assert_eq!(sites("job0").iter().map(|(_, slots)| slots).sum::<u32>(), 3);
    assert_eq!(sites("job1"), []);
    let waits = state.jobs["job1"].waits.clone().unwrap_or_default();
    assert_eq!(waits, "it needs 2 slots, and 1 are free on 2 TaskManagers");
}

#[test]
fn small_jobs_do_not_overtake_a_large_one_that_may_soon_fit() {
    let mut state = state(&[1, 4, 1]);
    let slots = [("a", 4)];
    decide(&mut state, &slots);
    let runs = |state: &ClusterState, job: &str| state.jobs[job].run > 0;
    assert!(runs(&state, "job0") && !runs(&state, "job1") && !runs(&state, "job2"));
    let reason = state.jobs["job2"].waits.clone().unwrap_or_default();
    assert_eq!(reason, "job job1 was submitted earlier, and waits for 4 slots");
    // The first job seems to run forever, so the second one must not block the third.
    let sessions = Sessions::new(REPORT_TIMEOUT);
    let mut later = view(&sessions, &state, &slots);
    later.now = MAX_EXPECTED_RUN_MS + 10;
    for command in later.decide(&state) {
        state.apply(command).expect("it fits the record");
    }
    assert!(!runs(&state, "job1") && runs(&state, "job2"));
}

#[test]
fn a_job_stopped_with_a_savepoint_does_not_resume_after_the_loss_of_its_master() {
    let mut state = state(&[1]);
    let id = "stop".to_owned();
    let order =
        JobOrder { id: id.clone(), action: OrderAction::Stop { folder: None, drain: false } };
    let asked = Command::Order { job: "job0".to_owned(), order, at: 1 };
    state.apply(asked).expect("the job runs");
    assert!(!state.jobs["job0"].has_stopped(), "the order has no answer");
    for order in &mut state.jobs.get_mut("job0").expect("is there").orders {
        order.answer = Some(Ok("/savepoints/1".to_owned()));
    }
    assert!(state.jobs["job0"].has_stopped());
}

#[test]
fn a_handover_is_not_rolled_back_while_its_first_checkpoint_advances() {
    let mut state = state(&[1]);
    decide(&mut state, &[("a", 1)]);
    let mut job = state.jobs["job0"].clone();
    job.handovers.current = Some(Box::new(Handover {
        is_in_place: false,
        id: "upgrade".to_owned(),
        options: HandoverOptions::default(),
        run: job.run,
        spec: job.spec.clone(),
        next: None,
        step: HandoverStep::Switched(1),
        requested: 0,
        since: 0,
    }));

    let rolls_back = |now, is_saving| {
        let mut sessions = Sessions::new(REPORT_TIMEOUT);
        let heartbeat = Heartbeat { is_saving, ..fixture::heartbeat(tokio::time::Instant::now()) };
        sessions.record_heartbeat(master_key("job0", job.run), heartbeat);
        let view = View { now, ..view(&sessions, &state, &[("a", 1)]) };
        view.roll_back("job0", &job, &mut Vec::new())
    };
    assert!(!rolls_back(60_000, false) && rolls_back(60_001, false));
    assert!(!rolls_back(3_600_000, true));
}

#[test]
fn a_job_with_a_cancel_order_ends_when_its_master_is_lost() {
    let mut state = state(&[1]);
    decide(&mut state, &[("a", 1)]);
    let order = JobOrder { id: "cancel".to_owned(), action: OrderAction::Cancel };
    let asked = Command::Order { job: "job0".to_owned(), order, at: 1 };
    state.apply(asked).expect("the job runs");
    decide(&mut state, &[("a", 1)]);
    assert!(state.jobs["job0"].end.is_none(), "its master does that");
    decide(&mut state, &[("b", 1)]);
    assert_eq!(state.jobs["job0"].status, JobStatus::Canceled);
}

#[test]
fn slots_are_assigned_once_after_the_loss_of_a_taskmanager() {
    let mut state = state(&[6, 2, 2]);
    decide(&mut state, &[("a", 4), ("b", 4)]);
    let master = state.jobs["job0"].master.clone();
    let left = if master.as_deref() == Some("a") { "b" } else { "a" };
    for _ in 0..3 {
        decide(&mut state, &[(left, 3)]);
    }
    let runs = |job: &str| state.jobs[job].waits.is_none();
    assert_eq!((runs("job0"), runs("job1"), runs("job2")), (false, true, false));
}

#[test]
fn a_lost_worker_that_fits_on_no_taskmanager_starts_another_run() {
    let mut state = state(&[4]);
    decide(&mut state, &[("a", 2), ("b", 2)]);
    let master = state.jobs["job0"].master.clone();
    let master = master.expect("it has a place");
    let now = [(master.as_str(), 2), ("c", 1), ("d", 1)];
    decide(&mut state, &now);
    assert!(state.jobs["job0"].is_replaced);
    decide(&mut state, &now);
    let job = &state.jobs["job0"];
    assert_eq!((job.run, job.workers.len()), (2, 3));
}

#[test]
fn a_lost_master_starts_another_run_and_a_lost_worker_moves() {
    let mut state = state(&[2]);
    decide(&mut state, &[("a", 1), ("b", 1)]);
    let master = state.jobs["job0"].master.clone().expect("it has a place");
    let other = if master == "a" { "b" } else { "a" };
    decide(&mut state, &[(master.as_str(), 1), ("c", 1)]);
    let job = &state.jobs["job0"];
    assert_eq!(job.run, 1);
    assert!(job.workers.iter().all(|site| site.taskmanager != other), "{:?}", job.workers);
    decide(&mut state, &[("c", 2)]);
    let job = &state.jobs["job0"];
    assert_eq!((job.run, job.master.as_deref()), (2, Some("c")));
}

/// Reports the processes of TaskManager `a`, with their ends.
fn report(sessions: &mut Sessions, processes: &[(String, Option<&str>)]) {
    let process = |(key, end): &(String, Option<&str>)| ProcessReport {
        key: key.clone(),
        end: end.map(|status| ProcessEnd {
            status: status.to_owned(),
            last_words: "stack overflow".to_owned(),
        }),
        log_bytes: 0,
        log_changed: 0,
    };
    let processes = processes.iter().map(process).collect();
    let report = TaskManagerReport { processes, ..fixture::report(&[]) };
    sessions.report("a".to_owned(), report, Instant::now().into());
}

/// A master reports that its job runs.
fn run(state: &mut ClusterState, job: &str, attempt: u32) {
    let report = Command::Report {
        job: job.to_owned(),
        run: state.jobs[job].run,
        status: JobStatus::Running,
        attempt,
        checkpoints: state.jobs[job].spec.checkpoints,
        address: Some(([127, 0, 0, 1], 7000).into()),
        call: None,
        answers: Vec::new(),
        restart: None,
        at: 9,
    };
    state.apply(report).expect("it runs");
}

#[test]
fn each_decision_and_each_change_is_logged_once() {
    let mut sessions = Sessions::new(REPORT_TIMEOUT);
    let mut state = state(&[1]);
    let mut changes = DecisionLog::default();
    let mut schedule = |sessions: &Sessions, state: &mut ClusterState, slots: &[(&str, u32)]| {
        for _ in 0..5 {
            changes.log_changes(&view(sessions, state, slots), state);
            decide_after(sessions, state, slots);
        }
    };
    let messages = capture(tracing::Level::DEBUG, || {
        schedule(&sessions, &mut state, &[]);
        schedule(&sessions, &mut state, &[("a", 4)]);
        run(&mut state, "job0", 1);
        schedule(&sessions, &mut state, &[("a", 4)]);
        let killed = Some("signal: 9 (SIGKILL)");
        report(&mut sessions, &[(master_key("job0", 1), killed)]);
        schedule(&sessions, &mut state, &[("a", 4)]);
    });
    let expected = [
        "WARN the job is waiting: it needs 1 slots, and 0 are free on 0 TaskManagers job=\"job0\"",
        "INFO starting a run of the job job=\"job0\" run=1 master=\"a\" workers=1",
        "DEBUG an attempt has started job=\"job0\" run=1 attempt=1",
        "DEBUG the job's master is lost: it ended with signal: 9 (SIGKILL): stack overflow job=\"job0\" run=1 attempt=1",
        "WARN the job restarts: the job's master on TaskManager a at 127.0.0.1 ended with signal: 9 (SIGKILL): stack overflow \
         job=\"job0\" run=2 master=\"a\" workers=1",
    ];
    assert_eq!(messages, expected);
    // Users see the reason, too.
    let losses = &state.jobs["job0"].restarts;
    let reasons: Vec<_> = losses.iter().map(|lost| (lost.run, &*lost.reason)).collect();
    let reason = "the job's master on TaskManager a at 127.0.0.1 ended with signal: 9 (SIGKILL): stack overflow";
    assert_eq!(reasons, [(1, reason)]);
}

#[test]
fn a_frozen_master_is_replaced_after_its_timeout() {
    let slots = [("a", 4)];
    for (has_reported, checkpoints, silence) in [
        (true, true, REPORT_TIMEOUT),
        (true, false, 10 * REPORT_TIMEOUT),
        (false, true, Duration::from_secs(60)),
        (false, false, Duration::from_secs(60)),
    ] {
        let mut sessions = Sessions::new(REPORT_TIMEOUT);
        let mut state = state(&[1]);
        state.jobs.get_mut("job0").expect("is there").spec.checkpoints = checkpoints;
        decide_after(&sessions, &mut state, &slots);
        if has_reported {
            run(&mut state, "job0", 1);
        }
        report(&mut sessions, &[(master_key("job0", 1), None)]);
        sessions.extend_silence(silence);
        decide_after(&sessions, &mut state, &slots);
        assert_eq!(state.jobs["job0"].run, 1, "it may only be slow");
        sessions.extend_silence(Duration::from_millis(1));
        decide_after(&sessions, &mut state, &slots);
        let job = &state.jobs["job0"];
        if checkpoints || !has_reported {
            assert_eq!((job.run, job.status), (2, JobStatus::Initializing));
            continue;
        }
        let error = job.end.as_ref().and_then(|end| end.error.as_ref());
        let error = error.expect("it can't resume").to_string();
        assert!(error.contains("has not answered for 10 s"), "{error}");
        assert!(error.contains("--checkpoint-dir"), "{error}");
    }
}

#[test]
fn a_program_that_starts_slowly_gets_more_time_in_each_run() {
    let mut sessions = Sessions::new(REPORT_TIMEOUT);
    let mut state = state(&[1]);
    decide_after(&sessions, &mut state, &[("a", 4)]);
    let job = state.jobs.get_mut("job0").expect("is there");
    (job.run, job.began) = (3, 9 + 180_000);
    job.times.insert(job.status.to_string(), 9);
    report(&mut sessions, &[(master_key("job0", 3), None)]);
    sessions.extend_silence(Duration::from_secs(180));
    decide_after(&sessions, &mut state, &[("a", 4)]);
    assert_eq!(state.jobs["job0"].run, 3);
}

#[test]
fn a_silent_master_is_kept_by_a_new_leader_and_by_one_without_its_taskmanager() {
    let mut sessions = Sessions::new(REPORT_TIMEOUT);
    let mut state = state(&[1]);
    decide_after(&sessions, &mut state, &[("a", 4)]);
    run(&mut state, "job0", 1);
    report(&mut sessions, &[(master_key("job0", 1), None)]);
    sessions.extend_silence(100 * REPORT_TIMEOUT);
    let early = View { has_all_reports: false, ..view(&sessions, &state, &[("a", 4)]) };
    assert_eq!(early.decide(&state), [], "it may report to the new leader soon");
    sessions.record_heartbeat(master_key("job0", 1), fixture::heartbeat(Instant::now().into()));
    report(&mut sessions, &[(master_key("job0", 1), None)]);
    let decisions = view(&sessions, &state, &[]).decide(&state);
    let begins = |command: &Command| matches!(command, Command::Begin { .. });
    assert!(!decisions.iter().any(begins), "it lives on: {decisions:?}");
}

/// Lets each master of a job end in the same way, up to 10 times. Returns the end of the job.
fn lose_masters(version: u32, status: &str, checkpoints: bool) -> (u64, Option<String>) {
    let mut sessions = Sessions::new(REPORT_TIMEOUT);
    let mut state = state(&[1]);
    state.version = version;
    decide_after(&sessions, &mut state, &[("a", 4)]);
    for id in 1..=10 {
        let run_number = state.jobs["job0"].run;
        if state.jobs["job0"].end.is_some() {
            break;
        }
        run(&mut state, "job0", 1);
        if checkpoints {
            let checkpoint = CheckpointEntry {
                run: run_number,
                id,
                location: format!("/checkpoints/{id}"),
                created: 0,
            };
            let job = "job0".to_owned();
            let complete = Command::Complete { job, checkpoint };
            state.apply(complete).expect("it is newer");
        }
        report(&mut sessions, &[(master_key("job0", run_number), Some(status))]);
        while state.jobs["job0"].run == run_number && state.jobs["job0"].end.is_none() {
            // No pause holds up the next run.
            state.jobs.get_mut("job0").expect("is there").quick_losses = 0;
            decide_after(&sessions, &mut state, &[("a", 4)]);
        }
    }
    let job = &state.jobs["job0"];
    let error = job.end.as_ref().and_then(|end| end.error.as_ref());
    (job.run, error.map(ToString::to_string))
}

#[test]
fn a_master_that_crashes_three_times_without_a_new_checkpoint_ends_its_job() {
    let (runs, error) = lose_masters(2, "signal: 11 (SIGSEGV)", false);
    let error = error.expect("the job has failed");
    assert_eq!(runs, 3, "{error}");
    for expected in ["3 times", "signal: 11 (SIGSEGV)", "stack overflow", "submit the job again"] {
        assert!(error.contains(expected), "{error}");
    }
    let killed = "signal: 9 (SIGKILL)";
    for (version, status, checkpoints) in [
        (2, "signal: 11 (SIGSEGV)", true),
        (2, killed, false),
        // An older JobManager would not know the command.
        (1, "signal: 11 (SIGSEGV)", false),
    ] {
        assert_eq!(lose_masters(version, status, checkpoints), (11, None), "{status}");
    }
}

/// Starts a group of two whose messages take some time, and returns its leader.
fn distant_group(folder: &std::path::Path, delay: Duration) -> Replica {
    let members = (1..=2).map(|id| {
        let url = format!("http://127.0.0.1:{id}");
        let region = String::new();
        (id, Member { url, region })
    });
    let first = ClusterState { members: members.collect(), ..ClusterState::default() };
    let (sender, sent) = channel::<(Instant, WireMessage)>();
    let start = |id: u64| {
        let sender = Mutex::new(sender.clone());
        let settings = RaftSettings {
            spans_regions: false,
            folder: folder.join(id.to_string()),
            birth: Some(Birth { id, first: first.clone() }),
        };
        let replica = Replica::start(settings, move |message| {
            let sender = sender.lock();
            let _ = sender.send((Instant::now() + delay, message));
        });
        replica.expect("it starts").expect("it has a beginning")
    };
    let group = [start(1), start(2)];
    let both = group.clone();
    thread::spawn(move || {
        for (due, message) in sent {
            while let Some(wait) = due.checked_duration_since(Instant::now()) {
                thread::park_timeout(wait);
            }
            both[message.to as usize - 1].receive(message);
        }
    });
    let began = Instant::now();
    loop {
        if let Some(leader) = group.iter().find(|replica| replica.leadership().leads) {
            return leader.clone();
        }
        assert!(began.elapsed() < Duration::from_secs(30), "no member leads");
        thread::park_timeout(Duration::from_millis(5));
    }
}

#[test]
fn decisions_about_many_jobs_share_one_round_trip_to_a_distant_quorum() {
    let folder = tempfile::tempdir().expect("a folder");
    let leader = distant_group(folder.path(), Duration::from_millis(50));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let submit =
        |n: i64| Command::Submit { job: format!("job{n:03}"), spec: JobSpec::default(), at: n };
    let decide = |jobs: std::ops::Range<i64>| {
        let began = Instant::now();
        assert!(runtime.block_on(propose_all(&leader, jobs.map(submit).collect())));
        began.elapsed()
    };
    let one_by_one: Duration = (0..10).map(|n| decide(n..n + 1)).sum();
    let together = decide(10..110);
    assert_eq!(leader.read(|state| state.jobs.len()), 110);
    println!("10 decisions one by one: {one_by_one:?}, 100 together: {together:?}");
    assert!(together < one_by_one, "{together:?}, {one_by_one:?}");
}
