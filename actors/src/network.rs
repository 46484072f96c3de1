//! The frames that the processes of a job exchange, and the memory that holds them.

pub(crate) mod border;
pub(crate) mod frame;
pub(crate) mod network_memory;
pub(crate) mod protocol;
pub(crate) mod received_frame;
