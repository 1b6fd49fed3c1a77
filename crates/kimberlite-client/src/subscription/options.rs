//! The options of a subscription.

use kimberlite_wire::{Error, EventFilter, Place};

use crate::types::StreamId;

/// Selects the events of a subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct SubscribeOptions {
    pub(super) stream: Option<StreamId>,
    pub(super) from: Place,
    pub(super) filter: Option<EventFilter>,
    pub(super) name: Option<String>,
    pub(super) skip_expired: bool,
    pub(super) removal_notices: bool,
    pub(super) last_timestamp_ns: u64,
}

impl SubscribeOptions {
    /// One stream, starting at an offset.
    pub fn stream(stream: StreamId, from_offset: impl Into<u64>) -> SubscribeOptions {
        let from = Place { position: 0, stream_id: stream.0, offset: from_offset.into() };
        SubscribeOptions { stream: Some(stream), ..SubscribeOptions::all_streams(from) }
    }

    /// All of the tenant's streams, starting at a place or a position: 0 for all events, or
    /// [`FROM_NOW`](crate::constant::FROM_NOW) for new ones.
    pub fn all_streams(from: impl Into<Place>) -> SubscribeOptions {
        SubscribeOptions {
            stream: None,
            from: from.into(),
            filter: None,
            name: None,
            skip_expired: false,
            removal_notices: false,
            last_timestamp_ns: 0,
        }
    }

    /// A named reader, which resumes after its last commit. A new one starts at `from_position`.
    pub fn reader(name: impl Into<String>, from_position: u64) -> SubscribeOptions {
        SubscribeOptions::all_streams(from_position).name(name)
    }

    /// Makes a subscription to all streams a named reader. It must not start within a position.
    pub fn name(self, name: impl Into<String>) -> SubscribeOptions {
        SubscribeOptions { name: Some(name.into()), ..self }
    }

    /// Delivers only the events that match a filter.
    pub fn filter(self, filter: EventFilter) -> SubscribeOptions {
        SubscribeOptions { filter: Some(filter), ..self }
    }

    /// Skips expired events instead of failing with REMOVED.
    pub fn skip_expired(self, skip_expired: bool) -> SubscribeOptions {
        SubscribeOptions { skip_expired, ..self }
    }

    /// Also delivers an event of the type [`REMOVAL`](crate::system_event_type::REMOVAL) whenever
    /// events of the selected streams are erased or expire. [`crate::parse_removal_notice`] decodes
    /// its data.
    pub fn removal_notices(self, removal_notices: bool) -> SubscribeOptions {
        SubscribeOptions { removal_notices, ..self }
    }

    /// The commit time of the last event that the application processed; 0 for none. Subscribing
    /// fails with OFFSET_OUT_OF_RANGE if the database has lost that event, or if the start would
    /// skip a later one, and with VERSION_MISMATCH if the server is too old to tell.
    pub fn last_timestamp_ns(self, last_timestamp_ns: u64) -> SubscribeOptions {
        SubscribeOptions { last_timestamp_ns, ..self }
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        let is_position = self.stream.is_none() && self.from == Place::before(self.from.position);
        if self.name.is_some() && !is_position {
            return Err(Error::invalid(
                "a named reader starts at a position, not at a place within it",
            ));
        }
        let Some(filter) = &self.filter else { return Ok(()) };
        filter.check(self.stream.is_some())?;
        // In the request, 0 would select all streams.
        if self.stream == Some(StreamId(0)) {
            return Err(Error::invalid("stream_id is 0; streams are numbered from 1"));
        }
        Ok(())
    }
}
