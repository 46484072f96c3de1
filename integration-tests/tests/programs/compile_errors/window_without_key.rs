//! `.window(..)` needs a stream with keys

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

fn main() {
    from_source(&GraphRef::default(), "numbers", Values::new(0..9_u64))
        .window(Tumbling::event_time(Duration::from_secs(60)))
        .sink("counts", BlackHole);
}
