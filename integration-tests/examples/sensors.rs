//! The next version of `meters`, from whose savepoints it goes on: the program has another name, and the type of its
//! keys one more variant.

use serde::{Deserialize, Serialize};
use tidegate::prelude::*;

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Device {
    Meter(u64),
    Sensor(String),
}

#[derive(Clone, Serialize, Deserialize)]
struct Readings {
    meter: u64,
    count: u64,
}

fn device(readings: &Readings) -> Device {
    match readings.meter {
        100.. => Device::Sensor(readings.meter.to_string()),
        meter => Device::Meter(meter),
    }
}

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let reading = |n| Readings { meter: n % 100, count: 1 };
    env.source("readings", Generator::new(20_000, reading))
        .key_by(device)
        .reduce(|all, one| Readings { meter: one.meter, count: all.count + one.count })
        .map(|readings| format!("{} {}", readings.meter, readings.count))
        .sink("counts", Print::new());
    env.execute("sensors")?;
    Ok(())
}
