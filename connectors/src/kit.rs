//! The parts from which connectors are built, ours and yours.

#[cfg(feature = "s3")]
pub(crate) mod bucket;
pub(crate) mod buffered_writer;
#[cfg(feature = "s3")]
pub(crate) mod bundle;
pub(crate) mod client;
pub mod dead_letters;
pub(crate) mod dns;
pub(crate) mod failpoints;
#[cfg(feature = "http-client")]
pub(crate) mod http;
#[doc(hidden)]
pub mod late_type;
pub(crate) mod letter_line;
#[cfg(feature = "async")]
pub mod lookup_cache;
pub(crate) mod outage;
#[doc(hidden)]
pub mod reader_thread;
#[cfg(test)]
pub(crate) mod testing;
mod tls;
pub mod transactional;
pub(crate) mod upsert_keys;
pub(crate) mod writer_thread;

pub use tls::Tls;
