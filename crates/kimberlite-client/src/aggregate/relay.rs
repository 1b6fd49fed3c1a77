//! Takes an aggregate's step for an SDK that makes the calls itself. A subclass or a wrapper of the
//! SDK's client then sees every read and append, and the rules stay here.
//!
//! The SDK passes a record with the step's arguments. The response names the next call. The SDK
//! makes it, adds the outcome to the same record, and passes that again. Each time, the step runs
//! from its start, and takes the outcomes of its calls from the record, so nothing is kept here.
//!
//! Fields are read in order, and their names are ignored. An absent text is empty. The arguments:
//!
//! - the nine numbers of [`Progress`], and whether the client passes events unchanged;
//! - whether the stream has a name, and its name or id; whether a missing one is created;
//! - whether there is a subject, the subject, and the request id;
//! - the number of new events, and each one's metadata and first `AGGREGATE_CHECKED_BYTES` of data.
//!
//! | response | its other fields | the outcome's fields after a 0 |
//! | --- | --- | --- |
//! | `read` | from offset, max events, skip expired, before offset or 0 | see [`Fields::page`] |
//! | `query` | SQL, and a list of parameters: whether it is a text, and its value | row count, position |
//! | `append` | see [`RelayedCalls::append`] | first offset, commit time, position, repeated |
//! | `pause` | the longest time in milliseconds | none |
//! | `done` | the new progress, and the number of the call that read the page, or 0 | |
//! | `failed` | the number of the call whose error ends the command | |
//!
//! Calls are numbered from 1. The outcome of a failed call is its error's number, reason and value.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use kimberlite_wire::{Attributes, DataClass, Error, ErrorCode, ErrorReason, Value, limit};

use super::calls::{Calls, Found};
use super::numbering::{check_value, numbered_metadata};
use super::page_view::PageView;
use super::{Command, Progress, Scope, step_with};
use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::read::options::ReadOptions;
use crate::record::FieldValue::{self, Bytes, Number};
use crate::record::{put_field, take_field};
use crate::types::{AppendResult, Appended, StreamId, StreamRef};

/// Starts the detail of a call's error, and precedes the call's number. The SDK has the real error.
const FAILED_CALL: &str = "relayed call ";

/// Returns the response to a record.
pub(crate) fn step(record: &[u8]) -> Result<Vec<u8>, Error> {
    let fields = Fields(Cell::new(record));
    let mut numbers = [0; 9];
    for number in &mut numbers {
        *number = fields.number()?;
    }
    let is_verbatim = fields.flag()?;
    let stream = match fields.flag()? {
        true => StreamRef::Name(fields.text()?.into()),
        false => StreamRef::Id(StreamId(fields.number()?)),
    };
    // The rules only need to know whether a stream is created, so this data class is never used.
    // The SDK passes the aggregate's own class to its append.
    let create_stream = fields.flag()?.then_some(DataClass::Phi);
    let subject = fields.flag()?.then_some(fields.text()?);
    let request_id = Some(fields.text()?).filter(|id| !id.is_empty()).map(String::from);
    let mut events = Vec::new();
    for _ in 0..fields.number()? {
        events.push(NewEvent { metadata: fields.bytes()?, data: fields.bytes()? });
    }
    let append = &AppendOptions { create_stream, request_id, ..AppendOptions::default() };
    let scope = Scope { stream: &stream, subject, append };
    let (count, next) = (Cell::new(0), RefCell::default());
    let calls = RelayedCalls { scope, is_verbatim, outcomes: &fields, count: &count, next: &next };
    let command = Command { calls, stop: &Stop::default(), scope };
    let events = Some(events).filter(|events| !events.is_empty());
    let step = pin!(step_with(&command, Progress::from(numbers), events));
    match step.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Pending => Ok(next.take()),
        Poll::Ready(Ok((page, progress))) => {
            let numbers = <[u64; 9]>::from(progress).into_iter().chain([page.call]);
            record_of(&Vec::from_iter([Bytes(b"done")].into_iter().chain(numbers.map(Number))))
        }
        Poll::Ready(Err(error)) => match error.detail.strip_prefix(FAILED_CALL).map(str::parse) {
            Some(Ok(call)) => record_of(&[Bytes(b"failed"), Number(call)]),
            _ => Err(error),
        },
    }
}

fn record_of(values: &[FieldValue<'_>]) -> Result<Vec<u8>, Error> {
    let mut record = Vec::new();
    values.iter().try_for_each(|value| put_field(&mut record, "", *value))?;
    Ok(record)
}

fn malformed() -> Error {
    Error::invalid("the record of an aggregate's step is malformed")
}

/// The unread fields of a record.
struct Fields<'a>(Cell<&'a [u8]>);

