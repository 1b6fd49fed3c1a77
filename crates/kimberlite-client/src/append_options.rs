//! The options of appends and transactions, and the requests that carry them.

use kimberlite_wire::{
    AppendIfRequest, AppendKey, AppendRequest, Attribute, DataClass, Error, EventBatch, Request,
    StreamAppend, SubjectCondition, Tagged, TransactRequest, limit, tag,
};

use crate::config::ExpectedOffset;

/// Options of an append or a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppendOptions {
    /// The offset that the first event must get; otherwise OFFSET_MISMATCH. Not for transactions,
    /// whose appends each have their own.
    pub expected_offset: Option<u64>,
    /// Retries the append whose error carried this key, or numbers a producer's append.
    pub key: Option<AppendKey>,
    /// Every event needs an event id. If the stream's retained events include these events, the
    /// original result is returned. If they include one of the ids in any other way, the error is
    /// EVENT_ID_CONFLICT.
    pub idempotent: bool,
    /// Subjects that must have no new events; otherwise OFFSET_MISMATCH.
    pub conditions: Vec<SubjectCondition>,
    /// Creates a missing stream with this data class; STREAM_EXISTS if it has another class. Only
    /// for appends by name.
    pub create_stream: Option<DataClass>,
    /// A W3C `traceparent`, which is added to the metadata of each event that has none.
    pub traceparent: Option<String>,
    /// The position of the first page that the events are derived from, or 0. If any of the
    /// stream's events were erased since, the error is REMOVED. With a server before protocol
    /// version 4, it is VERSION_MISMATCH. Not for transactions.
    pub read_position: u64,
    /// Makes the append idempotent, and gives its events the ids `REQUEST_ID/0`, `REQUEST_ID/1` and
    /// so on. They must have no ids of their own. Not for transactions.
    pub request_id: Option<String>,
    /// Like `read_position`, but also for transactions. In a stream with `conditions`, only their
    /// subjects count, and each must start directly after the last event that was read, or at 0
    /// without any.
    pub history_position: u64,
    /// Only for an aggregate's step: loads from the newest event of this type.
    #[doc(hidden)]
    pub summary_type: Option<String>,
    /// For the SDKs: names the streams whose id is 0. It has a line for each part of a transaction,
    /// then for each condition. A line is empty, or `=` and a name.
    #[doc(hidden)]
    pub stream_names: Option<String>,
    /// Asks for one block per event in a PHI stream, as `kimberlite import` does. Only plain
    /// appends send it.
    #[doc(hidden)]
    pub separate_blocks: bool,
}

impl AppendOptions {
    /// Sets the expected offset.
    pub fn expected_offset(self, offset: impl Into<u64>) -> AppendOptions {
        AppendOptions { expected_offset: Some(offset.into()), ..self }
    }

    /// Sets the key.
    pub fn key(self, key: AppendKey) -> AppendOptions {
        AppendOptions { key: Some(key), ..self }
    }

    /// Deduplicates the append by its event ids.
    pub fn idempotent(self) -> AppendOptions {
        AppendOptions { idempotent: true, ..self }
    }

    /// Adds a subject condition.
    pub fn condition(mut self, condition: SubjectCondition) -> AppendOptions {
        self.conditions.push(condition);
        self
    }

    /// Creates the stream if it does not exist.
    pub fn create_stream(self, class: DataClass) -> AppendOptions {
        AppendOptions { create_stream: Some(class), ..self }
    }

    /// Sets the trace context.
    pub fn traceparent(self, traceparent: impl Into<String>) -> AppendOptions {
        AppendOptions { traceparent: Some(traceparent.into()), ..self }
    }

    /// Rejects the append if any of the stream's events were erased after this position.
    pub fn read_position(self, read_position: u64) -> AppendOptions {
        AppendOptions { read_position, ..self }
    }

    /// Rejects the write if events of its subjects, or of its other streams, were erased after this
    /// position.
    pub fn history_position(self, history_position: u64) -> AppendOptions {
        AppendOptions { history_position, ..self }
    }

    /// Makes the append safe to repeat with the same id.
    pub fn request_id(self, request_id: impl Into<String>) -> AppendOptions {
        AppendOptions { request_id: Some(request_id.into()), ..self }
    }

    pub(crate) fn is_idempotent(&self) -> bool {
        self.idempotent || self.request_id.is_some()
    }

    /// Gives the events their ids if there is a request id.
    pub(crate) fn identified(&self, events: EventBatch) -> Result<EventBatch, Error> {
        let Some(request_id) = &self.request_id else { return Ok(events) };
        check_request_id(request_id)?;
        with_ids(&events, request_id)
    }

