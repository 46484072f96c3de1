//! The five stages of a pipeline in whole jobs: the slowest sets the pace, nothing is lost, and pressure is passed on
//! within milliseconds. The same payments, charged by the stages, by standard operators and by hand, end alike.
//!
//! `TIDEGATE_SECONDS=60` lets a slow sink write for longer, and holds the reaction times to their limits.

use integration_tests::dice::number;
use integration_tests::limits;
use integration_tests::processes::run;
use integration_tests::until;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Instant;
use tidegate::RunningJob;
use tidegate::actors::memory_use::resident_bytes;
use tidegate::operator::{OpenContext, Sink, SinkWriter};
use tidegate::pipeline::*;
use tidegate::prelude::*;

const PROGRAMS: [&str; 3] = ["pipeline", "pipeline_standard", "pipeline_manual"];

/// Returns the seconds of a measurement, if one was asked for.
fn measured_seconds() -> Option<u64> {
    number("TIDEGATE_SECONDS")
}

/// Returns the lines of all files in a folder by the number of their payment.
fn payments(folder: &Path) -> BTreeMap<u64, Value> {
    let mut found = BTreeMap::new();
    let files = fs::read_dir(folder).expect("the program wrote it").flatten();
    let visible = |name: &std::ffi::OsStr| !name.as_encoded_bytes().starts_with(b".");
    for file in files.filter(|file| visible(&file.file_name())) {
        let text = fs::read_to_string(file.path()).expect("text");
        for line in text.lines() {
            let line: Value = serde_json::from_str(line).expect("JSON");
            let id = line["payment"]["id"].as_u64().expect("a number");
            assert_eq!(found.insert(id, line), None, "payment {id} came out twice");
        }
    }
    found
}

#[test]
fn three_ways_to_charge_payments_end_alike() {
    const RECORDS: u64 = 900;
    // The service fails by the number of a payment alone, unless it falls silent in the middle.
    let charge = |program: &'static str| {
        move || {
            let folder = tempfile::tempdir().expect("a folder");
            let output = folder.path().to_str().expect("a plain name");
            let records = RECORDS.to_string();
            let options = ["--stall", "0", "--records", &records, "--output", output];
            let ended = run(program, options);
            assert_eq!(ended.code, Some(0), "{program}: {ended:#?}");
            assert!(ended.stdout.contains("None is missing"), "{ended:#?}");
            let outputs = ["charged", "invalid", "given-up"];
            outputs.map(|output| payments(&folder.path().join(output)))
        }
    };
    let running = PROGRAMS.map(|program| thread::spawn(charge(program)));
    let [stages, standard, manual] = running.map(|program| program.join().expect("it ends well"));
    let ids = |outputs: &[BTreeMap<u64, Value>; 3]| {
        outputs.each_ref().map(|output| output.keys().copied().collect::<Vec<_>>())
    };
    let [charged, invalid, given_up] = ids(&stages);
    assert_eq!(ids(&standard), ids(&stages));
    assert_eq!(ids(&manual), ids(&stages));
    assert!((0..RECORDS).filter(|id| id % 40 == 9).eq(invalid));
    assert!((0..RECORDS).filter(|id| id % 100 == 13 || id % 400 == 77).eq(given_up));
    assert!(charged.len() > 800, "{}", charged.len());
    // The receipts have the numbers of the customers, too.
    assert_eq!(standard[0], stages[0]);
    assert_eq!(manual[0], stages[0]);
}

/// Takes a number of records per second, and acknowledges none while it is closed.
#[derive(Clone)]
struct Steady {
    per_second: f64,
    is_open: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    sum: Arc<AtomicU64>,
}

impl Steady {
    fn new(per_second: f64) -> Self {
        Steady {
            per_second,
            is_open: Arc::new(AtomicBool::new(true)),
            written: Arc::default(),
            sum: Arc::default(),
        }
    }

    fn written(&self) -> u64 {
        self.written.load(SeqCst)
    }
}

struct SteadyWriter {
    sink: Steady,
    /// The time at which it is ready for another record.
    ready: Instant,
}

impl Sink<u64> for Steady {
    type Writer = SteadyWriter;
    fn open(&self, _: &mut OpenContext<'_>) -> Result<SteadyWriter> {
        let (sink, ready) = (self.clone(), Instant::now());
        Ok(SteadyWriter { sink, ready })
    }
}

impl SinkWriter<u64> for SteadyWriter {
    fn write(&mut self, _: Timestamp, n: u64) -> Result {
        // A destination does not catch up on time in which it had nothing to do, but for some milliseconds.
        let least = Instant::now() - Duration::from_millis(50);
        self.ready = self.ready.max(least) + Duration::from_secs_f64(1.0 / self.sink.per_second);
        self.sink.written.fetch_add(1, SeqCst);
        self.sink.sum.fetch_add(n, SeqCst);
        Ok(())
    }

    fn has_room(&self) -> bool {
        self.ready <= Instant::now()
    }

