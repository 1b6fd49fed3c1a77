//! The index sizes in the sizing guide are those of real databases.

use kimberlite_log::FaultyDisk;
use kimberlite_wire::NewEvent;

use crate::sql_index::{append, on};
use crate::state::{index_files, names};
use crate::support::*;

const PAGE: &str = include_str!("../../../../docs/guides/sizing.md");
const BATCH_EVENTS: u64 = 250;

/// Hash keys are random, and each file has a fixed part, so the figures are approximate.
const TOLERANCE: f64 = 0.15;

/// The bytes of footers and runs for each event of a complete segment.
fn bytes_per_event(description: &str, batch_events: u64) -> f64 {
    let disk = FaultyDisk::new(1);
    let admin = root(&open(on(&disk, 4 << 20)));
    let stream = admin.stream("visits");
    let (has_id, has_field) = (description.contains("event id"), description.contains("field"));
    if has_field {
        admin.set_index("visits", "mrn", false).unwrap();
    }
    let event = |number: u64| {
        let event = NewEvent::new(format!("{{\"mrn\": {number}}}")).event_type("visit");
        let event = match description {
            "a type" => event,
            _ => event.subject(format!("patient/{number}")),
        };
        if has_id { event.event_id(format!("visit-{number}")) } else { event }
    };
    let count = if batch_events == 1 { 4_000 } else { 20_000 };
    for first in (0..count).step_by(batch_events as usize) {
        append(&admin, stream, &Vec::from_iter((first..first + batch_events).map(event)));
    }
    // Only complete segments have index files. A few large events complete the last one.
    let segments = names(&disk, "segment-").len();
    while names(&disk, "segment-").len() == segments {
        admin.append(stream, &[&vec![0; 1 << 18]]).unwrap();
    }
    let last = format!("-{segments:010}");
    let is_indexed = || names(&disk, "index-").iter().any(|name| name.ends_with(&last));
    kimberlite_testbed::wait_until("runs cover the complete segments", is_indexed);
    admin.engine.close();
    let bytes: usize = index_files(&disk).iter().map(|f| disk.content(f).unwrap().len()).sum();
    bytes as f64 / count as f64
}

/// Each row of the table names the attributes, and the sizes in batches and for single appends.
#[test] // slow
fn the_guide_has_the_size_of_the_index() {
    let table = PAGE.lines().skip_while(|line| !line.starts_with("| each event has |")).skip(2);
    let rows = Vec::from_iter(table.take_while(|line| line.starts_with('|')));
    assert_eq!(rows.len(), 4);
    let mut wrong = Vec::new();
    for row in rows {
        let cells = Vec::from_iter(row.trim_matches('|').split('|').map(str::trim));
        for (cell, batch_events) in [(cells[1], BATCH_EVENTS), (cells[2], 1)] {
            let stated: f64 = cell.parse().unwrap();
            let found = bytes_per_event(cells[0], batch_events);
            if (found - stated).abs() > f64::max(stated * TOLERANCE, 0.5) {
                wrong.push(format!("{}, {batch_events} per append: {found:.2}", cells[0]));
            }
        }
    }
    assert!(wrong.is_empty(), "docs/guides/sizing.md should say {wrong:#?}");
}
