//! Duration` is not a window assigner

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

fn main() {
    from_source(&GraphRef::default(), "numbers", Values::new(0..9_u64))
        .key_by(|n| n % 3)
        .window(Duration::from_secs(60))
        .count()
        .sink("counts", BlackHole);
}
