//! Fuzzes Avro records.

#![no_main]

use tidegate_connectors::files::fuzz_targets::avro_data;

libfuzzer_sys::fuzz_target!(|input: &[u8]| avro_data(input));
