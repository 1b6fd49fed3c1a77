//! A whole response, as every backend returns it.

use bytes::Bytes;
use kimberlite_wire::{Response, Tagged, Tags};

pub(crate) struct Answer {
    pub(crate) body: Response,
    pub(crate) tags: Tags,
    /// The payload in the chunks in which it arrived. A chunk may end anywhere.
    pub(crate) payload: Vec<Bytes>,
    /// Whether the option `max_response_bytes` truncated the payload, possibly within a block.
    pub(crate) cut: bool,
}

impl From<Tagged<Response>> for Answer {
    fn from(Tagged { body, tags }: Tagged<Response>) -> Answer {
        Answer { body, tags, payload: Vec::new(), cut: false }
    }
}
