//! Counts events for each of many keys. Kill one of its processes to see how fast the count continues.
//!
//! ```text
//! tidegate cluster start
//! "$(.ci/example recovery)" --checkpoint-interval 1000 --checkpoint-dir /tmp/recovery --detach
//! ```

use clap::Parser;
use tidegate::{connectors::BlackHole, prelude::*};

/// Counts events for each of many keys.
#[derive(Parser)]
struct Arguments {
    /// Number of keys
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    keys: u64,
    /// Events per second
    #[arg(long, value_name = "N", default_value_t = 300_000)]
    rate: u32,
    #[command(flatten)]
    env: EnvArgs,
}

fn main() -> Result<()> {
    let Arguments { keys, rate, env } = Arguments::parse();
    let env = StreamEnv::new(env);
    let events =
        Generator::unbounded(move |number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15) % keys);
    env.source("events", events.per_second(f64::from(rate)))
        .key_by(|key| *key)
        .fold(0u64, |count, key, _| {
            *count += 1;
            (*key, *count)
        })
        .sink("counts", BlackHole);
    env.execute("recovery")?;
    Ok(())
}
