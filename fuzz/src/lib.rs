//! What the fuzz targets do with an input: one module a target, each with a `run` that returns
//! where every promise held and panics where one did not.
//!
//! The functions are in a library so that `tests/fuzz` also runs them on stable Rust. README.md
//! describes how to run and extend them.

pub mod blocks;
pub mod compaction;
pub mod config;
pub mod encryption;
pub mod ffi;
pub mod frames;
mod input;
pub mod log;
pub mod messages;
pub mod proofs;
pub mod session;
pub mod sql;

/// Whether the bugs are injected that the targets must find.
pub const INJECTED: bool = cfg!(feature = "injected");
