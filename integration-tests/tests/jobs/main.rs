//! Whole jobs through the API: their answers at every parallelism, their pace, and their ends.

mod alignment;
mod answers;
mod back_pressure;
mod broadcast;
mod by_hand;
mod chaining;
mod combinations;
mod crashes;
mod extreme_times;
mod graphs;
mod idleness;
mod in_application;
mod joins;
mod lifecycle;
mod metrics;
mod pipeline;
mod placement;
mod process;
mod random_jobs;
mod ready_operators;
mod sequences;
mod sessions;
mod stops;
mod traces;
mod validation;
mod windows;
