//! Sinks and lookups for stores, each behind a feature with its name.
//!
//! They use only the public [kit](tidegate_connectors::kit), so your own connector can do all that they do.

#[cfg(feature = "redis")]
mod redis;

#[cfg(feature = "redis")]
pub use self::redis::{Redis, RedisFormat, RedisLookup, RedisSink};
