//! Fuzzes Avro schemas.

#![no_main]

use tidegate_connectors::files::fuzz_targets::avro_schema;

libfuzzer_sys::fuzz_target!(|input: &[u8]| avro_schema(input));
