//! The options of a subscription.

use kimberlite_wire::constant::FROM_NOW;
use kimberlite_wire::{Error, Place};

use crate::filter::EventFilter;
use crate::types::StreamId;

/// Selects the events of a subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct SubscribeOptions {
    pub(super) stream: Option<StreamId>,
    pub(super) stream_name: Option<String>,
    pub(super) from: Place,
    pub(super) from_now: bool,
    until_now: bool,
    until_position: u64,
    pub(super) filter: Option<EventFilter>,
    pub(super) name: Option<String>,
    pub(super) skip_expired: bool,
    pub(super) removal_notices: bool,
    pub(super) accept_gap: bool,
    pub(super) last_timestamp_ns: u64,
    pub(super) is_worker: bool,
    pub(super) worker: WorkerOptions,
}

/// The options that only a worker takes. Zero selects the default.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct WorkerOptions {
    pub(super) partitions: u64,
    pub(super) max_attempts: u64,
    pub(super) backoff_ms: u64,
    pub(super) max_backoff_ms: u64,
    pub(super) handler_timeout_ms: u64,
    pub(super) batch_size: u64,
    pub(super) ordered_streams: bool,
    pub(super) unordered_streams: bool,
}

impl SubscribeOptions {
    /// One stream, starting at an offset.
    pub fn stream(stream: StreamId, from_offset: impl Into<u64>) -> SubscribeOptions {
        let from = Place { position: 0, stream_id: stream.0, offset: from_offset.into() };
        SubscribeOptions { stream: Some(stream), ..SubscribeOptions::all_streams(from) }
    }

    /// [`SubscribeOptions::stream`] by name. The client caches the name's id.
    pub fn stream_named(name: impl Into<String>, from_offset: impl Into<u64>) -> SubscribeOptions {
        let unresolved = SubscribeOptions::stream(StreamId(0), from_offset);
        SubscribeOptions { stream_name: Some(name.into()), ..unresolved }
    }

    /// All of the tenant's streams, starting at a place or a position: 0 for all events, or
    /// [`FROM_NOW`] for new ones.
    pub fn all_streams(from: impl Into<Place>) -> SubscribeOptions {
        SubscribeOptions {
            stream: None,
            stream_name: None,
            from: from.into(),
            from_now: false,
            until_now: false,
            until_position: 0,
            filter: None,
            name: None,
            skip_expired: false,
            removal_notices: false,
            accept_gap: false,
            last_timestamp_ns: 0,
            is_worker: false,
            worker: WorkerOptions::default(),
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

    /// Starts after the existing events. The given offset or place must be 0.
    pub fn from_now(self, from_now: bool) -> SubscribeOptions {
        SubscribeOptions { from_now, ..self }
    }

    /// Ends a subscription to all streams after the events that exist when it is opened.
    pub fn until_now(self, until_now: bool) -> SubscribeOptions {
        SubscribeOptions { until_now, ..self }
    }

    /// Ends it after the events of this position instead; 0 means unset. A future position is
    /// OFFSET_OUT_OF_RANGE.
    pub fn until_position(self, until_position: u64) -> SubscribeOptions {
        SubscribeOptions { until_position, ..self }
    }

    /// The last position of a bounded subscription; 0 for the one at which it is opened.
    pub(super) fn last_position(&self) -> Option<u64> {
        (self.until_now || self.until_position != 0).then_some(self.until_position)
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

    /// Lets a named reader or group continue without the passed events of streams or types that its
    /// filter or grants did not include then. By default, it fails with OFFSET_OUT_OF_RANGE.
    pub fn accept_gap(self, accept_gap: bool) -> SubscribeOptions {
        SubscribeOptions { accept_gap, ..self }
    }

    /// The commit time of the last event that the application processed; 0 for none. Subscribing
    /// fails with OFFSET_OUT_OF_RANGE if the database has lost that event, or if the start would
    /// skip a later one.
    pub fn last_timestamp_ns(self, last_timestamp_ns: u64) -> SubscribeOptions {
        SubscribeOptions { last_timestamp_ns, ..self }
    }

    /// A worker of the group with this name. A new group starts with the first event; for another
    /// start, use [`SubscribeOptions::reader`] and [`SubscribeOptions::worker`].
    pub fn group(name: impl Into<String>) -> SubscribeOptions {
        SubscribeOptions::reader(name, 0).worker(true)
    }

    /// Shares the name's events with other workers. Each page then has one event or one batch,
    /// which [`Subscription::settle`](crate::Subscription::settle) must follow.
    pub fn worker(self, is_worker: bool) -> SubscribeOptions {
        SubscribeOptions { is_worker, ..self }
    }

    /// Sets the number of partitions of a new group, which limits how many workers it can use. By
    /// default, an existing group keeps its number and a new one has 64.
    pub fn partitions(self, partitions: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { partitions, ..self.worker }, ..self }
    }

    /// Parks an event after this many failures, including crashes of its worker. Its subject's
    /// later events wait, and other subjects continue. By default, it is retried forever.
    pub fn max_attempts(self, max_attempts: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { max_attempts, ..self.worker }, ..self }
    }

    /// Sets the pause after an event's first failure, which doubles with each further one; 100 ms
    /// by default.
    pub fn backoff_ms(self, backoff_ms: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { backoff_ms, ..self.worker }, ..self }
    }

