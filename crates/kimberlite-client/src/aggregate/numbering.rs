//! Numbers a subject's events in their metadata. The numbers reveal removed events, which a subject
//! filter does not return.

use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Attribute, Error, EventBatch};

use crate::append_options::column;
use crate::cloud_events::members::{members_of, object, texts};
use crate::read::page::Page;
use crate::types::StreamRef;

/// The number of the subject's earlier events.
const SEQUENCE_FIELD: &str = "subjectsequence";
/// Ties that number to its stream and subject, because programs copy metadata.
const CHECK_FIELD: &str = "subjectcheck";
/// The check includes this much data, so that a copy of it cannot confirm a guessed subject.
const CHECKED_BYTES: usize = 256;

/// What a page's numbers say about the subject's earlier events.
#[derive(PartialEq, Eq)]
pub(super) enum History {
    Unnumbered,
    Complete,
    Incomplete,
    /// The number that says so has no check, so it may have been copied from another event.
    PerhapsIncomplete,
}

/// A writer knows either the stream's name or its id, and a reader knows both. The result fits a
/// CloudEvents integer.
fn check_value(stream: &StreamRef, subject: &str, data: &[u8]) -> u32 {
    let stream = match stream {
        StreamRef::Id(id) => id.0.to_string(),
        StreamRef::Name(name) => name.to_ascii_lowercase(),
    };
    let parts = [stream.as_bytes(), subject.as_bytes(), &data[..data.len().min(CHECKED_BYTES)]];
    u32::from_be_bytes(content_hash(&parts.join(&0)).as_chunks().0[0]) >> 1
}

/// Gives each event the subject, and the number of the subject's earlier events.
pub(super) fn numbered(
    events: &EventBatch,
    (stream, subject): (&StreamRef, &str),
    earlier: u64,
) -> Result<EventBatch, Error> {
    let [types, subjects, ids, times, given] =
        Attribute::ALL.map(|attribute| column(events, attribute));
    if subjects.iter().any(|value| !value.is_empty()) {
        return Err(Error::invalid("an aggregate sets the subject of its events"));
    }
    let (data, mut metadata) = (Vec::from_iter(events.iter()), Vec::new());
    for (index, data) in data.iter().enumerate() {
        let members = match given.get(index).filter(|json| !json.is_empty()) {
            Some(json) => std::str::from_utf8(json).ok().and_then(members_of),
            None => Some(Default::default()),
        }
        .ok_or_else(|| Error::invalid("metadata must be a JSON object"))?;
        let sequence = earlier.saturating_add(index as u64).to_string();
        let check = check_value(stream, subject, data).to_string();
        // A copy of 0 cannot suggest a gap.
        let own = [(SEQUENCE_FIELD, &*sequence), (CHECK_FIELD, &*check)].into_iter();
        let others =
            texts(&members).filter(|(name, _)| *name != SEQUENCE_FIELD && *name != CHECK_FIELD);
        metadata.push(object(own.take(if sequence == "0" { 1 } else { 2 }).chain(others)));
    }
    let metadata = Vec::from_iter(metadata.iter().map(String::as_bytes));
    let subjects = vec![subject.as_bytes(); data.len()];
    EventBatch::from_slices(&data, [&types, &subjects, &ids, &times, &metadata])
}

/// Compares the page's last number with the number of events that precede its event now.
pub(super) fn history(page: &Page, earlier: u64) -> History {
    let compare = |index: usize| {
        let (attributes, source) = (page.attributes(index)?, page.source(index)?);
        let members =
            members_of(attributes.metadata.filter(|json| json.contains(SEQUENCE_FIELD))?)?;
        let sequence: u64 = members.get(SEQUENCE_FIELD)?.get().parse().ok()?;
        let preceding = earlier.saturating_add(index as u64);
        let has_gap = sequence > preceding;
        let Some(check) = members.get(CHECK_FIELD) else {
            (sequence > 0 || preceding == 0).then_some(())?;
            return Some(if has_gap { History::PerhapsIncomplete } else { History::Complete });
        };
        let (check, subject, data) =
            (check.get().parse::<u32>().ok()?, attributes.subject?, page.event(index)?);
        let streams = [StreamRef::Name(source.stream.into()), StreamRef::Id(source.stream_id)];
        let is_own = streams.iter().any(|stream| check_value(stream, subject, data) == check);
        is_own.then_some(if has_gap { History::Incomplete } else { History::Complete })
    };
    (0..page.count()).rev().find_map(compare).unwrap_or(History::Unnumbered)
}
