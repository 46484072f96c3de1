//! Whole jobs with a real Kafka broker.

mod broker_faults;
mod formats;
mod sink;
mod sink_plain;
mod source;
mod topics;
mod worker;
