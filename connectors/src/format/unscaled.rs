//! Reads and writes a decimal of Avro or Protobuf as its digits without the point: 12.30 is 1230. Other formats see a
//! plain integer. The integer may be in an `Option` or a collection.
//!
//! Prefer [`Places`], which keeps the unit if the schema changes. This module itself takes the scale of the schema:
//!
//! ```
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     #[serde(rename = "price", with = "tidegate::connectors::format::unscaled")]
//!     cents: i64,
//! }
//! ```

use crate::mapping::numbers::Scale;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::marker::PhantomData;

/// Writes an integer; `#[serde(with = "..")]` calls this.
pub fn serialize<T: Serialize, S: Serializer>(
    number: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_newtype_struct(Scale::newtype_name(None), number)
}

/// Reads an integer; `#[serde(with = "..")]` calls this.
pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    deserializer.deserialize_newtype_struct(Scale::newtype_name(None), Content(PhantomData))
}

/// Gives an integer `N` places after the point, up to 38, whatever the scale of the schema is. With 2, both 12.3 and
/// 12.3000 are 1230, and 12.345 is an error.
///
/// ```
/// use tidegate::connectors::format::unscaled::Places;
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order {
///     #[serde(rename = "price", with = "Places::<2>")]
///     cents: Option<i64>,
/// }
/// ```
#[derive(Debug)]
pub struct Places<const N: u8>;

impl<const N: u8> Places<N> {
    const NAME: &str = {
        assert!(N <= 38, "an integer has at most 38 places");
        Scale::newtype_name(Some(N))
    };

    /// Writes an integer; `#[serde(with = "..")]` calls this.
    pub fn serialize<T: Serialize, S: Serializer>(
        number: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_struct(Self::NAME, number)
    }

    /// Reads an integer; `#[serde(with = "..")]` calls this.
    pub fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        deserializer.deserialize_newtype_struct(Self::NAME, Content(PhantomData))
    }
}

/// Visits the content of a newtype.
struct Content<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Content<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the digits of a decimal")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<T, D::Error> {
        T::deserialize(content)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut content: A) -> Result<T, A::Error> {
        content.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))
    }
}
