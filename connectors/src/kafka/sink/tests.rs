//! Tests of the commit protocol, without a broker.

mod rules;
mod simulation;
