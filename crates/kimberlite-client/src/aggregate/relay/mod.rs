//! Takes an aggregate's step for an SDK that makes the calls itself. A subclass or a wrapper of the
//! SDK's client then sees every read and write, and the rules stay here.
//!
//! The SDK passes a record with the step's arguments. The response names the next call. The SDK
//! makes it, adds the outcome to the same record, and passes that again. Each time, the step runs
//! from its start, and takes the outcomes of its calls from the record, so nothing is kept here.
//!
//! Each record starts with whether the client passes events unchanged. The rest of a transaction's
//! arguments are as in [`super::records`]. Those of a step are:
//!
//! - its target;
//! - whether there is an expected version, and that version; the position to load at, or 0; the
//!   type of summaries;
//! - the number of new events, and each one's metadata and first `AGGREGATE_CHECKED_BYTES` of data.
//!
//! | response | its other fields | the outcome's fields after a 0 |
//! | --- | --- | --- |
//! | `read` | see [`StepCalls::read`] | see `Fields::page` |
//! | `query` | SQL, and a list of parameters: whether it is a text, and its value | row count, first value or 0, position |
//! | `append` | see [`StepCalls::append`] | first offset, commit time, position, repeated |
//! | `find` | a stream's name | its id and class |
//! | `create` | a stream's name and class | its id |
//! | `transact` | see `transact` in `transaction.rs` | commit time, position, repeated, each first offset |
//! | `pause` | the longest time in milliseconds | none |
//! | `done` | of a step: the new progress, and the number of the call that read the page, or 0 | |
//! | `failed` | the number of the call whose error ends the command | |
//!
//! Calls are numbered from 1. The outcome of a failed call is its error's number, reason and value.

mod outcomes;
mod page;
mod transaction;

use kimberlite_wire::{Error, Value, limit};

use self::outcomes::Outcomes;
use self::page::RelayedPage;
pub(crate) use self::transaction::transact;
use super::calls::{Calls, Found};
use super::command::Command;
use super::numbering::{check_value, numbered_metadata};
use super::records::{malformed, record_of};
use super::scope::Scope;
use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::read::options::ReadOptions;
use crate::record::FieldValue::{Bytes, Number};
use crate::types::{AppendResult, Appended};

/// Returns the response to the record of a step.
pub(crate) fn step(record: &[u8]) -> Result<Vec<u8>, Error> {
    let outcomes = &Outcomes::new(record)?;
    let fields = &outcomes.fields;
    let mut target = fields.target()?;
    target.append.expected_offset = fields.flag()?.then_some(fields.number()?);
    target.append.read_position = fields.number()?;
    target.append.summary_type = fields.optional_text()?;
    let mut events = Vec::new();
    for _ in 0..fields.number()? {
        events.push(NewEvent { metadata: fields.bytes()?, data: fields.bytes()? });
    }
    let (scope, events) = (target.scope(), Some(events).filter(|events| !events.is_empty()));
    let command = Command { calls: StepCalls { scope, outcomes }, stop: &Stop::default(), scope };
    outcomes.replay(async {
        let (page, progress) = command.step(target.progress, events).await?;
        let numbers = <[u64; 9]>::from(progress).into_iter().chain([page.call]);
        record_of(&Vec::from_iter([Bytes(b"done")].into_iter().chain(numbers.map(Number))))
    })
}

struct NewEvent<'a> {
    metadata: &'a [u8],
    data: &'a [u8],
}

struct StepCalls<'a> {
    scope: Scope<'a>,
    outcomes: &'a Outcomes<'a>,
}

impl StepCalls<'_> {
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
                let check = self
                    .outcomes
                    .is_verbatim
                    .then(|| check_value(self.scope.stream, subject, event.data));
                numbered_metadata(event.metadata, earlier.saturating_add(index as u64), check)
            });
            let numbered = numbered.transpose()?;
            let metadata = numbered.as_deref().map_or(event.metadata, str::as_bytes);
            list.extend(record_of(&[Bytes(id.as_bytes()), Bytes(metadata)])?);
        }
        Ok(list)
    }
}

impl<'a> Calls for StepCalls<'a> {
    type Page = RelayedPage<'a>;
    type Events = Vec<NewEvent<'a>>;

    /// The response has the read's only type, and then its options in the order below.
    async fn read(&self, read: &ReadOptions) -> Result<RelayedPage<'a>, Error> {
        let only_type = read.filter.as_ref().and_then(|filter| filter.types.first());
        let request = [
            Bytes(b"read"),
            Bytes(only_type.map_or(&[], String::as_bytes)),
            Number(read.from_offset),
            Number(read.max_events),
            Number(read.skip_expired.into()),
            Number(read.backwards.into()),
            Number(read.before_offset.unwrap_or(0)),
            Number(read.as_of),
            Number(read.whole_history.into()),
            Number(read.history_position),
        ];
        self.outcomes.call(&request).await?;
        self.outcomes.fields.page(self.outcomes.count.get(), self.outcomes.is_verbatim)
    }

    async fn query(&self, sql: &str, params: &[Value]) -> Result<Found, Error> {
        self.outcomes.query(sql, params).await
    }

    /// The response has the offset that the stream or subject must not have reached, the read
    /// position, the history position, whether to create the stream, whether the events have ids that make the append
    /// idempotent, the request id, and the list of [`RelayedCalls::attributes`].
    async fn append(
        &self,
        events: &Self::Events,
        earlier: u64,
        options: AppendOptions,
    ) -> Result<AppendResult, Error> {
        // As an option, the request id survives a client that builds new events without their ids.
        let (request_id, id_prefix) = match options.request_id.as_deref() {
            Some(id) if id.len() as u64 > limit::REQUEST_ID_BYTES => ("", Some(id)),
            id => (id.unwrap_or_default(), None),
        };
        let attributes = self.attributes(events, earlier, id_prefix)?;
        let since_offset = options.conditions.first().map(|condition| condition.since_offset);
        let request = [
            Bytes(b"append"),
            Number(options.expected_offset.or(since_offset).unwrap_or(0)),
            Number(options.read_position),
            Number(options.history_position),
            Number(options.create_stream.is_some().into()),
            Number(id_prefix.is_some().into()),
            Bytes(request_id.as_bytes()),
            Bytes(&attributes),
        ];
        self.outcomes.call(&request).await?;
        let appended = Appended {
            first_offset: self.outcomes.fields.number()?,
            count: u32::try_from(events.len()).map_err(|_| malformed())?,
            timestamp_ns: self.outcomes.fields.number()?,
            position: self.outcomes.fields.number()?,
        };
        Ok(AppendResult { appended, repeated: Some(self.outcomes.fields.flag()?) })
    }

    async fn pause(&self, longest_ms: u64) -> Result<(), Error> {
        self.outcomes.pause(longest_ms).await
    }
}