    pub(crate) fn append_request(
        &self,
        stream_id: u64,
        events: &EventBatch,
    ) -> Result<Tagged<Request>, Error> {
        let expected_offset =
            self.expected_offset.map_or(ExpectedOffset::Any, ExpectedOffset::Exact).checked()?;
        let (count, payload_crc) = (events.count(), events.crc());
        if self.is_plain() && self.read_position == 0 {
            let request = AppendRequest {
                stream_id,
                expected_offset,
                count,
                payload_crc,
                ..Default::default()
            };
            let request = Tagged::from(self.keyed(Request::Append(request))?);
            return Ok(request.with(tag::SEPARATE_BLOCKS, self.separate_blocks));
        }
        let appends = vec![StreamAppend { stream_id, expected_offset, count }];
        let request = TransactRequest { appends, count, payload_crc, ..Default::default() };
        Ok(self.append_if(request, false)?.with(tag::READ_POSITION, self.read_position))
    }

    pub(crate) fn transact_request(
        &self,
        request: TransactRequest,
    ) -> Result<Tagged<Request>, Error> {
        for (name, is_set) in
            [("read_position", self.read_position != 0), ("request_id", self.request_id.is_some())]
        {
            if is_set {
                return Err(Error::invalid(format!("{name} is not supported in a transaction")));
            }
        }
        if self.expected_offset.is_some() {
            return Err(Error::invalid(
                "expected_offset is set; in a transaction, set it per append",
            ));
        }
        if self.is_plain() {
            self.keyed(Request::Transact(request)).map(Tagged::from)
        } else {
            self.append_if(request, true)
        }
    }

    /// Other requests use `append_if`.
    fn is_plain(&self) -> bool {
        !self.is_idempotent() && self.conditions.is_empty() && self.history_position == 0
    }

    fn append_if(
        &self,
        request: TransactRequest,
        is_transaction: bool,
    ) -> Result<Tagged<Request>, Error> {
        let following_id = self.request_id.as_ref().map(|id| event_id_of(id, request.count));
        let request = AppendIfRequest {
            appends: request.appends,
            unchanged: request.unchanged,
            conditions: self.conditions.clone(),
            idempotent: self.is_idempotent(),
            is_transaction,
            count: request.count,
            payload_crc: request.payload_crc,
            ..AppendIfRequest::default()
        };
        request.check_conditions()?;
        let request = Tagged::from(self.keyed(Request::AppendIf(request))?);
        let request =
            request.with(tag::FOLLOWING_ID, following_id.unwrap_or_default().into_bytes());
        Ok(request.with(tag::HISTORY_POSITION, self.history_position))
    }

    fn keyed(&self, mut request: Request) -> Result<Request, Error> {
        if self.summary_type.is_some() {
            return Err(Error::invalid("summary_type is only for the step of an aggregate"));
        }
        // The backend sets `acked_below`, because it knows which outcomes have arrived.
        request.set_append_key(checked_key(self.key)?, 0);
        Ok(request)
    }
}

pub(crate) fn check_request_id(request_id: &str) -> Result<(), Error> {
    match request_id.len() as u64 {
        0 => Err(Error::invalid("request_id is empty")),
        len if len > limit::REQUEST_ID_BYTES => {
            Err(Error::limit("the length of request_id in bytes", len, limit::REQUEST_ID_BYTES))
        }
        _ => Ok(()),
    }
}

/// The values of an attribute; none if no event has it.
fn column(events: &EventBatch, attribute: Attribute) -> Vec<&[u8]> {
    events.attributes().column(attribute).into_iter().flatten().collect()
}

/// The id of the event at `index` in an append with a request id.
fn event_id_of(request_id: &str, index: u32) -> String {
    format!("{request_id}/{index}")
}

/// Gives the events ids that consist of a request id and their index.
fn with_ids(events: &EventBatch, request_id: &str) -> Result<EventBatch, Error> {
    let [types, subjects, own, times, metadata] = Attribute::ALL.map(|one| column(events, one));
    if own.iter().any(|id| !id.is_empty()) {
        return Err(Error::invalid("request_id is set, but an event has its own id"));
    }
    let ids = Vec::from_iter((0..events.count()).map(|index| event_id_of(request_id, index)));
    let ids = Vec::from_iter(ids.iter().map(String::as_bytes));
    EventBatch::from_slices(
        &Vec::from_iter(events.iter()),
        [&types, &subjects, &ids, &times, &metadata],
    )
}

/// The numbers of a key; zeros for a new number.
fn checked_key(key: Option<AppendKey>) -> Result<AppendKey, Error> {
    match key {
        // Producer 0 would append events again that are there already.
        Some(AppendKey { producer_id: 0, .. }) => {
            Err(Error::invalid("key.producer_id is 0; producer ids start at 1"))
        }
        Some(AppendKey { sequence: 0, .. }) => {
            Err(Error::invalid("key.sequence is 0; sequences start at 1"))
        }
        _ => Ok(key.unwrap_or(AppendKey { producer_id: 0, sequence: 0 })),
    }
}
