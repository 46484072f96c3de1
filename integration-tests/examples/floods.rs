//! A job that sends texts faster than its first worker takes them, and keeps the last one of each key.

use clap::Parser;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use tidegate::connectors::BlackHole;
use tidegate::prelude::*;

/// The slow worker pauses after this many records, on average.
const RECORDS_PER_PAUSE: u64 = 16;

#[derive(Parser)]
struct Arguments {
    /// Number of records
    #[arg(long, default_value_t = u64::MAX)]
    records: u64,
    /// Number of keys
    #[arg(long, default_value_t = 1_000)]
    keys: u64,
    /// Bytes of each thousandth text; the others have 400
    #[arg(long, default_value_t = 400)]
    longest: usize,
    /// Folder for the numbers of all records
    #[arg(long)]
    output: Option<PathBuf>,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, Serialize, Deserialize)]
struct Number {
    number: u64,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let (keys, longest) = (arguments.keys, arguments.longest);
    let is_slow = std::env::var("TIDEGATE_WORKER").is_ok_and(|worker| worker.starts_with("0 "));
    let text = move |n: u64| {
        let bytes = if n % 1_000 == 999 { longest } else { 400 };
        (n, n.to_string() + &"x".repeat(bytes))
    };
    let mut env = StreamEnv::new(arguments.env);
    // Credits would stop the senders long before the memory of the network is full.
    env.settings_mut().channels.max_credits = u32::MAX;
    let numbers = env
        .source("texts", Generator::new(arguments.records, text))
        .key_by(move |(n, _)| n % keys)
        .reduce(|_, last| last)
        .map(move |(number, text)| {
            assert!(text.trim_end_matches('x') == number.to_string());
            if is_slow && number % RECORDS_PER_PAUSE == 0 {
                std::thread::park_timeout(Duration::from_millis(2));
            }
            Number { number }
        });
    match arguments.output {
        Some(folder) => numbers.sink("numbers", FileSink::csv(folder)),
        None => numbers.sink("nowhere", BlackHole),
    };
    env.execute("floods")?;
    Ok(())
}
