//! Keeps the balance of each account: a small state to try `tidegate state` with.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Balance {
    payments: u64,
    cents: i64,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let payments = [("ada", 1200), ("bob", 700), ("ada", 300)]
        .map(|(account, cents)| (account.to_owned(), cents));

    env.source("payments", Values::new(payments))
        .key_by(|(account, _)| account.clone())
        .fold(Balance::default(), |balance, account, (_, cents): (String, i64)| {
            balance.payments += 1;
            balance.cents += cents;
            format!("{account}: {} payments, {} cents", balance.payments, balance.cents)
        })
        .uid("balances")
        .sink("print", Print::new());

    env.execute("balances")?;
    Ok(())
}
