//! Prices orders whose number follows the clock, for tests of the autoscaler. Each costs the same processor time.

use clap::{Parser, ValueEnum};
use rustix::time::{ClockId, clock_gettime};
use std::f64::consts::TAU;
use tidegate::actors::pause::pause;
use tidegate::connectors::{FunctionSource, SourceContext, SourceStatus};
use tidegate::prelude::*;

/// The processor time of one order, so that 10,000 orders per second need one core.
const ORDER_COST: Duration = Duration::from_micros(100);

/// The time for which a call to the slow database waits.
const CALL_TIME: Duration = Duration::from_millis(50);

#[derive(Parser)]
struct Arguments {
    /// Time of the first order, in milliseconds since 1970
    #[arg(long)]
    start: i64,
    /// Orders per second at the start
    #[arg(long, default_value_t = 1.0)]
    rate: f64,
    /// Orders per second at the peak
    #[arg(long, default_value_t = 1.0)]
    peak: f64,
    /// Seconds from the start to the peak
    #[arg(long, default_value_t = 1.0)]
    rise: f64,
    /// Seconds for which the peak lasts. Without them, the rate follows a sine
    #[arg(long)]
    plateau: Option<f64>,
    /// Problem that more subtasks don't solve
    #[arg(long)]
    problem: Option<Problem>,
    /// Price the orders of this topic instead, without an exchange
    #[arg(long, value_name = "SERVERS/TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Problem {
    Skew,
    Database,
    Blocking,
    Alignment,
}

/// Returns a source of the orders that are due, which pile up while the job is too slow.
fn orders(env: &StreamEnv, arguments: &Arguments) -> DataStream<u64> {
    let &Arguments { start, rate, peak, rise, plateau, .. } = arguments;
    let seconds_at_peak = move |time: f64| match plateau {
        Some(plateau) => (time - rise).clamp(0.0, plateau),
        None => time / 2.0 - rise / TAU * (TAU / 2.0 * time / rise).sin(),
    };
    let mut position = None;
    let source = FunctionSource::new(move |context: &mut SourceContext<u64>| {
        let next = position.map_or_else(|| context.restored_position(), |next| Ok(Some(next)))?;
        let next: u64 = next.unwrap_or(0);
        let time = (context.processing_time().millis() - start).max(0) as f64 / 1000.0;
        let due = (rate * time + (peak - rate) * seconds_at_peak(time)) as u64;
        let end = due.clamp(next, next + context.budget() as u64);
        (next..end).for_each(|order| context.collect(order));
        position = Some(end);
        context.set_position(&end)?;
        context.set_pending(due.saturating_sub(end));
        let rest = SourceStatus::Idle(Duration::from_millis(20));
        Ok::<_, Error>(if end < due { SourceStatus::More } else { rest })
    });
    env.source("orders", source.unbounded().replayable()).parallelism(1).boxed()
}

/// Computes until this thread has used the processor time of one order.
fn price(order: u64) -> u64 {
    let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let (end, mut price) = (used() + ORDER_COST, order);
    while used() < end {
        price = (0..1000).fold(price, |price, _| tidegate::state::key_hash(&price));
    }
    price
}

fn price_topic(env: StreamEnv, topic: &str, problem: Option<Problem>) -> Result<()> {
    let (servers, topic) = topic.rsplit_once('/').unwrap_or_default();
    let source = KafkaSource::json::<u64>().bootstrap_servers(servers).topic(topic);

    let mut orders = env.source("orders", source.build().map_err(Error::user)?).boxed();
    if problem == Some(Problem::Alignment) {
        orders = orders
            .watermarks(WatermarkStrategy::monotonous().align("all", Duration::from_secs(1)))
            .boxed();
    }
    orders.map(price).name("prices").sink("totals", BlackHole);
    env.execute("orders").map(drop)
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let (env, problem) = (StreamEnv::new(arguments.env.clone()), arguments.problem);
    if let Some(topic) = &arguments.topic {
        return price_topic(env, topic, problem);
    }

    let customers = if problem == Some(Problem::Skew) { 1 } else { 10_000 };
    let prices = orders(&env, &arguments)
        .key_by(move |order| order % customers)
        .fold(0, move |total: &mut u64, _, order| {
            match problem {
                Some(Problem::Blocking) => pause(ORDER_COST * 10),
                // On a busy machine, the processor would be a second bottleneck.
                Some(Problem::Database) => *total += 1,
                _ => *total = total.wrapping_add(price(order)),
            }
            *total
        })
        .name("prices");
    if problem == Some(Problem::Database) {
        let store = |total| async move {
            tokio::time::sleep(CALL_TIME).await;
            Ok::<_, Error>(total)
        };
        prices.async_map(store).name("database").sink("totals", BlackHole);
    } else {
        prices.sink("totals", BlackHole);
    }
    env.execute("orders")?;
    Ok(())
}
