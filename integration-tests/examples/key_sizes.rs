//! Spreads rows of any length over any number of keys of a stateful operator, and holds the watermark back until the end.

use clap::{Parser, ValueEnum};
use tidegate::prelude::*;

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    SortedState,
    MapState,
    InOrder,
    IntervalJoin,
    AsOfJoin,
}

#[derive(Parser)]
struct Arguments {
    kind: Kind,
    rows: u64,
    keys: u64,
    /// The bytes of each row's text
    width: usize,
    #[command(flatten)]
    env: EnvArgs,
}

type Row = (u64, String);

/// Stores the texts of each key by their numbers. Emits the number of a row that finds its key with more or fewer than it should.
#[derive(Clone)]
struct Store {
    keys: u64,
    is_sorted: bool,
}

enum Texts {
    Sorted(SortedState<u64, u64, String>),
    Hashed(MapState<u64, u64, String>),
}

impl KeyedProcessFunction<u64, Row> for Store {
    type Out = u64;
    type State = Texts;

    fn open(&mut self, states: &mut KeyedStates<u64>, _: &mut OpenContext<'_>) -> Result<Texts> {
        if self.is_sorted {
            states.sorted("texts").map(Texts::Sorted)
        } else {
            states.map("texts").map(Texts::Hashed)
        }
    }

    fn process<C: Collector<u64>>(
        &mut self,
        texts: &mut Texts,
        cx: &ProcessContext<'_, u64>,
        (number, text): Row,
        out: &mut C,
    ) -> Result {
        let count = match texts {
            Texts::Sorted(texts) => {
                texts.insert(cx, number, text);
                texts.len(cx)
            }
            Texts::Hashed(texts) => {
                texts.insert(cx, number, text);
                texts.len(cx)
            }
        };
        if count as u64 != number / self.keys + 1 {
            out.collect(Timestamp::MIN, number)?;
        }
        Ok(())
    }
}

fn main() -> Result {
    let Arguments { kind, rows, keys, width, env } = Arguments::parse();
    let env = StreamEnv::new(env);

    // One reader keeps the rows of each key in their order.
    let keyed = |name, rows| {
        let row = move |number: u64| (number, format!("{number:x<width$}"));
        let times = WatermarkStrategy::none().timestamps(|row: &Row| Timestamp(row.0 as i64));
        let source = env.source(name, Generator::new(rows, row)).parallelism(1);
        source.watermarks(times).parallelism(1).boxed().key_by(move |row: &Row| row.0 % keys)
    };

    match kind {
        Kind::SortedState | Kind::MapState => {
            let store = Store { keys, is_sorted: matches!(kind, Kind::SortedState) };
            keyed("a", rows).process(store).sink("wrong rows", Print::new())
        }
        Kind::InOrder => keyed("a", rows).in_event_time_order().sink("nowhere", BlackHole),
        Kind::IntervalJoin => {
            let pairs = keyed("a", rows).interval_join(keyed("b", 1)).between(0, 1);
            pairs.map(|a, b| a.0 + b.0).sink("nowhere", BlackHole)
        }
        Kind::AsOfJoin => {
            let pairs = keyed("b", 1).as_of_join(keyed("a", rows));
            pairs.map(|a, b| a.0 + b.0).sink("nowhere", BlackHole)
        }
    };
    env.execute("key sizes").map(drop)
}
