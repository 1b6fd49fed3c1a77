//! Kimberlite's C ABI: every SDK but those of Rust and WebAssembly calls the core through it.
//! kimberlite-ffi.h, which is generated from these files, is its reference; spec/abi lists the
//! functions and layouts that must not change.
//!
//! Every export goes through `boundary`, and every operation that can wait through `calls`. Objects
//! that callers can close are handles; results are plain heap objects, which callers free once.
//!
//! The modules from the bottom up; each uses only those that are named before it.
//!
//! 1. `sync`, `numbers`, `generated`, `owned`, `detail`: locks, constants, memory for the caller.
//! 2. `boundary`: checks arguments and handles, catches panics, reports errors.
//! 3. `errors`, `library`: the texts of errors; the library's version, start and log.
//! 4. `results`, `objects`: what operations give, and what they work on.
//! 5. `cancellation`, `queue`: how submitted operations are cancelled, and where they complete.
//! 6. `calls`: how an operation runs, blocking or submitted.
//! 7. `client`, `streams`, `reads`, `query`, `arrow`, `cloud_events`, `admin`, `forced_panic`: the
//!    operations.
//! 8. `shutdown`: closes everything.
//! 9. `python`: native versions of the Python SDK's hot functions, outside the C ABI.
// An export's documentation says for each pointer what it must be; a section `Safety` would repeat
// it.
#![allow(clippy::missing_safety_doc)]
// A C function takes its arguments one by one: not every language can pass structs by value.
#![allow(clippy::too_many_arguments)]

mod admin;
mod arrow;
mod boundary;
mod calls;
mod cancellation;
mod client;
mod cloud_events;
mod detail;
mod errors;
#[cfg(debug_assertions)]
mod forced_panic;
mod generated;
mod library;
mod numbers;
mod objects;
mod owned;
/// cbindgen:ignore
#[cfg(feature = "python")]
mod python;
mod query;
mod queue;
mod reads;
mod results;
#[cfg(all(test, shuttle))]
#[path = "../../../reliability/schedules.rs"]
mod schedules;
mod shutdown;
mod streams;
mod sync;

pub use admin::*;
pub use arrow::*;
pub use calls::KmbCallOptions;
pub use cancellation::kmb_cancel;
pub use client::*;
pub use cloud_events::*;
pub use detail::*;
pub use errors::*;
pub use generated::*;
pub use library::*;
pub use numbers::*;
pub use objects::{KmbClient, KmbCursor, KmbReader, KmbSubscription};
pub use query::*;
pub use queue::*;
pub use reads::*;
pub use results::*;
pub use shutdown::kmb_shutdown;
pub use streams::*;
