//! Appends to several streams that happen together or not at all.

use bytes::Bytes;
use kimberlite_wire::{AsEvent, Error, EventBatch, StreamAppend, StreamOffset, TransactRequest};

use crate::config::ExpectedOffset;
use crate::trace_context::WriteTrace;
use crate::types::StreamId;

/// Appends and conditions for [`Client::transact`](crate::Client::transact), which returns the
/// first error of what is added here.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    /// Only its appends and unchanged streams are set.
    pub(crate) parts: TransactRequest,
    batches: Vec<EventBatch>,
    error: Option<Error>,
}

impl Transaction {
    /// One without appends yet.
    pub fn new() -> Transaction {
        Transaction::default()
    }

    /// One whose appends take these events in turn.
    pub fn from_parts(
        appends: Vec<StreamAppend>,
        unchanged: Vec<StreamOffset>,
        events: EventBatch,
    ) -> Transaction {
        let parts = TransactRequest { appends, unchanged, ..TransactRequest::default() };
        Transaction { parts, batches: vec![events], error: None }
    }

    /// Appends events to the end of a stream.
    pub fn append<I>(self, stream: StreamId, events: I) -> Transaction
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        self.add(stream, ExpectedOffset::Any, EventBatch::from_events(events))
    }

    /// Appends events if the first one gets this offset.
    pub fn append_at<I>(self, stream: StreamId, expected: impl Into<u64>, events: I) -> Transaction
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let expected = ExpectedOffset::Exact(expected.into());
        self.add(stream, expected, EventBatch::from_events(events))
    }

    /// Demands that a stream still has this next offset.
    pub fn unchanged(mut self, stream: StreamId, offset: impl Into<u64>) -> Transaction {
        self.parts.unchanged.push(StreamOffset { stream_id: stream.0, offset: offset.into() });
        self
    }

    fn add(
        mut self,
        stream: StreamId,
        expected: ExpectedOffset,
        batch: Result<EventBatch, Error>,
    ) -> Transaction {
        match expected.checked().and_then(|offset| Ok((offset, batch?))) {
            Ok((expected_offset, batch)) => {
                let count = batch.count();
                self.parts.appends.push(StreamAppend {
                    stream_id: stream.0,
                    expected_offset,
                    count,
                });
                self.batches.push(batch);
            }
            Err(error) => {
                let detail = format!("append {}: {}", self.parts.appends.len(), error.detail);
                self.error.get_or_insert(error.with_detail(detail));
            }
        }
        self
    }

    /// Its request without a producer, and the payload.
    pub(crate) fn into_request(
        self,
        trace: &WriteTrace,
    ) -> Result<(TransactRequest, Bytes), Error> {
        let Transaction { parts: request, batches, error } = self;
        error.map_or_else(|| request.check(), Err)?;
        let events = trace.apply(EventBatch::concat(&batches)?);
        let (count, payload_crc) = (events.count(), events.crc());
        Ok((TransactRequest { count, payload_crc, ..request }, events.payload().clone()))
    }
}

/// The result of a transaction. A repeat equals the original.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct Transacted {
    /// For each append, the offset of its first event.
    pub first_offsets: Vec<u64>,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// Its position, which no other events have.
    pub position: u64,
    /// Whether an idempotent transaction found its events already stored; `None` if the response
    /// does not say.
    pub repeated: Option<bool>,
}

impl PartialEq for Transacted {
    fn eq(&self, other: &Transacted) -> bool {
        (&self.first_offsets, self.timestamp_ns, self.position)
            == (&other.first_offsets, other.timestamp_ns, other.position)
    }
}
