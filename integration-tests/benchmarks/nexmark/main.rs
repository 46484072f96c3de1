//! NEXMark's queries, on the engine and as bare loops: compares speed and results.
//!
//! ```text
//! "$(.ci/example nexmark)" --query q5 --events 10_000_000 --parallelism 2 --mode lean
//! "$(.ci/example nexmark)" --query q5 --events 10_000_000 --mode lean --baseline
//! ```
//!
//! Both lines must end in the same digest. `--csv DIR` writes events and results, for others to check. `--bench` compares
//! the two, and with them parallelism, latency and memory, with the targets that the engine sets itself.
//!
//! | file | contents |
//! |---|---|
//! | `events.rs`, `events/` | persons, auctions and bids in two sizes, and the traits that the queries read them by |
//! | `generator.rs` | event number n of a seed |
//! | `rules.rs`, `answer_rows.rs` | rules of the queries: filters, classes, ties; the rows of their results |
//! | `digest.rs`, `csv_out.rs` | the sink of rows: count, order-independent digest, CSV |
//! | `bare_loops/` | the queries as bare loops, and the table that defines them |
//! | `benchmarks/` | `--bench`: tables of ratios, medians of alternating runs in one process |
//! | `options.rs`, `report.rs` | the command line, the line that it prints |

mod answer_rows;
mod bare_loops;
mod benchmarks;
mod csv_out;
mod digest;
mod events;
mod generator;
mod jobs;
mod options;
mod report;
mod rules;

use crate::csv_out::RowFile;
use crate::digest::RowSink;
use crate::events::{Event, FullEvent, LeanEvent};
use crate::jobs::Run;
use crate::options::{Arguments, Mode, Options, Query};
use crate::report::{Report, Stopwatch};
use anyhow::Result;
use clap::Parser;
use std::process::ExitCode;
use tidegate::{eprintln, println};

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(part) = arguments.bench_part {
        return match benchmarks::run_child(part, &arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => failed(&error),
        };
    }
    if arguments.bench {
        // A missed target is printed, but isn't an error.
        benchmarks::run(&arguments);
        return ExitCode::SUCCESS;
    }
    let (query, options) = match arguments.check() {
        Ok(checked) => checked,
        Err(line) => {
            eprintln!("error: {line}");
            return ExitCode::from(2);
        }
    };
    let done = match arguments.mode {
        Mode::Full => run::<FullEvent>(&arguments, query, &options),
        Mode::Lean => run::<LeanEvent>(&arguments, query, &options),
    };
    match done {
        Ok(report) if arguments.json => match serde_json::to_string(&report) {
            Ok(json) => println!("{json}"),
            Err(error) => return failed(&error.into()),
        },
        Ok(report) => println!("{report}"),
        Err(error) => return failed(&error),
    }
    ExitCode::SUCCESS
}

fn failed(error: &anyhow::Error) -> ExitCode {
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

/// Runs a query and measures it. CSV of the events is written before the clock starts.
fn run<E: Event>(arguments: &Arguments, query: Query, options: &Options) -> Result<Report> {
    let file = arguments.csv.as_deref().map(RowFile::results_in).transpose()?;
    if let Some(folder) = &arguments.csv {
        csv_out::write_events::<E>(folder, &options.generator, options.events)?;
    }
    let mut sink =
        if arguments.count_only { RowSink::counting() } else { RowSink::new(file.clone()) };
    let watch = Stopwatch::start();
    let (outcome, parallelism) = if arguments.baseline {
        bare_loops::run::<E>(query, options, &mut sink);
        (sink.outcome(), 1)
    } else {
        (jobs::run::<E>(query, options, sink, Run::of(arguments))?, options.parallelism)
    };
    let report = Report::new(
        (query.name(), arguments.mode.name()),
        (options.events, parallelism),
        outcome,
        watch,
    );
    file.map_or(Ok(()), |file| file.finish())?;
    Ok(report)
}
