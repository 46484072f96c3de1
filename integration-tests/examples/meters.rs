//! A program in its first version: it counts the readings of meters. The next one, `sensors`, has another name and
//! knows one more kind of device.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Device {
    Meter(u64),
}

#[derive(Clone, Serialize, Deserialize)]
struct Readings {
    meter: u64,
    count: u64,
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let reading = |n| Readings { meter: n % 100, count: 1 };
    env.source("readings", Generator::new(20_000, reading))
        .key_by(|readings| Device::Meter(readings.meter))
        .reduce(|all, one| Readings { meter: one.meter, count: all.count + one.count })
        .map(|readings| format!("{} {}", readings.meter, readings.count))
        .sink("counts", Print::new());
    env.execute("meters")?;
    Ok(())
}
