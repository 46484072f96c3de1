//! Checkpoints of a whole job: when they are triggered, where they are stored, and which process may complete them.

pub mod checkpointing;
pub mod coordinator;
pub(crate) mod fencing;
pub mod handover;
pub mod ledger;
pub mod offline;
