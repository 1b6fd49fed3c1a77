//! Converts events from and to CloudEvents in JSON, without a client.

use kimberlite_client::{Event, EventBatch, Page, from_cloud_events};

use crate::message::{Arguments, write};
use crate::response::{CallResponse, CallResult};
use crate::results::of_page;
use crate::values::batch;

/// Parses one CloudEvent or an array of them into a page.
pub fn parse(a: &mut Arguments) -> CallResult {
    let events = from_cloud_events(&a.text()?)?;
    let batch = (!events.is_empty()).then(|| EventBatch::from_events(events)).transpose()?;
    Ok(of_page(&Page::of_batch(batch.as_ref())?))
}

/// Formats one event, which is packed as for an append and followed by its offset, its commit time
/// and the source.
pub fn format(a: &mut Arguments) -> CallResult {
    let page = Page::of_batch(Some(&batch(a)?))?;
    let attributes = page.attributes(0).unwrap_or_default();
    let event = Event { offset: a.number(), timestamp_ns: a.number(), data: page.data() };
    let line = event.to_cloud_event(&attributes, &a.text()?)?;
    Ok(CallResponse::of(&[], write(&[], &[line.as_bytes()])))
}
