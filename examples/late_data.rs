//! Late records: some refine the result of their window, others go to a side output.
//!
//! ```text
//! cargo run --release --example late_data
//! cargo run --release --example late_data -- --per-second 1
//! ```
//!
//! Counts ferry tickets in windows of ten seconds. Some scanners have a bad radio connection, so tickets
//! arrive out of order. A window fires when the watermark, 5 s behind the latest ticket, reaches its end.
//! For another 10 s, a late ticket refines the window's count. Later tickets go to a side output.

use clap::Parser;
use std::collections::HashMap;
use tidegate::operator::{Collector, Operator, Progress, StateVisitor};
use tidegate::prelude::*;
use tidegate::println;

/// Seconds at which the tickets were scanned, in the order in which they arrive.
const SCANNED: [i64; 14] = [11, 14, 13, 22, 18, 26, 19, 29, 32, 24, 41, 37, 16, 48];
const OUT_OF_ORDER: Duration = Duration::from_secs(5);
const WINDOW_SIZE: Duration = Duration::from_secs(10);
const ALLOWED_LATENESS: Duration = Duration::from_secs(10);
const ARROW: &str = "                  =>";

/// Show the effect of late records, line by line
#[derive(Parser)]
struct Arguments {
    /// Number of tickets per second
    #[arg(long, value_name = "N", default_value_t = 8.0)]
    per_second: f64,
    #[command(flatten)]
    env: EnvArgs,
}

/// Forwards and prints all records, and the watermarks between them.
#[derive(Clone)]
struct Watch;

impl Operator<i64> for Watch {
    type Out = i64;

    fn process<C: Collector<i64>>(&mut self, at: Timestamp, scanned: i64, out: &mut C) -> Result {
        println!("ticket of {scanned:>2} s");
        out.collect(at, scanned)
    }

    fn watermark<C: Collector<i64>>(&mut self, at: Timestamp, _out: &mut C) -> Result<Progress> {
        match at {
            Timestamp::MAX => println!("              the input ends: all windows are complete"),
            at => println!("              watermark {:.3} s", at.millis() as f64 / 1e3),
        }
        Ok(Progress::Forward)
    }

    fn state(&mut self, _: &mut StateVisitor<'_>) -> Result {
        Ok(())
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let env = StreamEnv::new(arguments.env.clone());
    let arriving = Generator::new(SCANNED.len() as u64, |n| SCANNED[n as usize]);
    let too_late = SideOutput::new("too late");
    let mut counts = HashMap::new();
    // Jobs usually use `bounded_out_of_orderness(OUT_OF_ORDER)`, with a watermark after each batch. Here, a
    // watermark follows each ticket, so that the output is always the same.
    let watermarks = WatermarkStrategy::punctuated(|_: &i64, at: Timestamp| {
        Some(at - OUT_OF_ORDER - Duration::from_millis(1))
    });
    let (windows, lost) = env
        .source("tickets", arriving.per_second(arguments.per_second))
        .parallelism(1) // one gangway
        .watermarks(watermarks.timestamps(|scanned: &i64| scanned * 1000))
        .operate("watch", Watch)
        .key_by(|_| "ferry".to_owned())
        .window(Tumbling::event_time(WINDOW_SIZE))
        .allowed_lateness(ALLOWED_LATENESS)
        .late_output(&too_late)
        .count()
        .side_output(&too_late);
    windows
        .global()
        .map(move |result| {
            let [start, end] = [result.window.start, result.window.end].map(|t| t.millis() / 1000);
            let (count, before) = (result.value, counts.insert(start, result.value));
            let before = before.map_or_else(String::new, |n| format!(", refined: it was {n}"));
            format!("{ARROW} {start} s to {end} s: {count} tickets{before}")
        })
        .parallelism(1)
        .sink("windows", Print::new());
    lost.global()
        .map(|scanned| format!("{ARROW} too late, to the side output: ticket of {scanned} s"))
        .parallelism(1)
        .sink("lost", Print::new());
    let result = env.execute("late data")?;
    if arguments.env.plan.is_none() {
        println!("{} tickets, {} too late", result.records_in("tickets"), result.late());
    }
    Ok(())
}
