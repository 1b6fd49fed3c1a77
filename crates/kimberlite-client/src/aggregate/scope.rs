//! Which events an aggregate has, and the options of a command on them.

use kimberlite_wire::block::content_hash;
use kimberlite_wire::{DataClass, Error};

use crate::append_options::{AppendOptions, check_request_id};
use crate::types::StreamRef;

/// The events that a state is derived from.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The stream of the events.
    pub stream: &'a StreamRef,
    /// Their subject, or `None` for the whole stream.
    pub subject: Option<&'a str>,
    /// The options of the append, of which `create_stream`, `traceparent`, `request_id` and
    /// `summary_type` may be set. `expected_offset` is the [version](super::Progress::version) that
    /// the state must have, and `read_position` omits the events after that position.
    pub append: &'a AppendOptions,
}

impl Scope<'_> {
    pub(super) fn check(&self) -> Result<(), Error> {
        if self.subject == Some("") {
            return Err(Error::invalid(
                "subject must be non-empty; omit it to load the whole stream",
            ));
        }
        let AppendOptions { key, idempotent, history_position, .. } = *self.append;
        if (key, idempotent, history_position) != (None, false, 0)
            || !self.append.conditions.is_empty()
        {
            return Err(Error::invalid(
                "an aggregate's options cannot include a key, conditions, idempotent or \
                 history_position",
            ));
        }
        self.append.request_id.as_deref().map_or(Ok(()), check_request_id)
    }

    /// The class of the stream, if a missing one is created.
    pub(super) fn created_class(&self) -> Option<DataClass> {
        self.append.create_stream.filter(|_| matches!(self.stream, StreamRef::Name(_)))
    }

    /// The command's request id within its stream. Commands on several subjects may share one.
    pub(super) fn request_id(&self) -> Option<String> {
        let request_id = self.append.request_id.as_ref()?;
        let Some(subject) = self.subject else { return Some(request_id.clone()) };
        let hash = content_hash(format!("{request_id}\0{subject}").as_bytes());
        Some(format!("{request_id}/{:016x}", u64::from_be_bytes(hash.as_chunks().0[0])))
    }
}
