//! A pipeline that copes with a slow, unreliable service: payments go through five stages with limits, credits and a status.
//!
//! ```text
//! cargo run --release --example pipeline
//! cargo run --release --example pipeline -- --records 10000 --output /tmp/payments --dashboard
//! ```
//!
//! The service runs inside this program. It rejects some payments always and some once, never answers others, and pauses
//! for some seconds. `docs/jobs/slow-services.md` compares this program with `pipeline_standard` and `pipeline_manual`, which
//! do the same in other ways.

#[path = "pipeline/payments.rs"]
mod payments;
#[path = "pipeline/status.rs"]
mod status;
#[path = "pipeline/watch.rs"]
mod watch;

use clap::Parser;
use payments::*;
use tidegate::pipeline::*;
use tidegate::prelude::*;
use watch::watch;

/// Maximum number of payments per second that enter the pipeline, so that it catches up slowly after a pause.
const MAX_PER_SECOND: f64 = 500.0;

/// Charge payments with a slow service, in five stages.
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

    let gateway = Gateway::new().max_requests_per_second(MAX_PER_SECOND);
    let egress = AsyncEgress::new()
        .max_concurrent_operations(CALLS)
        .max_retries(ATTEMPTS)
        .operation_timeout(CALL_TIMEOUT)
        .retry_delays(PAUSES.0, PAUSES.1)
        .dead_letters(&given_up);
    let (valid, invalid) = env
        .source("payments", Generator::new(options.records, Payment::new).per_second(PER_SECOND))
        .gateway(gateway)
        .key_gen(KeyGen::new(), |payment| payment.customer)
        .ingress(Ingress::new().invalid(&invalid), |keyed| keyed.value.check(), |keyed| keyed.value)
        .side_output(&invalid);
    let (receipts, given_up) = valid
        .key_by(|payment| payment.customer)
        .fold(0, |count, _, payment| payment.invoice(count))
        .async_egress(egress, move |invoice| charge(service, invoice))
        .side_output(&given_up);
    receipts.map(|answer| answer.value).final_sink(
        "receipts",
        FinalSink::new(),
        FileSink::json_lines(&outputs.charged),
    );
    invalid
        .map(|letter| Failed::new(letter.record.value, letter.reason))
        .sink("invalid", FileSink::json_lines(&outputs.invalid));
    given_up
        .map(|letter| Failed::new(letter.record.payment, letter.reason))
        .sink("given up", FileSink::json_lines(&outputs.given_up));

    if is_plan {
        env.execute("payments")?;
        return Ok(());
    }
    watch(env.start("payments")?)?;
    outputs.account(options.records)
}
