//! records of type `Flight` can't go to another subtask

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

#[derive(Clone)]
struct Flight {
    carrier: String,
}

fn main() {
    let flight = Flight { carrier: "UA".to_owned() };
    from_source(&GraphRef::default(), "flights", Values::new([flight]))
        .key_by(|flight| flight.carrier.clone())
        .fold(0_u64, |count, _, _| *count += 1)
        .sink("counts", BlackHole);
}
