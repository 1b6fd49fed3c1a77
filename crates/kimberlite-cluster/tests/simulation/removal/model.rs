//! An uncompacted model of the database, built from what clients sent and were told.
//!
//! A request without a response can take effect at any later time. The ledger therefore says when
//! each event was removed, and the model checks that this was allowed, and that nothing is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use kimberlite_proof::{ExpireRanges, LedgerEntry, reference_hash};
use kimberlite_wire::attributes::{AttributeSection, ERASED_TYPE};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{
    AppendResponse, Attribute, EraseResponse, NewEvent, OffsetRange, Place, RemovalRecord,
};

use crate::trace::{self, count};

/// A stream id and an offset.
pub type EventKey = (u64, u64);

pub struct Event {
    /// The number in its marker.
    pub number: u64,
    pub content: NewEvent,
    position: u64,
    timestamp_ns: u64,
    /// The positions of its removals; the maximum for none.
    pub erased_at: u64,
    pub expired_at: u64,
}

/// What a reader has received.
pub struct Sighting {
    pub key: EventKey,
    /// A position that the response reflects.
    position: u64,
    /// The data and subject; `None` for a tombstone.
    content: Option<(Vec<u8>, Vec<u8>)>,
}

/// The markers in a member's files, while it claimed to have compacted up to a position.
pub struct Residue {
    pub machine: usize,
    pub compacted_through: u64,
    pub markers: BTreeSet<u64>,
}

#[derive(Default)]
pub struct Model {
    pub events: BTreeMap<EventKey, Event>,
    pub last_number: u64,
    /// The highest position in any response.
    pub position: u64,
    /// By stream id: the age at which events expire, and whether only all of them together do.
    pub policies: BTreeMap<u64, (u64, bool)>,
    /// Each subject with the positions at which it was certainly held.
    pub holds: Vec<(String, Range<u64>)>,
    /// Each reference with its subject and receipt.
    pub erasures: Vec<(String, String, EraseResponse)>,
    /// The events that a response has called expired.
    pub expired: Vec<EventKey>,
    pub sightings: Vec<Sighting>,
    pub residues: Vec<Residue>,
    /// The named reader's committed place, and the events that it has received.
    pub reader_place: Place,
    pub delivered: BTreeSet<EventKey>,
}

pub fn keys(ranges: &[OffsetRange]) -> impl Iterator<Item = EventKey> {
    ranges.iter().flat_map(|r| (r.first_offset..r.end_offset).map(|offset| (r.stream_id, offset)))
}

/// The events of a block or a run.
pub fn sightings<'a>(
    (stream_id, position): (u64, u64),
    events: impl Iterator<Item = (u64, &'a [u8])>,
    section: AttributeSection<'a>,
) -> Vec<Sighting> {
    let mut columns = [Attribute::Type, Attribute::Subject].map(|name| section.column(name));
    let sighting = |(offset, data): (u64, &[u8])| {
        let [event_type, subject] =
            columns.each_mut().map(|column| column.as_mut().map_or(&[][..], |c| c.next().unwrap()));
        let is_erased = event_type == ERASED_TYPE.as_bytes();
        assert!(!is_erased || (data.is_empty() && subject.is_empty()), "a tombstone has content");
        let content = (!is_erased).then(|| (data.to_vec(), subject.to_vec()));
        Sighting { key: (stream_id, offset), position, content }
    };
    events.map(sighting).collect()
}

impl Model {
    pub fn acknowledge(&mut self, stream_id: u64, sent: Vec<(u64, NewEvent)>, at: AppendResponse) {
        let AppendResponse { first_offset, position, timestamp_ns, .. } = at;
        for (offset, (number, content)) in (first_offset..).zip(sent) {
            let (erased_at, expired_at) = (u64::MAX, u64::MAX);
            let event = Event { number, content, position, timestamp_ns, erased_at, expired_at };
            assert!(
                self.events.insert((stream_id, offset), event).is_none(),
                "an offset is reused"
            );
        }
        self.position = self.position.max(position);
    }

    pub fn stream(&self, stream_id: u64) -> impl DoubleEndedIterator<Item = (u64, &Event)> {
        self.events.range((stream_id, 0)..(stream_id + 1, 0)).map(|(key, event)| (key.1, event))
    }

    /// Notes the blocks of a read, and returns their offsets.
    pub fn note_blocks(&mut self, mut payload: &[u8], position: u64) -> Vec<u64> {
        let before = self.sightings.len();
        while let Some((block, len)) = BlockView::parse(payload).unwrap() {
            let events = (block.header.first_offset..).zip(block.events());
            let source = (block.header.stream_id, position);
            self.sightings.extend(sightings(source, events, block.attributes()));
            payload = &payload[len..];
        }
        self.sightings[before..].iter().map(|sighting| sighting.key.1).collect()
    }

