//! The payments of `examples/pipeline.rs`, charged by a job of standard operators.
//!
//! ```text
//! cargo run --release --example pipeline_standard -- --dashboard
//! ```
//!
//! The job has back pressure without any code for it. `docs/jobs/slow-services.md` compares the three programs.

#[path = "pipeline/payments.rs"]
mod payments;

use clap::Parser;
use payments::*;
use tidegate::prelude::*;
use tidegate::stream::{AsyncSettings, Retry};

/// Charge payments with a slow service.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    env: EnvArgs,
}

fn main() -> anyhow::Result<()> {
    let Arguments { options, env } = Arguments::parse();
    let outputs = Outputs::new(&options)?;
    let service = start_service(options.stall)?;
    let is_plan = env.plan.is_some();
    let env = StreamEnv::new(env);
    let (invalid, given_up) = (SideOutput::new("invalid"), SideOutput::new("given up"));

    let payments = Generator::new(options.records, Payment::new).per_second(PER_SECOND);
    let calls = AsyncSettings::unordered()
        .capacity(CALLS)
        .timeout(CALL_TIMEOUT)
        .retry(Retry::exponential(ATTEMPTS, PAUSES.0, PAUSES.1).jitter())
        .dead_letters(&given_up);
    let (valid, invalid) = env
        .source("payments", payments)
        .map_or_dead_letter(&invalid, |payment: Payment| payment.check().map(|()| payment))
        .side_output(&invalid);
    let (receipts, given_up) = valid
        .key_by(|payment| payment.customer)
        .fold(0, |count, _, payment| payment.invoice(count))
        .async_map_with(calls, move |invoice| charge(service, invoice))
        .side_output(&given_up);
    receipts.sink("receipts", FileSink::json_lines(&outputs.charged));
    invalid
        .map(|letter| Failed::new(letter.record, letter.reason))
        .sink("invalid", FileSink::json_lines(&outputs.invalid));
    given_up
        .map(|letter| Failed::new(letter.record.payment, letter.reason))
        .sink("given up", FileSink::json_lines(&outputs.given_up));

    env.execute("payments")?;
    if is_plan {
        return Ok(());
    }
    outputs.account(options.records)
}
