//! Fuzzes the rows and fields of CSV.

#![no_main]

use tidegate_connectors::files::fuzz_targets::csv_rows;

libfuzzer_sys::fuzz_target!(|input: &[u8]| csv_rows(input));
