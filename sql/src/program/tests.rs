//! The changes of a query, as a job in Rust gets them.

mod connectors;
mod pairs;

use super::*;
use serde::{Deserialize, Serialize};
use tidegate::window::sum;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sale {
    shop: String,
    cents: i64,
}

const TOTALS: &str = "SELECT shop, sum(cents) AS cents FROM sales GROUP BY shop";

fn with_sales(env: &StreamEnv) -> Sql<'_> {
    let sales =
        [("a", 10), ("b", 20), ("a", 1)].map(|(shop, cents)| Sale { shop: shop.into(), cents });
    Sql::new(env).table("sales", env.source("sales", Values::new(sales)))
}

#[test]
fn changes_have_the_keys_of_their_rows() {
    let env = StreamEnv::with_parallelism(2);
    let shown = Collect::new();
    let totals = with_sales(&env).changes_by::<String, Sale>(&["shop"], TOTALS).unwrap();
    totals.sink("totals", shown.clone());

    env.execute("totals").unwrap();

    let last = shown.values().into_iter().map(|change| (change.key, change.after.unwrap().cents));
    assert_eq!(BTreeMap::from_iter(last), BTreeMap::from([("a".into(), 11), ("b".into(), 20)]));
}

#[test]
fn changes_are_summed_again_in_rust() {
    let env = StreamEnv::with_parallelism(2);
    let shown = Collect::new();
    let totals = with_sales(&env).changes_by::<String, Sale>(&["shop"], TOTALS).unwrap();
    totals
        .with_old_rows()
        .group_by(|_| 0_u8)
        .aggregate(sum(|sale: &Sale| sale.cents))
        .sink("total", shown.clone());

    env.execute("total").unwrap();

    assert_eq!(shown.values().pop().unwrap().after, Some(31));
}

#[test]
fn an_answer_with_several_rows_needs_a_key() {
    let env = StreamEnv::with_parallelism(1);

    let error = with_sales(&env).changes_by::<(), Sale>(&[], TOTALS).err().unwrap();

    assert!(error.to_string().contains("name the columns of their key"), "{error}");
}
