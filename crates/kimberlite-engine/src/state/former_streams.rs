//! What a deleted stream leaves to the next stream with its name: its policy, and its erased ids.
//! A stream that has neither leaves nothing.

use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::erasure_notes::ErasedWrites;
use super::fields::{fields, put_list, take_list};
use super::retention::Policy;

#[derive(Debug, Default)]
pub(crate) struct FormerStream {
    pub(crate) policy: Policy,
    /// Of this stream and its own predecessors. They count as if they preceded offset 0.
    pub(crate) erased: Vec<ErasedWrites>,
}

fields!(Policy: keep_for_ms, locked, expire_after_ms, whole_stream, pack_blocks, delete_empty);
fields!(FormerStream: policy; erased);
