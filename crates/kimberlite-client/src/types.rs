//! Small types that the whole crate shares.

use std::fmt;

use bytes::Bytes;
use kimberlite_wire::{Error, Response};

/// The id of a stream within its tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamId(pub u64);

impl From<u64> for StreamId {
    fn from(id: u64) -> StreamId {
        StreamId(id)
    }
}

impl From<StreamId> for u64 {
    fn from(id: StreamId) -> u64 {
        id.0
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A stream's id or name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRef {
    /// Its id.
    Id(StreamId),
    /// Its name.
    Name(String),
}

impl From<StreamId> for StreamRef {
    fn from(id: StreamId) -> StreamRef {
        StreamRef::Id(id)
    }
}

impl From<&str> for StreamRef {
    fn from(name: &str) -> StreamRef {
        StreamRef::Name(name.to_owned())
    }
}

impl fmt::Display for StreamRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamRef::Id(id) => write!(f, "{}", id.0),
            StreamRef::Name(name) => write!(f, "{name:?}"),
        }
    }
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first event; the others follow without gaps.
    pub first_offset: u64,
    /// How many events were appended.
    pub count: u32,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The position of the append.
    pub position: u64,
}

/// An append, and whether it was a repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendResult {
    /// Where the events are.
    pub appended: Appended,
    /// Whether an idempotent append found its events already stored; `None` if the response does
    /// not say.
    pub repeated: Option<bool>,
}

/// Committed entries of the log, from [`Client::read_log`](crate::Client::read_log).
#[derive(Clone, PartialEq, Eq)]
pub struct LogEntries {
    /// The identity of the database.
    pub log_id: [u8; 16],
    /// The newest position that the database had applied.
    pub position: u64,
    /// Whole entries as the log stores them, each after the number of its segment as a
    /// little-endian `u64`. The client does not check them.
    pub bytes: Bytes,
}

/// Which log entries to copy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopyLogRequest {
    /// The index of the first entry to read, starting at 1.
    pub from_index: u64,
    /// The approximate maximum size; 0 for the `read_bytes` limit.
    pub max_bytes: u64,
    /// How long to wait for the first entry to commit before returning an empty response.
    pub wait_ms: u64,
}

/// The database whose entries were copied, and how a backup must protect them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CopyLogResponse {
    /// The identity of the database.
    pub log_id: [u8; 16],
    /// The newest position that the server has applied.
    pub position: u64,
    /// Whether the server encrypts its data directory. The entries are returned decrypted.
    pub is_encrypted: bool,
    /// The position of the newest removal after the entries were read; 0 if there is none.
    pub last_removal: u64,
    /// The entries contain no events that were removed at or before this position.
    pub compacted_through: u64,
}

impl fmt::Debug for LogEntries {
    // By hand, so that no log shows events.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogEntries")
            .field("log_id", &self.log_id)
            .field("position", &self.position)
            .field("bytes", &self.bytes.len())
            .finish()
    }
}

/// PROTOCOL: the response belongs to another operation.
pub(crate) fn unexpected_response(body: &Response) -> Error {
    Error::protocol(format!("unexpected response: {}", body.operation().name()))
}
