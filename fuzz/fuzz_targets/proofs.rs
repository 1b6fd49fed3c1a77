//! See `kimberlite_fuzz::proofs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| kimberlite_fuzz::proofs::run(input));
