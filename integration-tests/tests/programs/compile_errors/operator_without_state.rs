//! not all trait items implemented, missing: `state`

use tidegate_connectors::*;
use tidegate_engine::api::from_source;
use tidegate_engine::job::GraphRef;
use tidegate_engine::prelude::*;

#[derive(Clone)]
struct Count(u64);

impl Operator<u64> for Count {
    type Out = u64;

    fn process<C: Collector<u64>>(&mut self, at: Timestamp, _: u64, out: &mut C) -> Result {
        self.0 += 1;
        out.collect(at, self.0)
    }
}

fn main() {
    from_source(&GraphRef::default(), "numbers", Values::new(0..9_u64)).operate("count", Count(0)).sink("out", BlackHole);
}
