//! Gives all records to one key of a stateful operator, and holds the watermark back until the end.

use clap::{Parser, ValueEnum};
use tidegate::prelude::*;
use tidegate::window::{Count, distinct, max, min, top};

/// The length of the stretches within which numbers are out of order.
const DISORDER: u64 = 10_000;

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    SortedState,
    InOrder,
    First,
    IntervalJoin,
    AsOfJoin,
    Extremes,
    Distinct,
    Top,
    Sessions,
}

#[derive(Parser)]
struct Arguments {
    kind: Kind,
    /// A multiple of 10,000
    records: u64,
    #[command(flatten)]
    env: EnvArgs,
}

/// Stores all numbers, and prints their sum once it has this many.
#[derive(Clone)]
struct Store(u64);

impl KeyedProcessFunction<u8, u64> for Store {
    type Out = u64;
    type State = SortedState<u8, u64, u64>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u8>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.sorted("numbers")
    }

    fn process<C: Collector<u64>>(
        &mut self,
        all: &mut Self::State,
        cx: &ProcessContext<'_, u8>,
        number: u64,
        out: &mut C,
    ) -> Result {
        if all.insert(cx, number, number).is_some() {
            return Err(Error::user(format_args!("{number} has come twice")));
        }
        if all.len(cx) as u64 == self.0 {
            out.collect(Timestamp::MIN, all.range(cx, ..).map(|(_, number)| number).sum())?;
        }
        Ok(())
    }
}

fn discard<T: tidegate::stream::Record>(results: DataStream<T, impl Upstream<Out = T>>) {
    results.sink("nowhere", BlackHole);
}

fn main() -> Result {
    let Arguments { kind, records, env } = Arguments::parse();
    let env = StreamEnv::new(env);

    let numbers = |name| {
        let shuffled = |number| number - number % DISORDER + number * 7919 % DISORDER;
        let times =
            WatermarkStrategy::none().timestamps(|number: &u64| Timestamp(3 * *number as i64));
        env.source(name, Generator::new(records, shuffled)).watermarks(times).boxed()
    };
    let keyed = |name| numbers(name).key_by(|_| 0_u8);
    // Each row is replaced once.
    let upsert = move |number: u64| Change::upsert(number % (records / 2), number);
    let rows = || numbers("rows").map(upsert).with_old_rows().boxed().group_by(|_| 0_u8);
    let gap = Duration::from_millis(2);

    match kind {
        Kind::SortedState => _ = keyed("a").process(Store(records)).sink("sum", Print::new()),
        Kind::InOrder => discard(keyed("a").in_event_time_order()),
        Kind::First => discard(keyed("a").first_within(gap)),
        Kind::IntervalJoin => {
            discard(keyed("a").interval_join(keyed("b")).between(0, 1).map(|a, b| a + b))
        }
        Kind::AsOfJoin => discard(keyed("a").as_of_join(keyed("b")).map(|a, b| a + b)),
        Kind::Extremes => discard(rows().aggregate((min(u64::clone), max(u64::clone)))),
        Kind::Distinct => discard(rows().aggregate(distinct(u64::clone))),
        Kind::Top => discard(rows().aggregate(top(10, u64::clone))),
        Kind::Sessions => discard(keyed("a").window(Session::event_time(gap)).aggregate(Count)),
    }
    env.execute("large key").map(drop)
}
