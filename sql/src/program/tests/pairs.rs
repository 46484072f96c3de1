//! SQL has its own joins, top N and aggregates, because they store other state. Each must agree with the engine's on one input.

use crate::Sql;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tidegate::prelude::*;
use tidegate::testing;
use tidegate::window::sum;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Bid {
    item: i64,
    /// No two bids have the same.
    price: i64,
    at: Timestamp,
}

/// Returns bids on three items within half a minute, in the order of their times.
fn bids() -> impl Strategy<Value = Vec<Bid>> {
    proptest::collection::vec((0..30_i64, 0..3_i64, 0..9_i64), 0..40).prop_map(|mut drawn| {
        drawn.sort();
        let bid = |(number, (second, item, hundreds)): (i64, (i64, i64, i64))| Bid {
            item,
            price: 100 * hundreds + number,
            at: Timestamp(1000 * second),
        };
        (0..).zip(drawn).map(bid).collect()
    })
}

fn stream(env: &StreamEnv, name: &str, bids: &[Bid]) -> DataStream<Bid> {
    let timed = bids.iter().map(|bid| (bid.at.0, bid.clone()));
    env.source(name, Values::timestamped(timed)).watermarks(WatermarkStrategy::monotonous()).boxed()
}

/// Returns the sorted rows of a query over the table `bids`.
fn answer(bids: &[Bid], query: &str) -> Vec<(i64, i64)> {
    let rows = testing::run(2, |env| {
        let sql = Sql::new(env).table("bids", stream(env, "bids", bids)).event_time("at");
        sql.query::<(i64, i64)>(query).unwrap()
    });
    rows.unwrap().sorted()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn windows_have_the_same_sums(bids in bids()) {
        let sums = testing::run(2, |env| {
            stream(env, "bids", &bids)
                .key_by(|bid| bid.item)
                .window(Tumbling::event_time(Duration::from_secs(5)))
                .aggregate(sum(|bid: &Bid| bid.price))
                .map(|total| (total.key, total.value))
        });

        let query = "SELECT item, sum(price) FROM bids GROUP BY item, TUMBLE(`at`, INTERVAL '5' SECOND)";
        prop_assert_eq!(answer(&bids, query), sums.unwrap().sorted());
    }

    #[test]
    fn an_interval_join_has_the_same_pairs(bids in bids()) {
        let pairs = testing::run(2, |env| {
            stream(env, "first", &bids)
                .key_by(|bid| bid.item)
                .interval_join(stream(env, "second", &bids).key_by(|bid| bid.item))
                .between(0, Duration::from_secs(3))
                .process(|_, first, second| Some((first.price, second.price)))
        });

        let query = "SELECT a.price, b.price AS later FROM bids a JOIN bids b
            ON a.item = b.item AND b.`at` BETWEEN a.`at` AND a.`at` + INTERVAL '3' SECOND";
        prop_assert_eq!(answer(&bids, query), pairs.unwrap().sorted());
    }

    #[test]
    fn a_top_has_the_same_ranks(bids in bids()) {
        let changes = testing::run(2, |env| {
            stream(env, "bids", &bids).key_by(|bid| bid.item).top(3, |bid| bid.price)
        });
        let last = changes.unwrap().values().into_iter().map(|change| (change.key, change.after));
        let ranks: BTreeMap<_, _> = last.collect();
        let mut ranks: Vec<_> =
            ranks.into_iter().filter_map(|((_, rank), bid)| Some((rank as i64, bid?.price))).collect();
        ranks.sort();

        let query = "SELECT place, price FROM
            (SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS place FROM bids) WHERE place <= 3";
        prop_assert_eq!(answer(&bids, query), ranks);
    }
}
