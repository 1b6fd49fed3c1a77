//! The functions about attributes, of kimberlite-wire and kimberlite-client.

use kimberlite_client::{Page, from_cloud_events, to_cloud_event};
use kimberlite_wire::attributes::AttributeSection;
use kimberlite_wire::{Attribute, Attributes, Error, ErrorCode, EventBatch, NewEvent};

use super::table::Table;

const INVALID: ErrorCode = ErrorCode::InvalidArgument;

pub fn of_wire(table: &mut Table) {
    let (from_columns, subject) = ("EventBatch::from_columns", Attribute::Subject.bit());
    table.refused(from_columns, "an unknown bit", INVALID, &["attributes is 0x1"], || {
        EventBatch::from_columns(b"", &[0, 0], 1)
    });
    table.refused(from_columns, "a short column", INVALID, &["lens has 3", "needs 2"], || {
        EventBatch::from_columns(b"", &[0, 0, 0], subject)
    });
    table.refused(from_columns, "Latin-1", ErrorCode::InvalidUtf8, &["event 0's subject"], || {
        EventBatch::from_columns(b"\xe9", &[0, 1], subject)
    });
    table.refused("EventBatch::from_buffer", "a long range", INVALID, &["range"], || {
        EventBatch::from_buffer([0; 4], 4..5, &[1], 0)
    });
    table.refused("EventBatch::from_slices", "a short column", INVALID, &["columns"], || {
        let values: &[&[u8]] = &[b"a", b"b"];
        EventBatch::from_slices(values, [&values[..1]; Attribute::ALL.len()])
    });
    table.refused("Attribute::of_set", "every bit", INVALID, &["0xffffffff"], || {
        Attribute::of_set(u32::MAX).map(drop)
    });
    table.holds("HandlerOutcome::from_number", "an unknown one", || {
        kimberlite_wire::HandlerOutcome::from_number(4).is_none()
    });
    table.holds("Attribute::from_number", "an unknown one", || Attribute::from_number(0).is_none());
    let parse = "attributes::AttributeSection::parse";
    table.refused(parse, "a huge length", ErrorCode::Protocol, &["attributes"], || {
        AttributeSection::parse(&[1, 255, 255, 255, 255], u32::MAX).map_err(Error::from)
    });
    table.holds("Attributes::from_stored", "no text and no time", || {
        Attributes::from_stored(|_| b"\xff") == Attributes::default()
    });
    let batch = EventBatch::from_events([NewEvent::new("a").subject("s"), NewEvent::new("b")]);
    table.holds("EventBatch::split_by_subject", "no room", || {
        let mut counts = Vec::new();
        batch.as_ref().unwrap().split_by_subject(0, &mut Vec::new(), |_, count| counts.push(count));
        counts == [1, 1]
    });
    table.holds("EventBatch::split", "no room", || batch.is_ok_and(|b| b.split(0).len() == 2));
}

pub fn of_client(table: &mut Table) {
    table.refused("from_cloud_events", "no member", INVALID, &["specversion"], || {
        from_cloud_events("{}")
    });
    table.refused("to_cloud_event", "no source", INVALID, &["source"], || {
        to_cloud_event(b"", &Attributes::default(), 0, "")
    });
    table.refused("Event::to_cloud_event", "no source", INVALID, &["source"], || {
        let event = kimberlite::Event { offset: 0, timestamp_ns: 1, data: b"" };
        event.to_cloud_event(&Attributes::default(), "")
    });
    table.refused("to_cloud_event", "a list as metadata", INVALID, &["metadata"], || {
        to_cloud_event(b"", &Attributes::from_stored(|_| b"[]"), 0, "/")
    });
    table.refused("Page::of_lines", "an error", INVALID, &["why"], || {
        Page::of_lines([Err(Error::invalid("why"))].into_iter())
    });
    let empty = Page::of_batch(None);
    table.holds("Page::attributes", "an index past the end", || {
        empty.is_ok_and(|page| page.attributes(0).is_none())
    });
}
