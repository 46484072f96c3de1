//! Source and sink for Apache Kafka, built on librdkafka.
//!
//! `docs/connectors/kafka.md` is the guide: topics and partitions, settings, tuning, and the causes of errors.

mod admin;
pub mod client;
mod client_errors;
mod config;
mod names;
mod outage;
mod sample;
pub mod sink;
pub mod source;
mod tokens;

/// The client library of this connector, for programs that talk to a broker themselves.
pub use rdkafka;

pub use admin::KafkaAdmin;
pub use client::{ClientSettings, KafkaError, Sasl, Tls};
pub use sink::{
    DeliveryGuarantee, KafkaRecord, KafkaSerializer, KafkaSink, KafkaSinkBuilder, Partitioner,
    RecordSerializer,
};
pub use source::{
    ConsumerPreset, ConsumerRecord, Deserializer, EventTime, KafkaSource, StartingOffsets,
};
#[cfg(feature = "kafka-logins")]
pub use tokens::oidc::Oidc;
pub use tokens::{Token, TokenProvider};
