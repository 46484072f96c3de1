//! Whole jobs through the API: their answers at every parallelism, their pace, and their ends.

mod alignment;
mod answers;
mod back_pressure;
mod broadcast;
mod by_hand;
mod chaining;
mod crashes;
mod extreme_times;
mod idleness;
mod joins;
mod lifecycle;
mod metrics;
mod pipeline;
mod placement;
mod process;
mod ready_operators;
mod sessions;
mod traces;
mod validation;
mod windows;
