//! The benchmark's modules without its `main`, so that their tests run with all others.

#![allow(dead_code, reason = "what only `main` uses")]

mod answer_rows;
mod bare_loops;
mod benchmarks;
mod csv_out;
mod digest;
mod events;
mod generator;
mod jobs;
mod options;
mod report;
mod rules;
