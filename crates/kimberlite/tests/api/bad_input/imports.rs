//! kimberlite-client: the rules that the importers share.

use kimberlite::core::import::{
    ImportEvent, Importer, JsonLines, JsonScanner, LineError, RecordPath, RecordReader,
    append_settled, check_attributes, check_json, find_record_list, identify, identity,
};
use kimberlite::core::{AppendOptions, Client, EventBatch, NewEvent, StreamId, block_on};
use kimberlite::{CallOptions, ErrorCode, limit};

use super::NO_CODE;
use super::table::Table;

pub fn of_client(t: &mut Table, client: &Client) {
    let (call, too_large) = (CallOptions::default(), ErrorCode::LimitExceeded);
    t.refused("import::ImportEvent::new", "a large event", too_large, &["8388609"], || {
        ImportEvent::new(NewEvent::new(vec![0; limit::EVENT_BYTES as usize + 1]), None, 0)
    });
    t.refused(
        "import::check_attributes",
        "a list",
        ErrorCode::InvalidArgument,
        &["metadata"],
        || check_attributes(&mut NewEvent::default().metadata("[]"), "its"),
    );
    t.refused("import::check_json", "half an object", NO_CODE, &["JSON"], || check_json(b"{"));
    t.holds("import::JsonLines::event", "no Base64", || {
        let event = JsonLines::default().event(br#"{"data_base64":"?"}"#.to_vec(), &[]);
        matches!(event, Err(LineError::Invalid(what)) if what.contains("data_base64"))
    });
    t.holds("import::JsonScanner::end_in", "half an object", || {
        JsonScanner::default().end_in(b"{\"\\").is_none()
    });
    t.holds("import::find_record_list", "no JSON", || find_record_list(b"{\xff:", true).is_none());
    t.refused("import::RecordPath::parse", "no list", NO_CODE, &["[*]"], || {
        RecordPath::parse("$.a")
    });
    let reader = || RecordPath::parse("$[*]").map(RecordReader::new);
    t.holds("import::RecordReader::new", "a path", || reader().is_ok());
    t.refused("import::RecordReader::read", "an object", NO_CODE, &["an array"], || {
        reader()?.read(&mut &b"{}"[..])
    });
    t.holds("import::identify", "times that no commit has", || {
        let line = |time| NewEvent::new(format!(r#"{{"offset":1,"timestamp":"{time}"}}"#));
        let lines = ["9999-01-01T00:00:00Z", "1960-01-01T00:00:00Z", "é+01"].map(line);
        lines
            .iter()
            .chain([&NewEvent::default().event_id("2026-01")])
            .all(|e| identify(e).is_none())
    });
    let exported = |_| {
        let event = NewEvent::default();
        ImportEvent { exported: Some(identity(u64::MAX, u64::MAX, &event)), event, number: 0 }
    };
    let mut events = Vec::from_iter((0..=limit::BATCH_EVENTS).map(exported));
    t.refused("import::Importer::check", "too many events", too_large, &["65537"], || {
        block_on(Importer::default().check(client, &events, &call))
    });
    let (missing, not_found) = (StreamId(4711), ErrorCode::StreamNotFound);
    t.refused("import::Importer::append", "a missing stream", not_found, &["4711"], || {
        block_on(Importer::default().append(client, (missing, 0), &mut events[..1], &call))
    });
    t.refused("import::append_settled", "a missing stream", not_found, &["4711"], || {
        let batch = EventBatch::from_events(["a"])?;
        block_on(append_settled(client, missing, batch, AppendOptions::default(), &call))
    });
}
