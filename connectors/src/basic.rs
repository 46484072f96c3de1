//! The small sources and sinks, which need no other system.

#[cfg(feature = "async")]
pub mod async_source;
pub mod black_hole;
pub mod collect;
mod emitted;
pub mod function;
pub mod generator;
pub mod print;
mod stripes;
pub mod values;
