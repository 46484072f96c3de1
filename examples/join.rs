//! Pairs each order with the payment that follows it within a minute.

use tidegate::prelude::*;

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;

    // Milliseconds, and the number of an order. A payment also has cents.
    let orders = Values::timestamped([(1_000, 1), (2_000, 2), (3_000, 3)]);
    let payments = Values::timestamped([(9_000, (1, 450)), (90_000, (2, 1200))]);

    let payments = env
        .source("payments", payments)
        .watermarks(WatermarkStrategy::monotonous())
        .key_by(|(order, _)| *order);

    env.source("orders", orders)
        .watermarks(WatermarkStrategy::monotonous())
        .key_by(|order| *order)
        .interval_join(payments)
        .between(0, Duration::from_secs(60))
        .map(|order, (_, cents)| format!("order {order} is paid: {cents} cents"))
        .sink("print", Print::new());

    env.execute("paid orders")?;
    Ok(())
}
