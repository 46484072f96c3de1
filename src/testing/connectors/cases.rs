//! The cases of the suite. Each panics if the connector fails it.

use super::input::{Kind, LIMITS, USUAL_LIMITS};
use super::proxy::{Cut, Direction};
use super::scene::{PORTION, Scene, Subject, assert_rows};
use super::{Mistake, Promise};
use crate::println;
use rustix::process::Signal;
use std::ops::Range;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

const DEFAULT_KILLS: u64 = 10;
const CUTS: u64 = 8;

/// A kill follows the last records within this time, which spans a checkpoint and its commit.
const MAX_KILL_DELAY_MILLIS: u64 = 60;

/// The time that a replaced run gets to do harm.
const WAKING_TIME: Duration = Duration::from_millis(500);

/// The delay of each request and answer of a slow server.
const SLOW_DELAY: Duration = Duration::from_millis(20);

const SHORT_OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CANCEL_TIME: Duration = Duration::from_secs(2);

/// A sink gets 400 MB during the silence, and may keep half of that in memory.
const FLOOD_RECORDS: u64 = 100_000;
const MAX_GROWTH_BYTES: u64 = 200 << 20;

/// A small process, and twice as much input.
const MEMORY_BYTES: u64 = 300_000_000;
const LONG_RECORDS: u64 = 15_000;
const RARE_CHECKPOINTS: Duration = Duration::from_secs(60);

/// The limits of numbers, decimals, times, texts and bytes come back equal, or are refused with the name of their field.
pub fn values(mut scene: Scene) {
    try_limits(&mut scene, 0..USUAL_LIMITS);
    if let Subject::Sink(_) = scene.subject {
        try_limits(&mut scene, USUAL_LIMITS..LIMITS.len());
    }
}

fn try_limits(scene: &mut Scene, limits: Range<usize>) {
    let mut job = scene.job_with(Kind::Limits(limits.start), limits.len() as u64);
    let Err(error) = scene.run(&mut job) else { return scene.assert_promise(&job) };

    if limits.len() > 1 {
        return limits.for_each(|limit| try_limits(scene, limit..limit + 1));
    }
    let (field, _) = LIMITS[limits.start];
    // An error that quotes the whole row has all names.
    let first_named = LIMITS.iter().filter_map(|(name, _)| Some((error.find(name)?, *name))).min();
    assert!(
        first_named.is_some_and(|(_, name)| name == field),
        "the refusal doesn't name the field '{field}' first: {error}"
    );
    println!("refused: {error:.300}");
}

/// The promise holds through 10 kills, at parallelisms from 1 to 3. `TIDEGATE_KILLS` sets another number.
pub fn kills(mut scene: Scene) {
    let kills = std::env::var("TIDEGATE_KILLS")
        .ok()
        .and_then(|kills| kills.parse().ok())
        .unwrap_or(DEFAULT_KILLS);
    let mut job = scene.job(2 * kills);

    for kill in 0..kills {
        job.order.parallelism = 1 + scene.below(3) as u32;
        let mut process = scene.start(&job);
        // Every fourth kill hits the start or the recovery.
        if kill % 4 != 3 {
            scene.feed(&mut job, &mut process);
            process.wait_for_records();
            process.wait_for_checkpoints(3 - kill % 4);
        }

        scene.feed(&mut job, &mut process);
        park_timeout(Duration::from_millis(scene.below(MAX_KILL_DELAY_MILLIS)));
    }

    scene.run(&mut job).expect("the last run succeeds");
    scene.assert_promise(&job);
}

