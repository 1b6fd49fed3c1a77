//! An empty program that every development build selects.
//!
//! Cargo enables the features of dev-dependencies only if a test or an example is selected. With
//! `--workspace --example test-features`, a build has the features of `cargo test` and shares its
//! compiled crates.

fn main() {}
