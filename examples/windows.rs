//! Counts the clicks on each page per minute, although they arrive out of order.

use tidegate::prelude::*;

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;

    // Milliseconds and pages. The last click belongs to the first minute.
    let clicks = [(5_000, "home"), (61_000, "cart"), (58_000, "home")];

    env.source("clicks", Values::timestamped(clicks))
        .watermarks(WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(10)))
        .map(str::to_owned)
        .key_by(|page| page.clone())
        .window(Tumbling::event_time(Duration::from_secs(60)))
        .count()
        .map(|minute| format!("{} {}: {}", minute.window.start, minute.key, minute.value))
        .sink("print", Print::new());

    env.execute("clicks per minute")?;
    Ok(())
}
