//! Tests of masters and workers over real connections.

mod fuzz;
mod master;
