//! See `kimberlite_fuzz::compaction`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| kimberlite_fuzz::compaction::run(input));
