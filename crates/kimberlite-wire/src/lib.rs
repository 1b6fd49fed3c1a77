//! Kimberlite's protocol: messages, frames, blocks, and the session that speaks them.
//!
//! Nothing here does I/O, reads a clock, starts a thread or uses randomness, so the same code runs
//! under tokio, in a browser and in a seeded simulation. docs/PROTOCOL.md describes the bytes.
//!
//! Items that are hidden from this documentation are internal, and may change in any release.
#![forbid(unsafe_code)]

mod append_if;
pub mod attributes;
pub mod block;
mod checksum;
pub mod codec;
mod command;
#[doc(hidden)]
pub mod endpoint;
mod error;
pub mod events;
mod field_tag;
mod filter;
pub mod frame;
mod generated_contract;
mod generated_messages;
mod generated_options;
mod generated_traits;
mod operations;
pub mod partition;
#[cfg(not(target_family = "wasm"))]
pub mod pem;
mod place;
pub mod producer;
pub mod rows;
pub mod run_batch;
pub mod runs;
#[doc(hidden)]
pub mod secrets;
pub mod session;
pub mod sha256;
#[doc(hidden)]
pub mod spelling;
#[doc(hidden)]
pub mod sql_text;
pub mod stored_block;
mod tagged;
mod tags;
#[cfg(not(target_family = "wasm"))]
#[doc(hidden)]
pub mod text;
mod transaction;
mod value;
pub mod varint;
#[doc(hidden)]
pub mod versions;

pub use attributes::event::{AsEvent, Attributes, NewEvent};
pub use attributes::origin::Origin;
pub use error::{AppendKey, Error};
#[doc(hidden)]
pub use error::{overloaded, removed_meanwhile};
pub use events::batch::EventBatch;
pub use generated_contract::*;
pub use generated_messages::*;
pub use generated_options::ClientOptions;
#[doc(hidden)]
pub use generated_traits::tag;
#[doc(hidden)]
pub use operations::{Auditor, Grant, Routing};
pub use value::Value;
#[doc(hidden)]
pub use {field_tag::Tag, tagged::Tagged, tags::Tags};
