//! States, and the events that they reflect.

use std::fmt;

use kimberlite_client::{StreamId, StreamRef};

/// The state of a stream or subject, from which a later call can continue.
#[derive(Clone, PartialEq, Eq)]
pub struct Snapshot<S> {
    /// The result of applying the events.
    pub state: S,
    /// The stream of the events.
    pub stream: StreamRef,
    /// Their subject, or `None` for the whole stream.
    pub subject: Option<String>,
    /// The offset at which the next read continues.
    pub resume_offset: u64,
    /// The position up to which the state reflects removals.
    pub position: u64,
    /// The number of events, including ignored ones; 0 if expiry has made it unknown.
    pub event_count: u64,
    /// The offset of the last of them, or 0.
    pub last_offset: u64,
    /// Its commit time, which identifies it after a restore.
    pub last_timestamp_ns: u64,
    /// Identifies the state, and is 0 without any events. A snapshot with 0 is loaded again.
    pub version: u64,
    /// Whether no removed event was skipped. Otherwise only an aggregate that skips them uses it.
    pub whole: bool,
}

impl<S> Snapshot<S> {
    /// Identifies the state for [`CommandOptions::expected_version`](super::CommandOptions). It is
    /// 0 without any events.
    pub fn version(&self) -> u64 {
        self.version
    }
}

/// Omits the state and the subject, because the output may end up in a log.
impl<S> fmt::Debug for Snapshot<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Snapshot(stream {} before offset {})", self.stream, self.resume_offset)
    }
}

/// What an aggregate loads. Pass a stream's id or name, a `(stream, subject)` pair or a snapshot.
#[derive(Clone)]
pub enum StateSource<S> {
    /// All events of a stream, or those of one subject.
    Events(StreamRef, Option<String>),
    /// A snapshot and the events after it.
    Snapshot(Snapshot<S>),
}

impl<S> From<StreamId> for StateSource<S> {
    fn from(id: StreamId) -> Self {
        StateSource::Events(id.into(), None)
    }
}

impl<S> From<&str> for StateSource<S> {
    fn from(name: &str) -> Self {
        StateSource::Events(name.into(), None)
    }
}

impl<S, T: Into<StreamRef>, U: Into<String>> From<(T, U)> for StateSource<S> {
    fn from((stream, subject): (T, U)) -> Self {
        StateSource::Events(stream.into(), Some(subject.into()))
    }
}

impl<S> From<Snapshot<S>> for StateSource<S> {
    fn from(snapshot: Snapshot<S>) -> Self {
        StateSource::Snapshot(snapshot)
    }
}
