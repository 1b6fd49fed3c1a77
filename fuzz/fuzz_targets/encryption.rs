//! See `kimberlite_fuzz::encryption`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| kimberlite_fuzz::encryption::run(input));
