//! Fuzzes messages with a schema id.

#![no_main]

use tidegate_connectors::files::fuzz_targets::registry_framing;

libfuzzer_sys::fuzz_target!(|input: &[u8]| registry_framing(input));
