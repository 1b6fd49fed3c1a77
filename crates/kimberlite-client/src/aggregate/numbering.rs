//! Numbers a subject's events in their metadata. The numbers reveal removed events, which a subject
//! filter does not return.

use kimberlite_wire::block::content_hash;
use kimberlite_wire::constant::AGGREGATE_CHECKED_BYTES;
use kimberlite_wire::{Attribute, Error, EventBatch};

use super::page_view::PageView;
use crate::append_options::column;
use crate::cloud_events::members::{members_of, object, texts};
use crate::types::StreamRef;

/// The number of the subject's earlier events.
const SEQUENCE_FIELD: &str = "subjectsequence";
/// Ties that number to its stream and subject, because programs copy metadata.
const CHECK_FIELD: &str = "subjectcheck";
/// The check includes this much data, so that a copy of it cannot confirm a guessed subject.
const CHECKED_BYTES: usize = AGGREGATE_CHECKED_BYTES as usize;

/// What a page's numbers say about the subject's earlier events.
#[derive(PartialEq, Eq)]
pub(super) enum History {
    Unnumbered,
    Complete,
    Incomplete,
    /// The number that says so is unconfirmed, so it may have been copied from another event.
    PerhapsIncomplete,
}

/// A writer knows either the stream's name or its id, and a reader knows both. The result fits a
/// CloudEvents integer.
pub(super) fn check_value(stream: &StreamRef, subject: &str, data: &[u8]) -> u32 {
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
        let given = given.get(index).copied().unwrap_or_default();
        let check = Some(check_value(stream, subject, data));
        metadata.push(numbered_metadata(given, earlier.saturating_add(index as u64), check)?);
    }
    let metadata = Vec::from_iter(metadata.iter().map(String::as_bytes));
    let subjects = vec![subject.as_bytes(); data.len()];
    EventBatch::from_slices(&data, [&types, &subjects, &ids, &times, &metadata])
}

/// Returns an event's metadata with its number and check, in place of any that it has.
pub(super) fn numbered_metadata(
    given: &[u8],
    sequence: u64,
    check: Option<u32>,
) -> Result<String, Error> {
    let members = match given {
        [] => Some(Default::default()),
        json => std::str::from_utf8(json).ok().and_then(members_of),
    }
    .ok_or_else(|| Error::invalid("metadata must be a JSON object"))?;
    // A copy of 0 cannot suggest a gap.
    let check = check.filter(|_| sequence > 0).map(|check| check.to_string());
    let sequence = sequence.to_string();
    let check = check.as_deref().map(|check| (CHECK_FIELD, check));
    let others =
        texts(&members).filter(|(name, _)| *name != SEQUENCE_FIELD && *name != CHECK_FIELD);
    Ok(object([(SEQUENCE_FIELD, &*sequence)].into_iter().chain(check).chain(others)))
}

/// Compares the page's last number with the number of events that precede its event now.
pub(super) fn history(page: &impl PageView, earlier: u64) -> History {
    let compare = |index: usize| {
        let attributes = page.attributes(index);
        let members =
            members_of(attributes.metadata.filter(|json| json.contains(SEQUENCE_FIELD))?)?;
        let sequence: u64 = members.get(SEQUENCE_FIELD)?.get().parse().ok()?;
        let preceding = earlier.saturating_add(index as u64);
        let has_gap = sequence > preceding;
        let Some(check) = members.get(CHECK_FIELD) else {
            (sequence > 0 || preceding == 0).then_some(())?;
            return Some(if has_gap { History::PerhapsIncomplete } else { History::Complete });
        };
        let (check, subject) = (check.get().parse::<u32>().ok()?, attributes.subject?);
        let confirms = |stream: &StreamRef| check_value(stream, subject, page.data(index)) == check;
        if page.streams(index).is_some_and(|streams| streams.iter().any(confirms)) {
            return Some(if has_gap { History::Incomplete } else { History::Complete });
        }
        // The number may be a copy, or the application may have changed what the check covers.
        (has_gap && !page.is_verbatim()).then_some(History::PerhapsIncomplete)
    };
    (0..page.count()).rev().find_map(compare).unwrap_or(History::Unnumbered)
}

/// The number of the subject's events before a page, according to its first numbered event.
pub(super) fn preceding(page: &impl PageView) -> u64 {
    let before = |index: usize| {
        let members = members_of(page.attributes(index).metadata?)?;
        let sequence: u64 = members.get(SEQUENCE_FIELD)?.get().parse().ok()?;
        Some(sequence.saturating_sub(index as u64))
    };
    (0..page.count()).find_map(before).unwrap_or(0)
}
