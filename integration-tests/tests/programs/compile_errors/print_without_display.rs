//! records of type `Flight` can't be printed

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

#[derive(Clone)]
struct Flight;

fn main() {
    from_source(&GraphRef::default(), "flights", Values::new([Flight])).sink("out", Print::new());
}
