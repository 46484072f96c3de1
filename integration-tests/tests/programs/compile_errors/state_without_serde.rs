//! values of type `Total` can't be kept as state

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

#[derive(Clone, Default)]
struct Total(u64);

fn main() {
    from_source(&GraphRef::default(), "numbers", Values::new(0..9_u64))
        .key_by(|n| n % 3)
        .fold(Total::default(), |total, _, n| total.0 += n)
        .sink("sums", BlackHole);
}
