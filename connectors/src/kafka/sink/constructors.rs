//! Constructors of the Kafka sink, one for each format of values.

use super::serializer::{KafkaSerializer, RecordSerializer, bytes};
use super::{KafkaSink, KafkaSinkBuilder};
use crate::mapping::json_out;
use serde::Serialize;
use std::sync::Arc;

impl<T: Serialize + 'static> KafkaSink<T> {
    /// Writes values as JSON. NaN and infinity fail the job, because JSON has no such numbers.
    ///
    /// ```no_run
    /// use tidegate::{connectors::KafkaSink, prelude::*};
    ///
    /// # fn main() -> Result<()> {
    /// let env = StreamEnv::with_parallelism(1);
    /// let squares = KafkaSink::json().bootstrap_servers("localhost:9092").topic("squares").build()?;
    /// env.source("numbers", Values::new([1, 2, 3])).map(|n| (n, n * n)).sink("squares", squares);
    /// env.execute("squares")?; // writes [1,1], [2,4] and [3,9]
    /// # Ok(()) }
    /// ```
    pub fn json() -> KafkaSinkBuilder<T> {
        KafkaSinkBuilder::new(json_out::write::<T>)
    }
}

impl<T: AsRef<str> + 'static> KafkaSink<T> {
    /// Writes values as UTF-8 text.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let sink = KafkaSink::<&str>::string().bootstrap_servers("localhost:9092").topic("greetings");
    /// assert!(sink.build().is_ok());
    /// ```
    pub fn string() -> KafkaSinkBuilder<T> {
        KafkaSinkBuilder::new(|value: &T, into: &mut Vec<u8>| bytes(&value.as_ref(), into))
    }
}

impl<T: AsRef<[u8]> + 'static> KafkaSink<T> {
    /// Writes values as bytes, unchanged.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let images = KafkaSink::<Vec<u8>>::bytes().topic("images").property("message.max.bytes", "8000000");
    /// ```
    pub fn bytes() -> KafkaSinkBuilder<T> {
        KafkaSinkBuilder::new(bytes::<T>)
    }
}

macro_rules! numbers {
    ($($number:ident $what:literal $topic:literal)*) => { $(
        impl KafkaSink<$number> {
            #[doc = concat!("Writes values as big-endian ", $what, ".\n\n```")]
            #[doc = "# use tidegate::connectors::KafkaSink;"]
            #[doc = concat!("let sink = KafkaSink::", stringify!($number), "().topic(\"", $topic, "\");\n```")]
            pub fn $number() -> KafkaSinkBuilder<$number> {
                KafkaSinkBuilder::new(|value: &$number, into: &mut Vec<u8>| {
                    bytes(&value.to_be_bytes(), into)
                })
            }
        }
    )* };
}

numbers! {
    i32 "integers of 4 bytes" "stock-levels"
    i64 "integers of 8 bytes" "visits"
    f64 "floating-point numbers of 8 bytes" "temperatures"
}

impl<T: 'static> KafkaSink<T> {
    /// Writes values with a serializer of your own: a type or a closure.
    ///
    /// ```
    /// # use tidegate::connectors::KafkaSink;
    /// let points = KafkaSink::with_serializer(|(x, y): &(f32, f32), into: &mut Vec<u8>| {
    ///     into.extend(x.to_le_bytes());
    ///     into.extend(y.to_le_bytes());
    ///     Ok(())
    /// });
    /// let points = points.topic("points");
    /// ```
    pub fn with_serializer(serializer: impl KafkaSerializer<T>) -> KafkaSinkBuilder<T> {
        KafkaSinkBuilder::new(serializer)
    }

    /// Writes whole messages with a serializer of your own. It sets key, value and headers itself, so
    /// [`KafkaSinkBuilder::key`] and the like have no effect.
    ///
    /// ```
    /// use tidegate::connectors::kafka::{KafkaRecord, KafkaSink, RecordSerializer};
    /// use tidegate::prelude::*;
    ///
    /// /// Writes each letter to the topic of its country.
    /// struct ByCountry;
    ///
    /// impl RecordSerializer<(String, String)> for ByCountry {
    ///     fn serialize(
    ///         &self,
    ///         (country, letter): &(String, String),
    ///         _at: Timestamp,
    ///         record: &mut KafkaRecord,
    ///     ) -> Result<(), String> {
    ///         record.topic(&format!("letters-{country}"));
    ///         record.value().extend(letter.bytes());
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let letters = KafkaSink::with_record_serializer(ByCountry).bootstrap_servers("localhost:9092");
    /// assert!(letters.build().is_ok(), "it needs no .topic(..)");
    /// ```
    pub fn with_record_serializer(serializer: impl RecordSerializer<T>) -> KafkaSinkBuilder<T> {
        // `record` replaces this serializer, so it never runs.
        let mut builder = KafkaSinkBuilder::new(|_: &T, _: &mut Vec<u8>| Ok(()));
        builder.record = Some(Arc::new(serializer));
        builder
    }
}
