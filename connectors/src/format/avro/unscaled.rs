//! Reads and writes an Avro decimal as its digits without the point: 12.30 is 1230. Other formats see a plain integer.
//!
//! ```
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     #[serde(rename = "price", with = "tidegate::connectors::format::unscaled")]
//!     cents: i64,
//! }
//! ```

use super::error::AvroError;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The name by which the Avro format recognizes these integers.
pub(super) const NAME: &str = "$Unscaled";

#[derive(Serialize, Deserialize)]
#[serde(rename = "$Unscaled")]
struct Unscaled<T>(T);

/// Writes an integer; `#[serde(with = "..")]` calls this.
pub fn serialize<T: Serialize, S: Serializer>(
    number: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    Unscaled(number).serialize(serializer)
}

/// Reads an integer; `#[serde(with = "..")]` calls this.
pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Unscaled::deserialize(deserializer).map(|Unscaled(number)| number)
}

#[cold]
pub(super) fn missing_attribute() -> AvroError {
    AvroError::mismatch(
        r#"an integer would lose the scale of the decimal; use a String, or #[serde(with = "format::unscaled")]"#,
    )
}
