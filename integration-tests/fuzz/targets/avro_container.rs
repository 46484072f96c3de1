//! Fuzzes Avro container files.

#![no_main]

use tidegate_connectors::files::fuzz_targets::avro_container;

libfuzzer_sys::fuzz_target!(|input: &[u8]| avro_container(input));
