//! The names of keys in Redis. Two different keys must never share one.

use super::Redis;
use std::hash::{DefaultHasher, Hash, Hasher};
use tidegate_connectors::format::fields;
use tidegate_engine::sync::Mutex;

pub(super) const SEPARATOR: char = ':';

/// The start of the keys that a sink keeps for itself.
pub(super) const OWN_PREFIX: &str = "tidegate:";

/// They take 256 KB.
const RECENT_NAMES: usize = 1 << 14;

impl Redis {
    /// Returns the name of a key in JSON. Colons separate its parts.
    pub(super) fn name_of(&self, key: &[u8]) -> Result<String, String> {
        let parts: Option<Vec<_>> = fields::split(key)?.into_iter().map(|part| part.text).collect();
        let mut parts = parts
            .ok_or_else(|| format!("its key {:.200} has a null", String::from_utf8_lossy(key)))?;

        // Otherwise (`a:b`, `c`) and (`a`, `b:c`) would be one key.
        if parts.len() > 1 {
            for part in &mut parts {
                *part = part.replace('\\', r"\\").replace(SEPARATOR, r"\:");
            }
        }
        Ok(self.prefix.clone() + &parts.join(":"))
    }
}

/// The hashes of some names that a sink has written, each with that of its key.
///
/// A map, an untagged enum or a value of JSON doesn't tell which other forms its keys have. So `7` and `"7"` show only when both come.
pub(super) struct RecentNames(Mutex<Vec<(u64, u64)>>);

impl RecentNames {
    pub fn new() -> Self {
        RecentNames(Mutex::new(vec![(0, 0); RECENT_NAMES]))
    }

    /// Fails if another key has had this name.
    pub fn add(&self, name: &str, key: &[u8]) -> Result<(), String> {
        let (of_name, of_key) = (hash_of(name), hash_of(key));
        let mut recent = self.0.lock();
        let place = &mut recent[of_name as usize % RECENT_NAMES];

        if place.0 == of_name && place.1 != of_key {
            return Err(format!(
                "its key {:.200} has the name '{name:.200}' in Redis, like another key; give all keys the same form",
                String::from_utf8_lossy(key)
            ));
        }
        *place = (of_name, of_key);
        Ok(())
    }
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
