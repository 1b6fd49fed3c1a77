//! A batch of events, packed: the payload of an append and the body of a block, which are the same
//! bytes: `u32 ends[count]`, the events' data one after the other, and their attributes, if any.

pub(crate) mod batch;
mod packed;
mod regroup;

pub use batch::EventBatch;
pub use packed::{PackedError, PackedEvents};
pub(crate) use regroup::pick;
