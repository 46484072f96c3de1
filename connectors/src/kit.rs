//! The parts from which connectors are built, ours and yours.
//!
//! A system that can [`Connect`] becomes a source as a [`Log`], a sink as a [`Store`], and a table for joins as a `Lookup`. The
//! kit does the rest: threads, batches, retries, timeouts, dead letters and metrics. `docs/connectors/custom.md` is the guide.

#[doc(hidden)]
pub mod advice;
#[cfg(feature = "s3")]
pub(crate) mod bucket;
pub(crate) mod buffered_writer;
#[cfg(feature = "s3")]
pub(crate) mod bundle;
pub(crate) mod client;
mod connect;
pub mod dead_letters;
pub(crate) mod deadline;
pub(crate) mod dns;
pub(crate) mod failpoints;
#[cfg(feature = "http-client")]
pub(crate) mod http;
#[doc(hidden)]
pub mod late_type;
pub(crate) mod letter_line;
pub mod log;
#[cfg(feature = "async")]
pub mod lookup;
#[cfg(feature = "async")]
pub mod lookup_cache;
pub(crate) mod lost_checkpoints;
pub(crate) mod outage;
#[doc(hidden)]
pub mod reader_thread;
pub mod store;
#[cfg(test)]
pub(crate) mod testing;
mod tls;
pub mod transactional;
pub(crate) mod upsert_keys;
pub(crate) mod writer_thread;

pub use connect::Connect;
pub use log::{Log, LogSource, Page};
#[cfg(feature = "async")]
pub use lookup::{Found, Lookup, LookupSettings, LookupStream};
pub use store::{Batch, Outcome, Row, Store, StoreSink, Sweep};
pub use tls::Tls;