/// The promise holds although answers are lost and requests are cut in half. The job may restart.
pub fn cuts(mut scene: Scene) {
    let mut job = scene.job(1 + 4 * CUTS);
    job.order.restarts = 4 * CUTS as u32;
    let mut process = scene.warm_up(&mut job);

    let mut armed = 0;
    for _ in 0..4 * CUTS {
        if scene.network().cut.is_none() {
            if armed == CUTS {
                break;
            }
            let direction = if armed % 2 == 0 { Direction::Answer } else { Direction::Request };
            let after = scene.below(4 * (armed / 2) + 1);
            scene.network().cut = Some(Cut { direction, after });
            armed += 1;
        }

        scene.feed(&mut job, &mut process);
        process.wait_for_records();
        process.wait_for_checkpoints(2);
    }

    scene.finish(&mut job, &mut process).expect("the job outlasts the cuts");
    assert!(armed > 2, "no request and answer were cut; connect to the address of the target");
    scene.assert_promise(&job);
}

/// The promise holds although a frozen run wakes up after its successor, and its last requests arrive only then.
pub fn old_run(mut scene: Scene) {
    let mut job = scene.job(3);
    let mut old = scene.warm_up(&mut job);

    if scene.has_network() {
        scene.network().hold_all();
        scene.feed(&mut job, &mut old);
        old.wait("it sends a request", |_| scene.network().held_requests > 0);
        old.signal(Signal::STOP);
        scene.network().hold_only_present();
    } else {
        old.signal(Signal::STOP);
        scene.feed(&mut job, &mut old);
    }
    scene.run(&mut job).expect("the new run takes over");

    if scene.has_network() {
        scene.network().recover();
        old.wait("its requests are delivered", |_| scene.network().held_requests == 0);
    }
    old.signal(Signal::CONT);
    park_timeout(WAKING_TIME);
    drop(old);
    scene.assert_promise(&job);
}

/// The job waits for a server that restarts and is slow then, shows that, and keeps its promise without a restart.
pub fn outage(mut scene: Scene) {
    let mut job = scene.job(2);
    let mut process = scene.warm_up(&mut job);

    scene.network().go_down();
    scene.subject.fixture().restart();
    scene.feed(&mut job, &mut process);
    process.wait("its silence rises", |report| report.silence_millis > 0);

    scene.network().delay = SLOW_DELAY;
    scene.network().recover();
    scene.finish(&mut job, &mut process).expect("the job outlasts the outage");
    scene.assert_promise(&job);
}

/// While the server never answers, memory stays flat, `silence.seconds` rises, and a cancel takes less than 2 s. After the
/// timeout, there is one error with the address. Run it on a machine that is not busy.
pub fn silence(mut scene: Scene) {
    let mut patient = match scene.subject {
        Subject::Sink(_) => scene.job_with(Kind::Large, FLOOD_RECORDS),
        _ => scene.job(2),
    };
    let mut hasty = scene.job(2);
    hasty.order.target.outage_timeout = SHORT_OUTAGE_TIMEOUT;
    let mut waiting = scene.warm_up(&mut patient);
    let mut failing = scene.warm_up(&mut hasty);

    let before = waiting.report().resident_bytes;
    scene.network().hold_all();
    waiting.allow(u64::MAX);
    failing.allow(u64::MAX);
    waiting.wait("its silence rises", |report| report.silence_millis > 0);

    let error = failing.wait_for_end().expect_err("the timeout ends the job");
    assert!(error.contains(&hasty.order.target.address), "the error lacks the address: {error}");
    assert_one_line(&error);
    let growth = waiting.report().resident_bytes.saturating_sub(before);
    assert!(growth < MAX_GROWTH_BYTES, "the job's memory has grown by {} MB", growth >> 20);

    let began = Instant::now();
    waiting.cancel();
    assert!(began.elapsed() < MAX_CANCEL_TIME, "the cancel took {:?}", began.elapsed());
}

