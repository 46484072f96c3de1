//! Measures queries in one process and over two workers, and the workers' connection against a bare stream.

use super::table::{Score, Table, Target, median, millions, ratio};
use crate::events::{Event, LeanEvent};
use crate::generator::Generator;
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Instant;
use tidegate::connectors::BlackHole;
use tidegate::engine::channel::encoded_size;
use tidegate::job::ChannelSettings;
use tidegate::prelude::*;
use tidegate::println;

/// The least share of the rate in one process.
const OF_ONE_PROCESS: f64 = 0.6;
/// The least share of a bare stream's bytes.
const OF_BARE: f64 = 0.5;
/// Alternating pairs of runs.
const PAIRS: usize = 5;
/// Events that cross the connection. They take some seconds, beside which the start of the workers hardly counts.
const TRANSFER_EVENTS: u64 = 120_000_000;
/// The bytes of a record's event time and hash.
const HEADER: usize = 16;
/// Events that are made before the clock starts. The source repeats them: to make an event costs as much as to send it.
const DIFFERENT_EVENTS: u64 = 2_048;

/// Prints the tables.
pub fn run(score: &mut Score) {
    let table = Table::begin(
        "Two workers over one process with two subtasks, lean events per second by the clock; medians of alternating runs.",
        ["query", "workers M/s", "process M/s", "ratio", "target", "mark"],
    );
    let target = Target::AtLeast(OF_ONE_PROCESS);
    for (query, millions_of) in [("q0", 80), ("q5", 40), ("count", 80)] {
        match compare(query, millions_of) {
            Ok((workers, process)) => {
                let share = workers / process;
                table.row([
                    query.to_owned(),
                    millions(workers),
                    millions(process),
                    ratio(share),
                    target.to_string(),
                    score.judge(share, target),
                ]);
            }
            Err(error) => table.failed(query, &error, score),
        }
    }
    match channel() {
        Ok((ours, bare)) => {
            let (share, target) = (ours / bare, Target::AtLeast(OF_BARE));
            println!(
                "\nA channel between two workers: {:.0} MB/s, a bare TCP stream: {:.0} MB/s, ratio {}, target {target}, {}",
                ours / 1e6,
                bare / 1e6,
                ratio(share),
                score.judge(share, target)
            );
        }
        Err(error) => println!("a channel between two workers: {error:#}"),
    }
}

/// Runs this program with these arguments, and returns the line of JSON that it prints.
fn child<T: serde::de::DeserializeOwned>(arguments: &[&str]) -> Result<T> {
    let program = std::env::current_exe()?;
    let output = Command::new(program).args(arguments).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {said}", output.status);
    let line = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&line).with_context(|| format!("could not read the report {line:?}"))
}

#[derive(Deserialize)]
struct Rate {
    events_per_second: f64,
    digest: String,
}

/// Returns the rates over two workers and in one process.
fn compare(query: &str, millions_of: u64) -> Result<(f64, f64)> {
    let events = (millions_of * 1_000_000).to_string();
    let run = |more: &[&str]| {
        let mut arguments = vec!["--query", query, "--mode", "lean", "--events", &events];
        arguments.extend(["--parallelism", "2", "--json"]);
        arguments.extend(more);
        child::<Rate>(&arguments)
    };
    let mut rates = (Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        let (workers, process) = (run(&["--workers", "2"])?, run(&[])?);
        ensure!(workers.digest == process.digest, "the answers differ");
        rates.0.push(workers.events_per_second);
        rates.1.push(process.events_per_second);
    }
    Ok((median(rates.0), median(rates.1)))
}

/// The bytes and seconds of a connection, as a child process reports them.
#[derive(Serialize, Deserialize)]
pub struct Transfer {
    bytes: f64,
    seconds: f64,
}

/// Returns the events that are sent over the connection again and again.
fn events() -> Vec<LeanEvent> {
    let generator = Generator::new(0);
    (0..DIFFERENT_EVENTS).map(|n| LeanEvent::generate(&generator, n)).collect()
}

/// Returns the mean size of an encoded event.
fn bytes_per_event() -> f64 {
    let bytes = events().into_iter();
    let bytes = bytes.map(|event| HEADER + encoded_size(&event));
    bytes.sum::<usize>() as f64 / DIFFERENT_EVENTS as f64
}

/// Sends lean events from a subtask in one worker to a subtask in the other.
pub fn transfer_events() -> Result<Transfer> {
    let env =
        StreamEnv::new(EnvArgs { parallelism: Some(2), workers: Some(2), ..EnvArgs::default() });
    let events = events();
    env.source(
        "events",
        tidegate::connectors::Generator::new(TRANSFER_EVENTS, move |n| {
            events[(n % DIFFERENT_EVENTS) as usize]
        }),
    )
    .parallelism(1)
    .partition_custom(|_, subtasks| subtasks - 1)
    .sink("nowhere", BlackHole);
    let result = env.execute("transfer_events")?;
    let bytes = bytes_per_event() * TRANSFER_EVENTS as f64;
    let seconds = result.elapsed.as_secs_f64();
    Ok(Transfer { bytes, seconds })
}

/// Returns the bytes per second of a channel between workers, and of a bare stream of frames as large as those of full
/// batches.
fn channel() -> Result<(f64, f64)> {
    let batch = ChannelSettings::default().between_processes().batch_records;
    let frame = (bytes_per_event() * f64::from(batch)) as usize;
    let mut rates = (Vec::new(), Vec::new());
    for _ in 0..PAIRS {
        let transfer: Transfer = child(&["--bench-part", "channel"])?;
        rates.0.push(transfer.bytes / transfer.seconds);
        rates.1.push(bare(transfer.bytes as usize, frame)?);
    }
    Ok((median(rates.0), median(rates.1)))
}

/// Sends frames of this size over a loopback connection to another thread. Returns the bytes per second.
fn bare(bytes: usize, frame: usize) -> Result<f64> {
    let listener = TcpListener::bind(("127.0.0.1", 0))?;
    let address = listener.local_addr()?;
    let began = Instant::now();
    let sender = std::thread::spawn(move || -> std::io::Result<()> {
        let mut stream = TcpStream::connect(address)?;
        let frame = vec![7; frame];
        (0..bytes / frame.len()).try_for_each(|_| stream.write_all(&frame))
    });
    let (mut stream, _) = listener.accept()?;
    let mut buffer = vec![0; 256 << 10];
    let mut read = 0;
    loop {
        match stream.read(&mut buffer)? {
            0 => break,
            count => read += count,
        }
    }
    let sent = sender.join().expect("the sender doesn't panic");
    sent?;
    Ok(read as f64 / began.elapsed().as_secs_f64())
}
