//! Events as CloudEvents in JSON. Both directions give a page, which every wrapper can read.

use std::ffi::c_char;

use kimberlite_client::{Event, Page, from_cloud_events};
use kimberlite_wire::EventBatch;

use crate::boundary::arguments::{OutParam, text};
use crate::boundary::boundary;
use crate::detail::KmbDetail;
use crate::numbers::KmbError;
use crate::results::{KmbPage, page_pointer};
use crate::streams::packed_batch;

/// Reads one CloudEvent in JSON, or an array of them, as events with attributes. It needs no client.
///
/// json: json_len bytes of UTF-8. page_out: receives the events, with offsets from 0 and timestamps
/// of 0; the caller frees it with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_from_cloud_events(
    json: *const c_char,
    json_len: usize,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let page_out = OutParam::new("page_out", page_out)?;
        let events = from_cloud_events(text("json", json, json_len)?)?;
        let batch = (!events.is_empty()).then(|| EventBatch::from_events(events)).transpose()?;
        page_out.write(page_pointer(Some(Page::of_batch(batch.as_ref())?)).0);
        Ok(())
    })
}

/// Writes events as CloudEvents in JSON. It needs no client.
///
/// data, data_len, lens, count, attributes: as for kmb_stream_append. first_offset, timestamp_ns:
/// the offset of the first event and the commit time, from which missing ids are derived. source:
/// source_len bytes of UTF-8, a URI such as /clinic/visits, for events whose metadata has no source.
/// page_out: receives a page with one line of JSON as the data of each event; the caller frees it
/// with kmb_page_free.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn kmb_to_cloud_events_at(
    data: *const u8,
    data_len: usize,
    lens: *const u32,
    count: usize,
    attributes: u32,
    first_offset: u64,
    timestamp_ns: u64,
    source: *const c_char,
    source_len: usize,
    page_out: *mut *mut KmbPage,
    detail_out: *mut *mut KmbDetail,
) -> KmbError {
    boundary!(detail_out, {
        let page_out = OutParam::new("page_out", page_out)?;
        let source = text("source", source, source_len)?;
        let batch = (count > 0).then(|| packed_batch(data, data_len, lens, count, attributes));
        let events = Page::of_batch(batch.transpose()?.as_ref())?;
        let lines = events.events_with_attributes().map(|(event, attributes)| {
            let offset = first_offset.wrapping_add(event.offset);
            Event { offset, timestamp_ns, data: event.data }.to_cloud_event(&attributes, source)
        });
        page_out.write(page_pointer(Some(Page::of_lines(lines)?)).0);
        Ok(())
    })
}
