//! A range of events that a record in the ledger has removed.

use std::ops::Range;
use std::sync::Arc;

use super::stream::Stream;

/// A range of removed events.
pub(crate) struct RemovalRow {
    pub(crate) id: u64,
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) stream: Option<Arc<Stream>>,
    pub(crate) stream_id: u64,
    pub(crate) offsets: Range<u64>,
    /// `None` for an expiry.
    pub(crate) reference: Option<[u8; 32]>,
}
