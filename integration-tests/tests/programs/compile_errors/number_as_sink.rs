//! is not a sink for records of type `u64`

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

fn main() {
    from_source(&GraphRef::default(), "numbers", Values::new(0..9_u64)).sink("out", 7);
}
