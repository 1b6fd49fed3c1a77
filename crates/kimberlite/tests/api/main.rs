//! Tests the public Rust API, its examples, and the workspace's module structure.

mod attributes;
#[cfg(feature = "embedded")]
mod bad_input;
#[cfg(feature = "embedded")]
mod consume;
mod examples;
mod friendly;
mod layers;
mod named_params;
mod proofs;
mod removal;
mod typed;
