//! A thousand records a second through two keyed exchanges, for the cost of watermarks in a wide job.

use clap::Parser;
use tidegate::connectors::BlackHole;
use tidegate::prelude::*;

const KEYS: u64 = 100_000;

#[derive(Parser)]
struct Arguments {
    /// Milliseconds of event time from one record to the next
    #[arg(long)]
    step: i64,
    #[command(flatten)]
    env: EnvArgs,
}

fn main() -> Result<()> {
    let Arguments { step, env } = Arguments::parse();
    let count = |count: &mut u64, _: &u64, number: u64| {
        *count += 1;
        number
    };

    let env = StreamEnv::new(env);
    env.source("numbers", Generator::unbounded(|number: u64| number).per_second(1_000.0))
        .watermarks(
            WatermarkStrategy::monotonous().timestamps(move |number: &u64| *number as i64 * step),
        )
        .key_by(|number| number % KEYS)
        .fold(0, count)
        .key_by(|number| (7 * number + 1) % KEYS)
        .fold(0, count)
        .sink("nowhere", BlackHole);
    env.execute("trickle")?;
    Ok(())
}