    /// Applies a record of the ledger, which a request or a policy must justify.
    pub fn apply(&mut self, stored: &RemovalRecord) {
        match LedgerEntry::decode(&stored.record).unwrap() {
            LedgerEntry::Erase(erase) if erase.is_of_requests(stored.tenant_id) => {
                count("stored subjects erased");
            }
            LedgerEntry::Erase(erase) => {
                let mut requests = self.erasures.iter();
                let request = requests.find(|(name, ..)| reference_hash(name) == erase.reference);
                let subject = Some(request.expect("an erasure that nobody requested").1.clone());
                trace::add("shared blocks redacted", erase.shared.len() as u64);
                for offset in erase.ranges.iter().flat_map(|r| r.first_offset..r.end_offset) {
                    let event = self.removable((erase.stream_id, offset), stored.position);
                    assert_eq!(event.content.subject, subject, "another subject was erased");
                    assert_eq!(std::mem::replace(&mut event.erased_at, stored.position), u64::MAX);
                    count("events erased");
                }
            }
            LedgerEntry::Expire(expire) => {
                let is_whole = self.policies[&expire.stream_id].1;
                let next = self.events.get(&(expire.stream_id, expire.end_offset));
                let is_emptied = next.is_none_or(|next| next.position > stored.position);
                assert!(is_emptied || !is_whole, "a part of a whole stream has expired");
                trace::add("streams fully expired", is_emptied.into());
                self.expire(stored, expire.stream_id, expire.first_offset..expire.end_offset);
            }
            LedgerEntry::ExpireRanges(ExpireRanges { stream_id, ranges, prefix, .. }) => {
                for range in ranges {
                    self.expire(stored, stream_id, range.first_offset..range.end_offset);
                }
                let end = prefix.map_or(0, |prefix| prefix.end_offset);
                let mut passed = self.stream(stream_id).take_while(|(offset, _)| *offset < end);
                assert!(
                    passed.all(|(_, event)| event.expired_at < u64::MAX),
                    "a prefix is too long"
                );
            }
            other => panic!("{other:?} is not a removal"),
        }
    }

    fn expire(&mut self, stored: &RemovalRecord, stream_id: u64, offsets: Range<u64>) {
        let after_ms = self.policies[&stream_id].0;
        for offset in offsets {
            let event = self.removable((stream_id, offset), stored.position);
            let due_ns = event.timestamp_ns + after_ms * 1_000_000;
            assert!(after_ms > 0 && due_ns <= stored.timestamp_ns, "an early expiry");
            event.expired_at = stored.position;
            count("events expired");
        }
    }

    fn removable(&mut self, key: EventKey, position: u64) -> &mut Event {
        let event = self.events.get_mut(&key).expect("a removed event was never acknowledged");
        let subject = event.content.subject.as_ref().filter(|_| event.erased_at == u64::MAX);
        let mut holds = self.holds.iter().filter(|(_, positions)| positions.contains(&position));
        assert!(holds.all(|(held, _)| Some(held) != subject), "{key:?} was removed under a hold");
        assert!(event.position < position && event.expired_at == u64::MAX);
        event
    }

    /// Checks everything that clients were told and that files contained.
    pub fn check(&self) {
        self.erasures.iter().for_each(|(_, subject, receipt)| self.check_receipt(subject, receipt));
        for key in &self.expired {
            assert!(self.events[key].expired_at < u64::MAX, "{key:?} was reported as expired");
        }
        for Sighting { key, position, content } in &self.sightings {
            let event = self.events.get(key).expect("an event that was never acknowledged");
            assert!(event.expired_at > *position, "{key:?} was read after its expiry");
            let Some((data, subject)) = content else {
                assert!(event.erased_at < u64::MAX, "{key:?} has a tombstone but no record");
                continue;
            };
            assert!(event.erased_at > *position, "{key:?} was read after its erasure");
            assert!(data[..] == event.content.data[..], "{key:?} has other data");
            assert_eq!(subject, event.content.subject.as_ref().unwrap().as_bytes());
        }
        trace::add("events read and checked", self.sightings.len() as u64);
        for (&(stream_id, offset), event) in &self.events {
            let is_passed =
                Place { position: event.position, stream_id, offset } < self.reader_place;
            let is_skipped = is_passed && !self.delivered.contains(&(stream_id, offset));
            assert!(!is_skipped || event.expired_at < u64::MAX, "the reader has missed an event");
            trace::add("expired events that a named reader skipped", is_skipped.into());
            self.check_residues(event);
        }
    }

    fn check_receipt(&self, subject: &str, receipt: &EraseResponse) {
        let kept = BTreeSet::from_iter(keys(&receipt.kept_ranges));
        trace::add("events kept by a hold", receipt.kept);
        assert!(kept.is_empty() || self.holds.iter().any(|(held, _)| held == subject));
        let erased = BTreeSet::from_iter(keys(&receipt.ranges));
        assert!(erased.iter().all(|key| self.events[key].erased_at < u64::MAX));
        for (key, event) in self.events.iter().filter(|(_, e)| e.position <= receipt.position) {
            let is_listed = erased.contains(key) || kept.contains(key);
            let was_readable = event.erased_at.min(event.expired_at) > receipt.position;
            let is_selected = event.content.subject.as_deref() == Some(subject);
            assert!(is_listed || !is_selected || !was_readable, "an erasure has missed {key:?}");
        }
    }

    fn check_residues(&self, event: &Event) {
        let (number, removed_at) = (event.number, event.erased_at.min(event.expired_at));
        for Residue { machine, compacted_through, markers } in &self.residues {
            if removed_at < u64::MAX && markers.contains(&number) {
                assert!(removed_at > *compacted_through, "m{machine} still stores event {number}");
                count("removed events found in files before compaction");
            }
        }
    }
}
