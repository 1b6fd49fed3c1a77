//! Types that keep offsets apart from other numbers.

use std::fmt;

/// An event's position in its stream: the first event has offset 0, and there are no gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Offset(pub u64);

impl Offset {
    /// The offset of the first event.
    pub const START: Offset = Offset(0);
}

impl From<u64> for Offset {
    fn from(offset: u64) -> Offset {
        Offset(offset)
    }
}

impl From<Offset> for u64 {
    fn from(offset: Offset) -> u64 {
        offset.0
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The first event's offset; the others follow without gaps.
    pub first_offset: Offset,
    /// The offset that the next event gets, unless another append comes first.
    pub next_offset: Offset,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The append's position in the log, for reads that must see it: see
    /// [`CallOptions`](crate::CallOptions).
    pub position: u64,
}

/// An append, and whether it was a repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendResult {
    /// Where the events are.
    pub appended: Appended,
    /// Whether an idempotent append found its events already stored; `None` if the server is too
    /// old to report it.
    pub repeated: Option<bool>,
}

impl From<kimberlite_client::Appended> for Appended {
    fn from(appended: kimberlite_client::Appended) -> Appended {
        Appended {
            first_offset: Offset(appended.first_offset),
            next_offset: Offset(appended.first_offset.saturating_add(appended.count.into())),
            timestamp_ns: appended.timestamp_ns,
            position: appended.position,
        }
    }
}