/// A sink that gets long rows at full speed, with a checkpoint each minute, stays within the memory of its process.
///
/// This writes 600 MB, so a suite has it only if it names it.
pub fn long_rows(mut scene: Scene) {
    let mut job = scene.job_with(Kind::Long, LONG_RECORDS);
    job.order.checkpoint_interval = RARE_CHECKPOINTS;
    job.order.memory_bytes = Some(MEMORY_BYTES);

    let mut process = scene.start(&job);
    process.allow(u64::MAX);
    process.wait_for_end().expect("the job writes all rows");

    let peak = process.report().peak_bytes;
    println!("the job has taken {} MB", peak / 1_000_000);
    assert!(peak < MEMORY_BYTES, "the job has exceeded its memory");
}

/// One bad record among 1,000 becomes one dead letter, and the others become 999 rows.
pub fn bad_record(mut scene: Scene) {
    let mut job = scene.job_with(Kind::OneBad(500), 1000);
    let letters = job.order.folder.join("letters.jsonl");
    job.order.target.dead_letters = Some(letters.clone());

    scene.run(&mut job).expect("the job continues without the record");
    scene.assert_promise(&job);
    let letters = std::fs::read_to_string(letters).unwrap_or_default();
    assert_eq!(letters.lines().count(), 1, "the dead letters are: {letters:.1000}");
}

/// Each of the fixture's mistakes ends the job with one line, before its first record.
pub fn mistakes(mut scene: Scene) {
    // A connector that always fails must not pass.
    let mut right = scene.job(1);
    drop(scene.warm_up(&mut right));

    for mistake in scene.subject.fixture().mistakes().to_vec() {
        let mut job = scene.job(0);
        let target = &mut job.order.target;
        target.mistake = Some(mistake);
        target.outage_timeout = SHORT_OUTAGE_TIMEOUT;
        match mistake {
            Mistake::Password => target.password += "2",
            Mistake::Table => target.table += "2",
            Mistake::Certificate => {}
        }

        let mut process = scene.start(&job);
        if let Subject::Source(_) = scene.subject {
            // A source may report it when it is asked for that record.
            process.allow(1);
        } else {
            let report = process.wait_or_end("it starts", |report| report.checkpoints > 1);
            assert!(report.end.is_some(), "the job starts with the mistake {mistake:?}");
        }
        let error = process.wait_for_end().expect_err("the mistake is noticed");
        assert_one_line(&error);
        assert!(
            mistake != Mistake::Table || error.contains(&job.order.target.table),
            "the error lacks the table: {error}"
        );
    }
}

/// A job that resumes with another table is refused, or leaves no gap: a sink has each row in one of the two, and a source
/// reads the new one from its start.
pub fn other_target(mut scene: Scene) {
    let mut first = scene.job_with(Kind::Rows, 3 * PORTION);
    let mut process = scene.warm_up(&mut first);
    scene.feed(&mut first, &mut process);
    process.wait_for_records();
    process.wait_for_checkpoints(1);
    drop(process);

    // The new input of a source differs from the old, so that the output tells them apart.
    let is_sink = matches!(scene.subject, Subject::Sink(_));
    let mut second = scene.job_with(if is_sink { Kind::Rows } else { Kind::Large }, 3 * PORTION);
    second.order.folder = first.order.folder.clone();
    if let Err(refusal) = scene.run(&mut second) {
        return assert_one_line(&refusal);
    }

    let expected = scene.expected(&second);
    let mut found = [scene.output(&first), scene.output(&second)].concat();
    found.retain(|row| expected.contains(row));
    assert_rows(&expected, &found, Promise::AtLeastOnce);
}

/// A source whose unread input has expired refuses to resume.
pub fn expired_input(mut scene: Scene) {
    let mut job = scene.job(3);
    drop(scene.warm_up(&mut job));

    scene.fill(&mut job, PORTION);
    if let Subject::Source(source) = &mut scene.subject {
        source.expire(&job.order.target.table);
    }
    assert_one_line(&scene.run(&mut job).expect_err("the source notices the gap"));
}

fn assert_one_line(error: &str) {
    assert!(
        !error.contains('\n') && !error.contains("panicked"),
        "this is not an error of one line: {error}"
    );
    println!("refused: {error}");
}