    fn turn(&mut self, now: Timestamp) -> Result<Timestamp> {
        Ok(now + Duration::from_millis(1))
    }

    fn flushed(&mut self) -> Result<bool> {
        Ok(self.sink.is_open.load(SeqCst))
    }
}

/// Sends numbers through all five stages, with limits that only the sink reaches.
fn start(
    name: &str,
    numbers: Generator<impl Fn(u64) -> u64 + Send + Sync + 'static>,
    sink: &Steady,
) -> RunningJob {
    // With a short queue, the source soon feels that the gateway gets no credit.
    let gateway = Gateway::new()
        .max_requests_per_second(1e9)
        .max_concurrent_requests(100_000)
        .max_queue_size(100);
    let env = StreamEnv::with_parallelism(1);
    env.source("numbers", numbers)
        .gateway(gateway)
        .key_gen(KeyGen::new(), |n| n % 100)
        .ingress(Ingress::new(), |_| Ok::<_, String>(()), |keyed| keyed.value)
        .async_egress(AsyncEgress::new(), |n| async move { Ok::<_, String>(n) })
        .map(|answer| answer.value)
        .final_sink("steady", FinalSink::new().max_pending_acknowledgments(5_000), sink.clone());
    env.start(name).expect("it starts")
}

#[test]
fn a_slow_sink_gets_all_that_it_can_take_and_nothing_piles_up() {
    const RATE: f64 = 10_000.0;
    let seconds = measured_seconds().unwrap_or(4);
    let records = seconds * RATE as u64;
    let sink = Steady::new(RATE);
    let numbers = Generator::new(records, |n| n).per_second(10.0 * RATE);
    let job = start("slow sink", numbers, &sink);
    let stats = job.stats();
    until("it writes", || sink.written() > RATE as u64 / 2);
    let (began, before) = (Instant::now(), sink.written());
    let resident = resident_bytes().expect("Linux says it");
    let (mut most_bytes, mut most_waiting) = (0, 0);
    let mut share = 0.0;
    let mut measure = || {
        let written = sink.written();
        share = (written - before) as f64 / (RATE * began.elapsed().as_secs_f64());
        let read = stats.snapshot()[0].records_in;
        most_waiting = most_waiting.max(read.saturating_sub(written));
        most_bytes = most_bytes.max(resident_bytes().unwrap_or(0).saturating_sub(resident));
        written
    };
    // It may write for longer than anybody waits for one thing.
    while measure() + 1_000 < records {
        let next = (measure() + RATE as u64).min(records - 1_000);
        until("it writes on", || measure() >= next);
    }
    job.wait().expect("it ends well");
    println!(
        "{seconds} s: {share:.4} of the sink's rate, at most {most_waiting} records on their way and {} KiB more",
        most_bytes / 1024
    );
    assert_eq!((sink.written(), sink.sum.load(SeqCst)), (records, records * (records - 1) / 2));
    assert!(most_waiting < 30_000, "{most_waiting} records on their way");
    assert!(most_bytes < 16 << 20, "{most_bytes} bytes more");
    if limits::are_checked() {
        assert!(share >= 0.98, "{share} of what the sink can take");
    }
}

#[test]
fn a_sink_that_recovers_soon_has_its_full_rate_again() {
    const RATE: f64 = 10_000.0;
    const WINDOW: Duration = Duration::from_millis(50);
    let sink = Steady::new(RATE);
    let job = start("recovers", Generator::unbounded(|n| n), &sink);
    let mut slowest = Duration::ZERO;
    for _ in 0..5 {
        let before = sink.written();
        until("it writes", || sink.written() > before + 1_000);
        sink.is_open.store(false, SeqCst);
        let refuses =
            || job.back_pressure().pipeline_status().stages.iter().any(|stage| stage.refused);
        until("the pressure has arrived", refuses);
        let closed = Instant::now();
        until("it lasts", || closed.elapsed() > 4 * WINDOW);
        sink.is_open.store(true, SeqCst);
        let opened = Instant::now();
        let (mut from, mut before) = (opened, sink.written());
        // A busy machine may never reach the full rate, but the sink must get records again.
        let wanted = if limits::are_checked() { 0.95 * RATE } else { 1.0 };
        until("it has its full rate", || {
            let took = from.elapsed();
            if took < WINDOW {
                return false;
            }
            let written = sink.written();
            let rate =
                (written - std::mem::replace(&mut before, written)) as f64 / took.as_secs_f64();
            from = Instant::now();
            rate >= wanted
        });
        slowest = slowest.max(opened.elapsed());
    }
    job.cancel();
    println!("full rate after {slowest:?} at the latest");
    assert!(slowest < limits::at_most(Duration::from_secs(1)), "{slowest:?}");
}

