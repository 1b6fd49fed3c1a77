//! Reads a worker's parked events by offset, and matches removal notices to the events it handled.

use std::sync::Arc;

use kimberlite_wire::system_event_type::{ERASED, PLACEHOLDER};
use kimberlite_wire::{Error, ErrorCode, Place};

use crate::backend::Backend;
use crate::cloud_events::members::members_of;
use crate::config::CallOptions;
use crate::filter::EventFilter;
use crate::read::fetch::fetch_page;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::types::StreamId;

/// The position, stream and offset of an event.
pub(super) fn event_at(page: &Page, index: usize) -> Option<Place> {
    let end = page.origin_columns().place_after(index)?;
    Some(Place { offset: end.offset - 1, ..end })
}

pub(super) fn is_tombstone(page: &Page, index: usize) -> bool {
    page.lens().get(index) == Some(&0)
        && matches!(page.attributes(index).and_then(|a| a.event_type), Some(ERASED | PLACEHOLDER))
}

/// Returns a page that starts with an event; `None` if the event was removed. With `ahead`, the
/// page also has the later events that those options select.
pub(super) async fn read_event(
    backend: Arc<Backend>,
    event: Place,
    ahead: Option<ReadOptions>,
    min_position: u64,
) -> Result<Option<Page>, Error> {
    let Place { stream_id, offset, .. } = event;
    // With a filter, the page has origins.
    let alone = ReadOptions::default().max_events(1).filter(EventFilter::default());
    let call = CallOptions { min_position, ..CallOptions::default() };
    // A parked event need not match the current filter, so the first read may miss it.
    for mut read in ahead.into_iter().chain([alone]) {
        read.from_offset = offset;
        match fetch_page(&backend, StreamId(stream_id), &read, &call).await {
            Ok(page) if page.origin_columns().offsets().first() != Some(&offset) => {}
            Ok(page) => return Ok((!is_tombstone(&page, 0)).then_some(page)),
            // Every worker may read all of its group's streams, so a missing one was deleted.
            Err(e) if matches!(e.code, ErrorCode::Removed | ErrorCode::StreamNotFound) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Whether a notice lists any of these events.
pub(super) fn lists(page: &Page, index: usize, events: &[Place]) -> Option<bool> {
    let stream_id = event_at(page, index)?.stream_id;
    let members = members_of(std::str::from_utf8(page.event(index)?).ok()?)?;
    let numbers = members.get("ranges")?.get().split(|c: char| !c.is_ascii_digit());
    let bounds = Vec::from_iter(numbers.filter_map(|number| number.parse::<u64>().ok()));
    // The bounds ascend, so an odd number of them precedes a listed offset.
    let is_listed = |offset| bounds.partition_point(|bound| *bound <= offset) % 2 == 1;
    Some(events.iter().any(|event| event.stream_id == stream_id && is_listed(event.offset)))
}