impl<'a> Fields<'a> {
    fn take(&self) -> Result<FieldValue<'a>, Error> {
        let mut rest = self.0.get();
        let (_, value) = take_field(&mut rest)?;
        self.0.set(rest);
        Ok(value)
    }

    fn number(&self) -> Result<u64, Error> {
        if let Number(number) = self.take()? { Ok(number) } else { Err(malformed()) }
    }

    fn flag(&self) -> Result<bool, Error> {
        Ok(self.number()? != 0)
    }

    fn bytes(&self) -> Result<&'a [u8], Error> {
        if let Bytes(bytes) = self.take()? { Ok(bytes) } else { Err(malformed()) }
    }

    fn text(&self) -> Result<&'a str, Error> {
        std::str::from_utf8(self.bytes()?).map_err(|_| malformed())
    }

    /// Reads a page's position, resume offset and end offset, and its events as two fields, which
    /// an SDK builds faster than a field for each value. The text has these values of each event,
    /// each followed by a NUL: offset, commit time, type, subject, id, metadata, position, stream
    /// name, stream id, and the length of its part of the second field, the checked data.
    fn page(&self, call: u64, is_verbatim: bool) -> Result<RelayedPage<'a>, Error> {
        let (position, resume_offset, end_offset) =
            (self.number()?, self.number()?, self.number()?);
        let values = Vec::from_iter(self.text()?.split_terminator('\0'));
        let (rows, []) = values.as_chunks() else { return Err(malformed()) };
        let mut all_data = self.bytes()?;
        let number = |text: &str| text.parse::<u64>().map_err(|_| malformed());
        let present = |text: &'a str| Some(text).filter(|text| !text.is_empty());
        let mut events = Vec::new();
        for &[offset, time, kind, subject, id, metadata, position, stream, stream_id, len] in rows {
            let len = usize::try_from(number(len)?).map_err(|_| malformed())?;
            let mut attributes = Attributes::default();
            (attributes.event_type, attributes.subject) = (present(kind), present(subject));
            (attributes.event_id, attributes.metadata) = (present(id), present(metadata));
            let (position, stream_id) = (number(position)?, StreamId(number(stream_id)?));
            events.push(RelayedEvent {
                place: (number(offset)?, number(time)?),
                attributes,
                source: present(stream).map(|stream| (position, stream, stream_id)),
                data: all_data.split_off(..len).ok_or_else(malformed)?,
            });
        }
        Ok(RelayedPage { call, is_verbatim, position, resume_offset, end_offset, events })
    }
}

struct NewEvent<'a> {
    metadata: &'a [u8],
    data: &'a [u8],
}

struct RelayedEvent<'a> {
    place: (u64, u64),
    attributes: Attributes<'a>,
    source: Option<(u64, &'a str, StreamId)>,
    data: &'a [u8],
}

#[derive(Default)]
struct RelayedPage<'a> {
    /// The number of the call that read it.
    call: u64,
    is_verbatim: bool,
    position: u64,
    resume_offset: u64,
    end_offset: u64,
    events: Vec<RelayedEvent<'a>>,
}

impl PageView for RelayedPage<'_> {
    fn empty() -> Result<Self, Error> {
        Ok(RelayedPage::default())
    }

    fn count(&self) -> usize {
        self.events.len()
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn resume_offset(&self) -> u64 {
        self.resume_offset
    }

    fn stream_end_offset(&self) -> u64 {
        self.end_offset
    }

    fn is_verbatim(&self) -> bool {
        self.is_verbatim
    }

    fn place(&self, index: usize) -> (u64, u64) {
        self.events[index].place
    }

    fn attributes(&self, index: usize) -> Attributes<'_> {
        self.events[index].attributes
    }

    fn data(&self, index: usize) -> &[u8] {
        self.events[index].data
    }

    fn source(&self, index: usize) -> Option<(u64, &str)> {
        self.events.get(index)?.source.map(|(position, stream, _)| (position, stream))
    }

    fn streams(&self, index: usize) -> Option<[StreamRef; 2]> {
        let (_, name, id) = self.events[index].source?;
        Some([StreamRef::Name(name.into()), StreamRef::Id(id)])
    }
}

struct RelayedCalls<'a> {
    scope: Scope<'a>,
    is_verbatim: bool,
    outcomes: &'a Fields<'a>,
    /// The number of outcomes that have been taken.
    count: &'a Cell<u64>,
    /// The first call without an outcome.
    next: &'a RefCell<Vec<u8>>,
}

