//! The records in which SDKs pass an aggregate to the core. Fields are read in order, and their
//! names are ignored. An absent text is empty.
//!
//! A *target* has the nine numbers of [`Progress`]; whether the stream has a name, and its name or
//! id; 0, or 1 more than the class of a missing stream that is created; whether there is a subject,
//! and the subject; and the request id.
//!
//! A transaction has the number of parts, and for each its target, the number of its new events, and
//! each one's type, metadata and data. The response has the text `done`, the position that
//! [`super::transact`] returns, and the new progress of each part.

use std::cell::Cell;

use kimberlite_wire::{Error, NewEvent};

use super::progress::Progress;
use super::scope::Scope;
use super::transaction::{self, Part, data_class};
use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::client::Client;
use crate::config::CallOptions;
use crate::record::FieldValue::{self, Bytes, Number};
use crate::record::{put_field, take_field};
use crate::types::{StreamId, StreamRef};

/// Runs the call `AGGREGATE_TRANSACT_CALL`.
pub(crate) async fn transact(
    client: &Client,
    record: &[u8],
    options: &CallOptions,
) -> Result<Vec<u8>, Error> {
    let (targets, events) = Fields(Cell::new(record)).parts()?;
    let mut parts = parts_of(&targets, events);
    let position = transaction::transact(client, &Stop::default(), &mut parts, options).await?;
    transacted(position, &parts)
}

pub(super) fn parts_of<'a>(targets: &'a [Target<'_>], events: Vec<Vec<NewEvent>>) -> Vec<Part<'a>> {
    let part = |(target, events): (&'a Target<'_>, _)| Part {
        scope: target.scope(),
        progress: target.progress,
        events,
    };
    targets.iter().zip(events).map(part).collect()
}

pub(super) fn transacted(position: u64, parts: &[Part<'_>]) -> Result<Vec<u8>, Error> {
    let numbers = parts.iter().flat_map(|part| <[u64; 9]>::from(part.progress)).map(Number);
    record_of(&Vec::from_iter([Bytes(b"done"), Number(position)].into_iter().chain(numbers)))
}

/// An aggregate, and how far its command has come.
pub(super) struct Target<'a> {
    pub(super) progress: Progress,
    stream: StreamRef,
    subject: Option<&'a str>,
    pub(super) append: AppendOptions,
}

impl Target<'_> {
    pub(super) fn scope(&self) -> Scope<'_> {
        Scope { stream: &self.stream, subject: self.subject, append: &self.append }
    }
}

pub(super) fn record_of(values: &[FieldValue<'_>]) -> Result<Vec<u8>, Error> {
    let mut record = Vec::new();
    values.iter().try_for_each(|value| put_field(&mut record, "", *value))?;
    Ok(record)
}

pub(super) fn malformed() -> Error {
    Error::invalid("the record of an aggregate's step is malformed")
}

/// The unread fields of a record.
pub(super) struct Fields<'a>(pub(super) Cell<&'a [u8]>);

impl<'a> Fields<'a> {
    fn take(&self) -> Result<FieldValue<'a>, Error> {
        let mut rest = self.0.get();
        let (_, value) = take_field(&mut rest)?;
        self.0.set(rest);
        Ok(value)
    }

    pub(super) fn number(&self) -> Result<u64, Error> {
        if let Number(number) = self.take()? { Ok(number) } else { Err(malformed()) }
    }

    pub(super) fn flag(&self) -> Result<bool, Error> {
        Ok(self.number()? != 0)
    }

    pub(super) fn bytes(&self) -> Result<&'a [u8], Error> {
        if let Bytes(bytes) = self.take()? { Ok(bytes) } else { Err(malformed()) }
    }

    pub(super) fn text(&self) -> Result<&'a str, Error> {
        std::str::from_utf8(self.bytes()?).map_err(|_| malformed())
    }

    pub(super) fn optional_text(&self) -> Result<Option<String>, Error> {
        Ok(Some(self.text()?).filter(|text| !text.is_empty()).map(String::from))
    }

    pub(super) fn target(&self) -> Result<Target<'a>, Error> {
        let mut numbers = [0; 9];
        for number in &mut numbers {
            *number = self.number()?;
        }
        let stream = match self.flag()? {
            true => StreamRef::Name(self.text()?.into()),
            false => StreamRef::Id(StreamId(self.number()?)),
        };
        let create_stream = self.number()?.checked_sub(1).map(data_class).transpose()?;
        let subject = self.flag()?.then_some(self.text()?);
        let request_id = self.optional_text()?;
        let append = AppendOptions { create_stream, request_id, ..AppendOptions::default() };
        Ok(Target { progress: numbers.into(), stream, subject, append })
    }

    /// Reads the targets of a transaction, and the new events of each.
    pub(super) fn parts(&self) -> Result<(Vec<Target<'a>>, Vec<Vec<NewEvent>>), Error> {
        let event = |_| {
            let (event_type, metadata) = (self.optional_text()?, self.optional_text()?);
            let mut event = NewEvent::new(self.bytes()?.to_vec());
            (event.event_type, event.metadata) = (event_type, metadata);
            Ok(event)
        };
        let part =
            |_| Ok((self.target()?, (0..self.number()?).map(event).collect::<Result<_, Error>>()?));
        (0..self.number()?).map(part).collect()
    }
}
