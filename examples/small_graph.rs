//! The smallest graph that is written by hand: three vertices and two edges.

use tidegate::graph::{Global, Map, Rebalance};
use tidegate::prelude::*;

fn main() -> Result<()> {
    let env = StreamEnv::from_args()?;
    let graph = env.actors();

    let numbers = graph.source("numbers", Values::new([1, 2, 3]));
    let square = graph.vertex("square", Map::new(|n: u64| n * n));
    let print = graph.sink("print", Print::new()).parallelism(1);

    graph.edge(&numbers, &square, Rebalance).edge(&square, &print, Global);

    env.execute("squares")?;
    Ok(())
}
