//! Compares reads, receipts, reports and files with the model.

use std::collections::BTreeSet;

use kimberlite_proof::{ChainLink, EventProof, verify_proof};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::*;

use super::World;
use super::model::{Event, EventSet, Model, Stream};
use super::node::{Node, PUBLIC_KEY};

impl World {
    pub(super) fn check(&mut self) {
        let subject = self.subject();
        self.under_faults(|node, model| {
            model.streams.iter().try_for_each(|stream| check_reads(node, stream, &subject))?;
            model.references.iter().try_for_each(|name| check_request(node, model, name))?;
            assert_eq!(BTreeSet::from_iter(node.column("SELECT name FROM _holds")?), model.holds);
            check_access_report(node, model, &subject)
        });
    }

    /// No file contains an erased event's data or id. Finding the others validates the search.
    pub(super) fn check_residue(&self) {
        let stored = self.node.stored_text();
        for stream in &self.model.streams {
            for (offset, event) in stream.events.iter().enumerate() {
                let (is_gone, marker) =
                    (event.erased_by.is_some() || event.must_stay_expired, event.marker());
                if is_gone || !stream.expired.contains(&(offset as u64)) {
                    assert_eq!(stored.contains(&marker), !is_gone, "{marker} in {}", stream.name);
                }
            }
        }
    }
}

fn check_reads(node: &Node, stream: &Stream, subject: &str) -> Result<(), Error> {
    let shown = |(offset, event): (u64, &Event)| {
        (offset, if event.erased_by.is_some() { String::new() } else { event.data() })
    };
    let is_wanted = |(_, e): &(u64, &Event)| e.subject == subject && e.erased_by.is_none();
    let (all, name) = (Vec::from_iter(stream.retained().map(shown)), stream.name);
    let wanted = Vec::from_iter(stream.retained().filter(is_wanted).map(shown));
    assert!(node.read("officer", stream, None)? == all, "all of {name}");
    assert!(node.read("officer", stream, Some(subject))? == wanted, "{subject} in {name}");
    let search = format!("_events WHERE stream = '{name}' AND subject = '{subject}'");
    for (table, events) in [(name, all), (&search, wanted)] {
        let sql =
            format!("SELECT concat(id, substr(text, 1, 20), written_by) FROM {table} ORDER BY id");
        let row = |(offset, data): &(u64, String)| {
            format!("{offset}{data:.20}{}", if data.is_empty() { "" } else { "writer" })
        };
        assert_eq!(node.column(&sql)?, Vec::from_iter(events.iter().map(row)), "{sql}");
    }
    Ok(())
}

/// The status and `_erasures` count all calls of a request, and name what protects its events.
fn check_request(node: &Node, model: &Model, reference: &str) -> Result<(), Error> {
    let (kept, status) = (model.kept(reference), node.status(reference)?);
    let counts = (model.erased(reference).len() as u64, kept.len() as u64);
    assert_eq!((status.erased, status.kept), counts, "{reference}");
    let mut expected = BTreeSet::new();
    for (stream, _, event) in &kept {
        expected.extend(model.is_held(event).then(|| format!("hold{}", event.subject)));
        expected.extend(model.is_in_period(stream, event).then(|| "period".to_string()));
    }
    let from = format!("FROM _erasures WHERE reference = '{reference}'");
    let sql = format!("SELECT concat(blocker, name) {from} AND blocker IN ('hold', 'period')");
    assert_eq!(BTreeSet::from_iter(node.column(&sql)?), expected, "{reference}");
    let backups = node.column(&format!("SELECT name {from} AND blocker = 'backup'"))?;
    let mut events = model.streams.iter().flat_map(|stream| &stream.events);
    let has_copy = events.any(|e| e.is_backed_up && e.erased_by.as_deref() == Some(reference));
    assert!(!has_copy || !backups.is_empty(), "{reference} ignores a backup");
    let is_gone = status.members[0].is_removed && backups.is_empty();
    let state = if kept.is_empty() && is_gone { "complete" } else { "open" };
    assert_eq!(node.column(&format!("SELECT DISTINCT state {from}"))?, [state], "{reference}");
    Ok(())
}

/// The report lists every reader, also of events that a restore has dropped if they were named. Only
/// a removal excuses a missing one.
fn check_access_report(node: &Node, model: &Model, subject: &str) -> Result<(), Error> {
    let listed = node.column(&format!(
        "SELECT DISTINCT iif(seen = 'incomplete', seen, principal) FROM _access \
         WHERE subject = '{subject}' AND stream <> '_audit'"
    ))?;
    let is_incomplete = listed.iter().any(|name| name == "incomplete");
    let has_removals =
        |s: &Stream| !s.expired.is_empty() || s.events.iter().any(|e| e.erased_by.is_some());
    assert!(!is_incomplete || model.streams.iter().any(has_removals));
    for access in model.accesses.iter().filter(|access| access.subject == subject) {
        let is_excused = is_incomplete && !access.names_subject;
        assert!(is_excused || listed.contains(&access.actor), "{}: {listed:?}", access.actor);
    }
    Ok(())
}

/// The receipt, and the signed record behind it, describe the whole request.
pub fn check_receipt(
    node: &Node,
    model: &Model,
    reference: &str,
    receipt: &EraseResponse,
) -> Result<(), Error> {
    let events = |ranges: &[OffsetRange]| -> EventSet {
        let ranges = ranges.iter();
        ranges.flat_map(|r| (r.first_offset..r.end_offset).map(|at| (r.stream_id, at))).collect()
    };
    let kept = model.kept(reference).iter().map(|(s, offset, _)| (s.id, *offset)).collect();
    let record = proven_record(node, receipt.audit_stream_id, receipt.audit_offset)?;
    for (field, count, ranges, expected) in [
        ("erased", receipt.erased, &receipt.ranges, model.erased(reference)),
        ("kept", receipt.kept, &receipt.kept_ranges, kept),
    ] {
        assert_eq!((count as usize, events(ranges)), (expected.len(), expected), "{field}");
        assert!(record.contains(&format!("\"{field}\":{count},")), "{record}");
    }
    Ok(())
}

fn proven_record(node: &Node, stream_id: u64, offset: u64) -> Result<String, Error> {
    let request = Request::Prove(ProveRequest { stream_id, offset, tree_size: 0 });
    let (Response::Prove(parts), block) = node.send("officer", request, Default::default())? else {
        panic!("another response")
    };
    let link = |header: &[u8]| ChainLink::from(&BlockHeader::decode(header).unwrap());
    let proof = EventProof {
        record: &parts.record,
        stream_name: &parts.stream_name,
        data_class: DataClass::from_number(parts.data_class).unwrap(),
        offset,
        previous: parts.previous,
        block: &block,
        links: parts.headers.chunks(BLOCK_HEADER_BYTES).map(link).collect(),
    };
    let text = proof.to_text(parts.record_index, &parts.inclusion, &parts.checkpoint);
    Ok(String::from_utf8(verify_proof(&text, PUBLIC_KEY, &node.origin()).unwrap().data).unwrap())
}
