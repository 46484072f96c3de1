//! Tests that span several kinds of state.

mod handover;
mod ttl;
