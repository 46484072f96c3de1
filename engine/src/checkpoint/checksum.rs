//! Checksums of stored data: XXH3 with 64 bits, fixed by the file format.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// A checksum. Text formats hold it as 16 hexadecimal digits, because JSON readers round large numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checksum(pub u64);

impl Checksum {
    /// Computes the checksum of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Checksum(xxh3_64(bytes))
    }

    /// Starts the checksum of bytes that arrive in chunks.
    pub fn begin() -> Running {
        Running(Xxh3::new())
    }

    /// Returns the checksum of all bytes so far.
    pub fn end(running: &Running) -> Self {
        Checksum(running.0.digest())
    }

    /// Fails unless a local file with this checksum was `read` with the same one.
    pub fn expect(self, read: Checksum) -> Result<(), String> {
        if read == self { Ok(()) } else { Err("it has changed since it was written".to_owned()) }
    }
}

/// A checksum of bytes that arrive in chunks.
#[derive(Clone)]
pub struct Running(Xxh3);

impl Running {
    /// Adds the next chunk.
    pub fn update(&mut self, chunk: &[u8]) {
        self.0.update(chunk);
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Checksum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Checksum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return u64::deserialize(deserializer).map(Checksum);
        }

        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map(Checksum).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_function_never_changes() {
        // Golden: a change here makes every stored checkpoint look damaged.
        assert_eq!(Checksum::of(b"").to_string(), "2d06800538d394c2");
        let mut running = Checksum::begin();
        running.update(b"tide");
        running.update(b"gate");
        assert_eq!(Checksum::end(&running), Checksum::of(b"tidegate"));
    }

    #[test]
    fn json_keeps_all_bits() {
        let sum = Checksum(u64::MAX - 1);
        let json = serde_json::to_string(&sum).expect("serializes");
        assert_eq!(json, "\"fffffffffffffffe\"");
        assert_eq!(serde_json::from_str::<Checksum>(&json).expect("parses"), sum);
    }
}
