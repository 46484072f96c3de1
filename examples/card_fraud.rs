//! Finds cards with a small payment and then a large one within a minute, although payments come twice and out of order.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Clone, Serialize, Deserialize)]
struct Payment {
    id: u64,
    card: u32,
    millis: i64,
    cents: u64,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;

    let payments =
        [(2, 7, 9_000, 80_000), (1, 7, 5_000, 50), (2, 7, 9_000, 80_000), (3, 8, 9_500, 80_000)]
            .map(|(id, card, millis, cents)| Payment { id, card, millis, cents });
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(10))
        .timestamps(|payment: &Payment| payment.millis);

    env.source("payments", Values::new(payments))
        .watermarks(watermarks)
        .key_by(|payment| payment.id)
        .first_within(Duration::from_secs(3600))
        .key_by(|payment| payment.card)
        .in_event_time_order()
        .key_by(|payment| payment.card)
        .fold(None, |last_small: &mut Option<i64>, card, payment| {
            if payment.cents < 100 {
                *last_small = Some(payment.millis);
            }
            let follows_small = last_small.is_some_and(|small| payment.millis - small <= 60_000);
            (follows_small && payment.cents > 50_000)
                .then(|| format!("card {card}: check payment {}", payment.id))
        })
        .filter_map(|alarm| alarm)
        .sink("print", Print::new());

    env.execute("card fraud")?;
    Ok(())
}