    /// Limits the pause between two attempts; by default 30 s, or `backoff_ms` if that is longer.
    pub fn max_backoff_ms(self, max_backoff_ms: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { max_backoff_ms, ..self.worker }, ..self }
    }

    /// Limits one call of the handler. If the call has not ended a second later, it counts as a
    /// failure, and other workers take over until it ends.
    pub fn handler_timeout_ms(self, handler_timeout_ms: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { handler_timeout_ms, ..self.worker }, ..self }
    }

    /// Lets a worker's page have up to this many events. A removal notice is always alone. If a
    /// batch fails, its events are delivered one by one.
    pub fn batch_size(self, batch_size: u64) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { batch_size, ..self.worker }, ..self }
    }

    /// Lets events without a subject overtake a parked one of their stream, as in a job queue. By
    /// default, they wait behind it.
    pub fn unordered_streams(self, unordered_streams: bool) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { unordered_streams, ..self.worker }, ..self }
    }

    /// States the default, which is the opposite of `unordered_streams`.
    pub fn ordered_streams(self, ordered_streams: bool) -> SubscribeOptions {
        SubscribeOptions { worker: WorkerOptions { ordered_streams, ..self.worker }, ..self }
    }

    /// The values of `handler_timeout_ms` and `batch_size`, for wrappers that call handlers.
    #[doc(hidden)]
    pub fn handler_limits(&self) -> (u64, u64) {
        (self.worker.handler_timeout_ms, self.worker.batch_size)
    }

    /// The types of its filter, to which a typed consumer adds their earlier versions.
    #[doc(hidden)]
    pub fn types_mut(&mut self) -> Option<&mut Vec<String>> {
        self.filter.as_mut().map(EventFilter::types_mut)
    }

    /// The filter as a request has it.
    pub(super) fn wire_filter(&self) -> kimberlite_wire::EventFilter {
        EventFilter::wire_of(self.filter.as_ref())
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        if !self.is_worker && self.worker != WorkerOptions::default() {
            return Err(Error::invalid(
                "options such as partitions and max_attempts require a worker",
            ));
        }
        if self.worker.ordered_streams && self.worker.unordered_streams {
            return Err(Error::invalid("ordered_streams and unordered_streams are both set"));
        }
        let is_position = self.stream.is_none() && self.from == Place::before(self.from.position);
        if self.name.is_some() && !is_position {
            return Err(Error::invalid(
                "a named reader starts at a position, not at a place within it",
            ));
        }
        if self.from_now && (self.from.offset != 0 || ![0, FROM_NOW].contains(&self.from.position))
        {
            return Err(Error::invalid("from_now and another start are both set; use one of them"));
        }
        if self.last_position().is_some() && (self.stream.is_some() || self.is_worker) {
            return Err(Error::invalid(
                "until_now and until_position do not apply to one stream or to a worker group",
            ));
        }
        match &self.filter {
            Some(filter) => filter.check(self.stream.is_some())?,
            None if self.from_now || self.removal_notices => {}
            None => return Ok(()),
        }
        // In the request, 0 would select all streams.
        if self.stream == Some(StreamId(0)) && self.stream_name.is_none() {
            return Err(Error::invalid("stream_id is 0; streams are numbered from 1"));
        }
        Ok(())
    }
}