#[test]
fn a_source_stops_within_milliseconds_after_the_first_refused_credit() {
    const LIMIT: Duration = Duration::from_millis(5);
    let began = Instant::now();
    let nanos = move || began.elapsed().as_nanos() as u64;
    let last = Arc::new(AtomicU64::new(0));
    let emitted = last.clone();
    let numbers = Generator::unbounded(move |n| {
        emitted.store(nanos(), SeqCst);
        n
    })
    .per_second(50_000.0);
    let sink = Steady::new(1e9);
    let job = start("stops", numbers, &sink);
    until("it writes", || sink.written() > 0);
    let refused = Arc::new(AtomicU64::new(0));
    let first = refused.clone();
    let note = move |_: &str| {
        let _ = first.compare_exchange(0, nanos(), SeqCst, SeqCst);
    };
    job.telemetry().stages.on_refusal(note);
    let mut reactions = Vec::new();
    for _ in 0..if measured_seconds().is_some() { 200 } else { 50 } {
        // The source catches up on the time in which it stood still. Until then, stages are refused credit now and then.
        let mut calm = 0;
        until("it has caught up", || {
            let stages = job.back_pressure().pipeline_status().stages;
            let is_calm = stages.iter().all(|stage| !stage.refused);
            calm = if is_calm { calm + 1 } else { 0 };
            calm > 10
        });
        refused.store(0, SeqCst);
        sink.is_open.store(false, SeqCst);
        until("a credit is refused", || refused.load(SeqCst) > 0);
        until("the source stands still", || nanos().saturating_sub(last.load(SeqCst)) > 20_000_000);
        let reaction = last.load(SeqCst).saturating_sub(refused.load(SeqCst));
        reactions.push(Duration::from_nanos(reaction));
        sink.is_open.store(true, SeqCst);
    }
    job.cancel();
    reactions.sort_unstable();
    let at = |share: usize| reactions[reactions.len() * share / 100];
    println!("from a refused credit to the last record: median {:?}, p99 {:?}", at(50), at(99));
    // Tests of other programs run beside this one, unless somebody measures.
    let held = if measured_seconds().is_some() { at(99) } else { at(50) };
    assert!(held < LIMIT, "{held:?}: {reactions:?}");
}

#[test]
fn stages_keep_their_latencies_at_the_rates_that_they_are_made_for() {
    for (rate, stage, most_ms) in
        [(1_000.0, "gateway", 10), (2_000.0, "key_gen", 5), (1_500.0, "ingress", 20)]
    {
        let sink = Steady::new(1e9);
        let job = start(stage, Generator::unbounded(|n| n).per_second(rate), &sink);
        until("it writes for a second", || sink.written() as f64 > rate);
        let latency = || {
            let stages = job.back_pressure().pipeline_status().stages;
            let found = stages.iter().find(|status| status.name == stage);
            found.map_or(f64::MAX, |status| status.latency_ms)
        };
        let mut seen: Vec<f64> = (0..50)
            .map(|_| {
                let before = sink.written();
                until("it writes more", || sink.written() > before);
                latency()
            })
            .collect();
        job.cancel();
        seen.sort_by(f64::total_cmp);
        println!("{stage} at {rate} records per second: {:.1} ms", seen[25]);
        let limit = limits::at_most(Duration::from_millis(most_ms));
        assert!(seen[25] < limit.as_millis() as f64, "{stage}: {seen:?}");
    }
}

#[test]
fn a_key_function_that_panics_fails_the_job_and_names_the_stage() {
    let env = StreamEnv::with_parallelism(2);
    env.source("numbers", Generator::new(1_000, |n| n))
        .key_gen(KeyGen::new(), |n| 100 / (500 - n.min(&500)))
        .name("by share")
        .sink("kept", Collect::new());
    let error = env.execute("keys").expect_err("a number has no key").to_string();
    for part in ["'keys'", "'by share'", "divide by zero"] {
        assert!(error.contains(part), "no {part} in {error}");
    }
}

#[test]
fn a_service_that_always_fails_turns_every_record_into_a_dead_letter() {
    const RECORDS: u64 = 500;
    let env = StreamEnv::with_parallelism(2);
    let (refused, answers, letters) = (SideOutput::new("refused"), Collect::new(), Collect::new());
    let pause = Duration::from_millis(1);
    let egress = AsyncEgress::new().retry_delays(pause, 4 * pause).dead_letters(&refused);
    let (answered, refused) = env
        .source("numbers", Generator::new(RECORDS, |n| n))
        .gateway(Gateway::new().max_requests_per_second(1e6))
        .async_egress(egress, |_| async { Err::<u64, _>("503 Service Unavailable") })
        .side_output(&refused);
    answered.map(|answer| answer.value).final_sink("answers", FinalSink::new(), answers.clone());
    refused.sink("refused", letters.clone());
    let result = env.execute("refused").expect("the job goes on");
    assert_eq!((answers.values().len(), result.dead_letters()), (0, RECORDS));
    let mut letters = letters.values();
    letters.sort_unstable_by_key(|letter| letter.record);
    assert!(letters.iter().map(|letter| letter.record).eq(0..RECORDS));
    let same = |letter: &tidegate::stream::DeadLetter<u64>| {
        letter.attempts == 3 && letter.reason.starts_with("503")
    };
    assert!(letters.iter().all(same), "{:?}", letters[0]);
}
