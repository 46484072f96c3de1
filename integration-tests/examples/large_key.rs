//! Gives all records to one key of a stateful operator, and holds the watermark back until the end.

use clap::{Parser, ValueEnum};
use tidegate::prelude::*;
use tidegate::window::{Count, Frame, distinct, max, min, top};

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    SortedState,
    MapState,
    InOrder,
    First,
    IntervalJoin,
    AsOfJoin,
    Extremes,
    Distinct,
    Top,
    Sessions,
    Frames,
    OuterJoin,
    ForeignKey,
}

#[derive(Parser)]
struct Arguments {
    kind: Kind,
    /// A multiple of the disorder
    records: u64,
    /// The length of the stretches within which numbers are shuffled
    #[arg(long, default_value_t = 10_000)]
    disorder: u64,
    #[command(flatten)]
    env: EnvArgs,
}

/// Stores all numbers, and prints their sum once it has this many.
#[derive(Clone)]
struct StoreSorted(u64);

impl KeyedProcessFunction<u8, u64> for StoreSorted {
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
            return Err(repeated(number));
        }
        if all.len(cx) as u64 == self.0 {
            out.collect(Timestamp::MIN, all.range(cx, ..).map(|(_, number)| number).sum())?;
        }
        Ok(())
    }
}

/// Does the same with a `MapState`.
#[derive(Clone)]
struct StoreHashed(u64);

impl KeyedProcessFunction<u8, u64> for StoreHashed {
    type Out = u64;
    type State = MapState<u8, u64, u64>;

    fn open(
        &mut self,
        states: &mut KeyedStates<u8>,
        _: &mut OpenContext<'_>,
    ) -> Result<Self::State> {
        states.map("numbers")
    }

    fn process<C: Collector<u64>>(
        &mut self,
        all: &mut Self::State,
        cx: &ProcessContext<'_, u8>,
        number: u64,
        out: &mut C,
    ) -> Result {
        if all.insert(cx, number, number).is_some() {
            return Err(repeated(number));
        }
        if all.len(cx) as u64 == self.0 {
            let mut sum = 0;
            all.for_each(cx, |_, number| sum += number);
            out.collect(Timestamp::MIN, sum)?;
        }
        Ok(())
    }
}

fn repeated(number: u64) -> Error {
    Error::user(format_args!("{number} has come twice"))
}

fn discard<T: tidegate::stream::Record>(results: DataStream<T, impl Upstream<Out = T>>) {
    results.sink("nowhere", BlackHole);
}

fn main() -> Result {
    let Arguments { kind, records, disorder, env } = Arguments::parse();
    let env = StreamEnv::new(env);

    let numbers = |name| {
        let shuffled = move |number| number - number % disorder + number * 7919 % disorder;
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
        Kind::SortedState => _ = keyed("a").process(StoreSorted(records)).sink("sum", Print::new()),
        Kind::MapState => _ = keyed("a").process(StoreHashed(records)).sink("sum", Print::new()),
        Kind::InOrder => discard(keyed("a").in_event_time_order()),
        Kind::First => discard(keyed("a").first_within(gap)),
        Kind::IntervalJoin => {
            discard(keyed("a").interval_join(keyed("b")).between(0, 1).map(|a, b| a + b))
        }
        Kind::AsOfJoin => discard(keyed("a").as_of_join(keyed("b")).map(|a, b| a + b)),
        Kind::Extremes => discard(rows().aggregate((min(u64::clone), max(u64::clone)))),
        Kind::Distinct => discard(rows().aggregate(distinct(u64::clone))),
        Kind::Top => discard(rows().aggregate(top(10, u64::clone))),
        Kind::Frames => {
            discard(keyed("a").over(Frame::rows(records as u32 / 10)).aggregate(max(u64::clone)))
        }
        Kind::OuterJoin => {
            discard(keyed("a").interval_join(keyed("b")).between(0, 1).left_outer().map(|a, _| *a))
        }
        Kind::ForeignKey => {
            let partner = env.source("partner", Values::new([Change::upsert(0_u8, 1_u64)]));
            discard(numbers("rows").map(upsert).join_table(partner).on(|_| 0_u8).map(|a, b| a + b))
        }
        Kind::Sessions => discard(keyed("a").window(Session::event_time(gap)).aggregate(Count)),
    }
    env.execute("large key").map(drop)
}
