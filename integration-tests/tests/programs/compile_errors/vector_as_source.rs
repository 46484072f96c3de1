//! Vec<u64>` is not a source

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

fn main() {
    from_source(&GraphRef::default(), "numbers", vec![1_u64, 2, 3]).sink("out", BlackHole);
}