impl RelayedCalls<'_> {
    /// Returns once the fields of a call's result come next. Without an outcome, it never returns.
    async fn call(&self, request: &[FieldValue<'_>]) -> Result<(), Error> {
        if self.outcomes.0.get().is_empty() {
            self.next.replace(record_of(request)?);
            return std::future::pending().await;
        }
        self.count.set(self.count.get() + 1);
        let number = self.outcomes.number()?;
        if number == 0 {
            return Ok(());
        }
        let code = ErrorCode::ALL.into_iter().find(|code| u64::from(code.number()) == number);
        let reason = u8::try_from(self.outcomes.number()?).ok().and_then(ErrorReason::from_number);
        let detail = format!("{FAILED_CALL}{}", self.count.get());
        Err(Error::new(code.unwrap_or(ErrorCode::Unknown), detail)
            .with_reason(reason.unwrap_or(ErrorReason::Unspecified))
            .with_value(self.outcomes.number()?))
    }

    /// Returns a list with the id and the metadata of each event.
    fn attributes(
        &self,
        events: &[NewEvent<'_>],
        earlier: u64,
        id_prefix: Option<&str>,
    ) -> Result<Vec<u8>, Error> {
        let mut list = Vec::new();
        for (index, event) in events.iter().enumerate() {
            let id = id_prefix.map(|prefix| format!("{prefix}/{index}")).unwrap_or_default();
            let numbered = self.scope.subject.map(|subject| {
                // If the client masks the data, a check would not match, and would help to guess
                // the masked value.
                let check =
                    self.is_verbatim.then(|| check_value(self.scope.stream, subject, event.data));
                numbered_metadata(event.metadata, earlier.saturating_add(index as u64), check)
            });
            let numbered = numbered.transpose()?;
            let metadata = numbered.as_deref().map_or(event.metadata, str::as_bytes);
            list.extend(record_of(&[Bytes(id.as_bytes()), Bytes(metadata)])?);
        }
        Ok(list)
    }
}

impl<'a> Calls for RelayedCalls<'a> {
    type Page = RelayedPage<'a>;
    type Events = Vec<NewEvent<'a>>;

    async fn read(&self, read: &ReadOptions) -> Result<RelayedPage<'a>, Error> {
        let ReadOptions { from_offset, max_events, skip_expired, before_offset, .. } = *read;
        let numbers = [from_offset, max_events, skip_expired.into(), before_offset.unwrap_or(0)];
        let [from, max, skip, before] = numbers.map(Number);
        self.call(&[Bytes(b"read"), from, max, skip, before]).await?;
        self.outcomes.page(self.count.get(), self.is_verbatim)
    }

    async fn query(&self, sql: &str, params: &[Value]) -> Result<Found, Error> {
        let mut list = Vec::new();
        for param in params {
            list.extend(record_of(&match param {
                Value::String(text) => [Number(1), Bytes(text.as_bytes())],
                Value::Int64(number) => [Number(0), Number(*number as u64)],
                _ => return Err(Error::new(ErrorCode::Internal, "a parameter cannot be relayed")),
            })?);
        }
        self.call(&[Bytes(b"query"), Bytes(sql.as_bytes()), Bytes(&list)]).await?;
        Ok(Found { has_rows: self.outcomes.flag()?, position: self.outcomes.number()? })
    }

    /// The response has the offset that the stream or subject must not have reached, the read
    /// position, whether to create the stream, whether the events have ids that make the append
    /// idempotent, the request id, and the list of [`RelayedCalls::attributes`].
    async fn append(
        &self,
        events: Vec<NewEvent<'a>>,
        earlier: u64,
        options: AppendOptions,
    ) -> Result<AppendResult, Error> {
        // As an option, the request id survives a client that builds new events without their ids.
        let (request_id, id_prefix) = match options.request_id.as_deref() {
            Some(id) if id.len() as u64 > limit::REQUEST_ID_BYTES => ("", Some(id)),
            id => (id.unwrap_or_default(), None),
        };
        let attributes = self.attributes(&events, earlier, id_prefix)?;
        let since_offset = options.conditions.first().map(|condition| condition.since_offset);
        let request = |read_position| {
            [
                Bytes(b"append"),
                Number(options.expected_offset.or(since_offset).unwrap_or(0)),
                Number(read_position),
                Number(options.create_stream.is_some().into()),
                Number(id_prefix.is_some().into()),
                Bytes(request_id.as_bytes()),
                Bytes(&attributes),
            ]
        };
        match self.call(&request(options.read_position)).await {
            // Older servers cannot check the position, and nothing was sent to them.
            Err(e) if e.code == ErrorCode::VersionMismatch && options.read_position != 0 => {
                self.call(&request(0)).await
            }
            outcome => outcome,
        }?;
        let appended = Appended {
            first_offset: self.outcomes.number()?,
            count: u32::try_from(events.len()).map_err(|_| malformed())?,
            timestamp_ns: self.outcomes.number()?,
            position: self.outcomes.number()?,
        };
        Ok(AppendResult { appended, repeated: Some(self.outcomes.flag()?) })
    }

    /// The SDK draws the time, because WebAssembly's offline calls have no random numbers.
    async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        self.call(&[Bytes(b"pause"), Number(longest_ms)]).await
    }
}
