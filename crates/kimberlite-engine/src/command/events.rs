//! Gives a command's events their subjects, ids and metadata.

use std::ops::Range;

use kimberlite_wire::{Attribute, CommandPart, Error, EventBatch};

use super::counter;
use super::metadata::with_members;
use crate::state::column_values;

/// What the events of one part get.
pub(super) struct PartEvents<'a> {
    pub(super) part: &'a CommandPart,
    pub(super) stream_name: &'a str,
    /// Their indexes in the request.
    pub(super) indexes: Range<usize>,
    /// What precedes the index in each id; `None` without a request id.
    pub(super) id_prefix: Option<String>,
    /// The member that the first one's metadata gets.
    pub(super) digest: Option<String>,
}

/// The number of a part's next event. Events without one count like those of a plain append.
pub(super) fn next_number(part: &CommandPart) -> Option<u64> {
    let is_numbered = !part.is_append_only && !part.subject.is_empty();
    is_numbered.then_some(part.known.event_count)
}

/// Returns the events to store, in the order of these parts.
pub(super) fn complete(events: &EventBatch, parts: &[PartEvents<'_>]) -> Result<EventBatch, Error> {
    let column = |attribute| column_values(events.attributes(), attribute, events.count());
    let given_types = column(Attribute::Type)?;
    let given_subjects = column(Attribute::Subject)?;
    let given_ids = column(Attribute::EventId)?;
    let given_times = column(Attribute::Time)?;
    let given_metadata = column(Attribute::Metadata)?;
    let [mut data, mut types, mut subjects, mut times]: [Vec<&[u8]>; 4] = Default::default();
    let [mut ids, mut metadata]: [Vec<Vec<u8>>; 2] = Default::default();
    for part_events in parts {
        let PartEvents { part, stream_name, id_prefix, digest, .. } = part_events;
        for (index, at) in (0..).zip(part_events.indexes.clone()) {
            check_event(part_events, given_types[at], given_subjects[at], given_ids[at])?;
            let event = events.event(at).unwrap_or_default();
            let mut members = next_number(part).map_or_else(Vec::new, |first| {
                counter::members(stream_name, &part.subject, event, first.saturating_add(index))
            });
            members.extend(digest.clone().filter(|_| index == 0));
            metadata.push(with_members(given_metadata[at], &members)?);
            ids.push(match id_prefix {
                Some(prefix) => format!("{prefix}/{index}").into_bytes(),
                None => given_ids[at].to_vec(),
            });
            let subject = part.subject.as_bytes();
            subjects.push(if subject.is_empty() { given_subjects[at] } else { subject });
            data.push(event);
            types.push(given_types[at]);
            times.push(given_times[at]);
        }
    }
    let ids = Vec::from_iter(ids.iter().map(Vec::as_slice));
    let metadata = Vec::from_iter(metadata.iter().map(Vec::as_slice));
    EventBatch::from_slices(&data, [&types, &subjects, &ids, &times, &metadata])
}

fn check_event(
    PartEvents { part, id_prefix, .. }: &PartEvents<'_>,
    event_type: &[u8],
    subject: &[u8],
    id: &[u8],
) -> Result<(), Error> {
    if !part.subject.is_empty() && !subject.is_empty() && subject != part.subject.as_bytes() {
        return Err(Error::invalid("an aggregate sets the subject of its events"));
    }
    if id_prefix.is_some() && !id.is_empty() {
        return Err(Error::invalid("request_id is set, but an event has its own id"));
    }
    let summary = part.summary_types.iter().find(|name| name.as_bytes() == event_type);
    match summary.filter(|_| part.is_append_only) {
        Some(name) => Err(Error::invalid(format!(
            "an append-only part cannot emit the summary {name:?}, because it has no state; load it"
        ))),
        None => Ok(()),
    }
}
