//! values of type `f64` can't be keys

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

fn main() {
    from_source(&GraphRef::default(), "prices", Values::new([1.5_f64]))
        .key_by(|price| *price)
        .reduce(|a, b| a + b)
        .sink("sums", BlackHole);
}
