//! Reading streams: pages of events, stored blocks, and the proof of their hash chain.
//!
//! Every block is checked before any event of it is returned: its checksums, its stream, and that
//! it continues the one before it.

pub(crate) mod block_assembler;
pub(crate) mod blocks;
mod buffer_pool;
mod cloud_event;
pub(crate) mod fetch;
pub(crate) mod options;
pub(crate) mod page;
pub(crate) mod page_attributes;
pub(crate) mod page_origins;
pub(crate) mod pages;
#[cfg_attr(target_family = "wasm", path = "../host/read_ahead.rs")]
mod read_ahead;
pub(crate) mod request;
pub(crate) mod run_assembler;
pub(crate) mod verify;
