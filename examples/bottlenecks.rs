//! Jobs with a deliberate problem, to see how the dashboard explains each.
//!
//! ```text
//! cargo run --release --example bottlenecks -- hot-key --parallelism 4 --dashboard --show-records
//! ```

use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::io::Read;
use std::net::TcpListener;
use std::thread;
use std::time::SystemTime;
use tidegate::{connectors::BlackHole, connectors::SocketSink, prelude::*};

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Problem {
    /// None: the job keeps up with 50,000 orders per second
    None,
    /// Orders are written to a server that reads slowly
    SlowSink,
    /// Four of five orders have the same customer
    HotKey,
    /// Each order needs a lot of CPU time
    Expensive,
    /// Each order waits for a millisecond, as for the response of a service
    BlockingCall,
    /// A second source has no records, and event time waits for it
    SilentSource,
    /// Checkpoints time out, because a slow sink delays their barriers
    LateCheckpoints,
    /// One order in a million makes the job panic
    Panic,
}

/// Run a job with a deliberate problem, to see how the dashboard explains it
#[derive(Parser)]
struct Arguments {
    /// The problem
    problem: Problem,
    #[command(flatten)]
    env: EnvArgs,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    number: u64,
    customer: u64,
    cents: u64,
    milliseconds: i64,
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Order { number, customer, cents, milliseconds } = self;
        write!(f, "order {number} of customer {customer:0>9} at {milliseconds}: {cents:>12} cents")
    }
}

/// Starts a server that reads 4 KB every 20 ms, and returns its address.
fn slow_server() -> Result<String> {
    let server = TcpListener::bind("127.0.0.1:0")?;
    let address = server.local_addr()?.to_string();
    thread::spawn(move || {
        for connection in server.incoming() {
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                while let Ok(1..) = connection.as_ref().map_or(Ok(0), |mut c| c.read(&mut buffer)) {
                    block(Duration::from_millis(20));
                }
            });
        }
    });
    Ok(address)
}

/// Computes for about 20 microseconds.
fn appraise(order: Order) -> Order {
    let mut cents = order.cents;
    for _ in 0..20_000 {
        cents = std::hint::black_box(cents.wrapping_mul(6364136223846793005).wrapping_add(1));
    }
    Order { cents: order.cents + cents % 2, ..order }
}

/// Blocks the thread, as bad code does.
#[allow(clippy::disallowed_methods, reason = "this is the problem that the example shows")]
fn block(time: Duration) {
    thread::sleep(time);
}

fn now() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_millis() as i64
}

/// Adds a source of orders, which are made when they are read.
fn read_orders<F: Fn(u64) -> Order + Send + Sync + 'static>(
    env: &StreamEnv,
    name: &str,
    per_second: f64,
    make: F,
) -> DataStream<Order, impl Upstream<Out = Order> + use<F>> {
    let watermarks = WatermarkStrategy::bounded_out_of_orderness(Duration::from_secs(1));
    env.source(name, Generator::unbounded(make).per_second(per_second))
        .watermarks(watermarks.timestamps(|order: &Order| order.milliseconds))
}

/// Writes the total of each customer to a server that reads slowly.
fn write_to_slow_server(orders: DataStream<Order, impl Upstream<Out = Order>>) -> Result<()> {
    let totals = orders.key_by(|order| order.customer);
    let totals = totals.reduce(|sum, order| Order { cents: sum.cents + order.cents, ..order });
    totals.sink("warehouse", SocketSink::connect(slow_server()?));
    Ok(())
}

/// Counts orders and returns together. Their windows wait for the event time of the returns, which have no records.
fn count_with_silent_returns(
    env: &StreamEnv,
    orders: DataStream<Order, impl Upstream<Out = Order>>,
) {
    let returns = read_orders(env, "returns", 0.001, |number| Order {
        number,
        customer: 1,
        cents: 0,
        milliseconds: now(),
    });
    orders
        .union(returns)
        .key_by(|order| order.customer)
        .window(Tumbling::event_time(Duration::from_secs(1)))
        .count()
        .sink("dropped", BlackHole);
}

/// Adds up the orders of each customer, with the problem in the function that does so.
fn appraise_orders(orders: DataStream<Order, impl Upstream<Out = Order>>, problem: Problem) {
    let work = move |order: Order| {
        match problem {
            Problem::HotKey | Problem::Expensive => return appraise(order),
            Problem::BlockingCall => block(Duration::from_millis(1)),
            Problem::Panic => assert!(order.number % 1_000_000 != 999_999, "a bad order"),
            _ => {}
        }
        order
    };
    let appraised = orders
        .key_by(|order| order.customer)
        .reduce(move |sum, order| Order { cents: sum.cents + order.cents, ..work(order) });
    appraised.sink("dropped", BlackHole);
}

fn main() -> Result<()> {
    let Arguments { problem, env } = Arguments::parse();
    let mut env = StreamEnv::new(env);
    if problem == Problem::LateCheckpoints
        && let Some(checkpoints) = &mut env.settings_mut().checkpoints
    {
        checkpoints.timeout = Duration::from_secs(3);
    }
    let orders = read_orders(&env, "orders", 50_000.0, move |number| Order {
        number,
        customer: match problem {
            Problem::HotKey if number % 5 != 0 => 7,
            _ => number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 54,
        },
        cents: 100 + number % 9_900,
        milliseconds: now(),
    });
    match problem {
        Problem::SlowSink | Problem::LateCheckpoints => write_to_slow_server(orders)?,
        Problem::SilentSource => count_with_silent_returns(&env, orders),
        _ => appraise_orders(orders, problem),
    }
    env.execute("orders")?;
    Ok(())
}
