//! What clients were told, and whether the database agrees with it in the end.

use std::collections::{BTreeMap, BTreeSet};

use kimberlite_wire::block::BlockView;
use kimberlite_wire::{AppendResponse, EventBatch};

use crate::random::{one_in, within};

/// An event, known by the append that it came with and its place in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    pub offset: u64,
    pub timestamp_ns: u64,
    pub append: usize,
    pub part: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Unknown,
    Refused,
    Acknowledged(AppendResponse),
}

#[derive(Debug)]
pub struct Append {
    pub stream: usize,
    pub events: EventBatch,
    pub outcome: Outcome,
    /// The producer whose order it must keep.
    pub producer_id: Option<u64>,
    pub expected_offset: Option<u64>,
}

#[derive(Debug, Default)]
pub struct History {
    pub appends: Vec<Append>,
    /// By stream: the highest next offset that any client was told of.
    pub ends: BTreeMap<usize, u64>,
    pub last_timestamp_ns: u64,
    /// The events that reads have returned, with their streams.
    pub seen: Vec<(usize, Event)>,
    /// The principals who were given health data.
    pub audited: Vec<String>,
    /// Stream, time and result of the counts as of a time.
    pub counts: Vec<(usize, u64, u64)>,
}

/// The blocks of a read, with their hashes checked.
fn blocks(mut bytes: &[u8]) -> impl Iterator<Item = BlockView<'_>> {
    std::iter::from_fn(move || {
        let (block, len) = BlockView::parse(bytes).unwrap()?;
        block.verify_content().unwrap();
        bytes = &bytes[len..];
        Some(block)
    })
}

impl History {
    /// Makes up an append whose events have at most about this many bytes together.
    pub fn new_append(&mut self, stream: usize, max_bytes: u64) -> usize {
        let (append, count) = (self.appends.len(), if one_in(4) { within(2..=4) } else { 1 });
        let event = |part: u64| {
            let padding = vec![b'.'; within(0..=max_bytes / count) as usize];
            [&(append as u32).to_le_bytes()[..], &(part as u32).to_le_bytes(), &padding].concat()
        };
        let events = EventBatch::from_events((0..count).map(event)).unwrap();
        let (outcome, producer_id, expected_offset) = (Outcome::Unknown, None, None);
        self.appends.push(Append { stream, events, outcome, producer_id, expected_offset });
        append
    }

    pub fn acknowledge(&mut self, append: usize, response: AppendResponse) {
        crate::trace::count("appends acknowledged");
        self.tell_end(self.appends[append].stream, response.first_offset + response.count as u64);
        self.last_timestamp_ns = self.last_timestamp_ns.max(response.timestamp_ns);
        self.appends[append].outcome = Outcome::Acknowledged(response);
    }

    pub fn refuse(&mut self, append: usize) {
        crate::trace::count("appends refused");
        self.appends[append].outcome = Outcome::Refused;
    }

    /// No answer to a later request may lie before it.
    pub fn end(&self, stream: usize) -> u64 {
        self.ends.get(&stream).copied().unwrap_or(0)
    }

    pub fn tell_end(&mut self, stream: usize, next_offset: u64) {
        self.ends.insert(stream, self.end(stream).max(next_offset));
    }

    /// The events in a read's payload, each of which must be one that was sent to this stream.
    pub fn events(&self, stream: usize, payload: &[u8]) -> Vec<Event> {
        let mut events = Vec::new();
        for block in blocks(payload) {
            for (data, offset) in block.events().zip(block.header.first_offset..) {
                let number = |at: usize| u32::from_le_bytes(*data[at..].first_chunk().unwrap());
                let (append, part) = (number(0) as usize, number(4));
                let sent = &self.appends[append];
                let is_sent =
                    sent.stream == stream && sent.events.event(part as usize) == Some(data);
                assert!(is_sent, "nobody sent event {offset} of stream {stream}");
                events.push(Event {
                    offset,
                    timestamp_ns: block.header.timestamp_ns,
                    append,
                    part,
                });
            }
        }
        events
    }

    /// Compares all that clients were told about a stream with all of its events.
    pub fn check_stream(&self, stream: usize, events: &[Event]) {
        assert!(events.iter().map(|event| event.offset).eq(0..events.len() as u64), "a gap");
        assert!(events.is_sorted_by_key(|event| event.timestamp_ns), "a time has fallen");
        self.check_appends(stream, events);
        let (end, told) = (events.len() as u64, self.end(stream));
        assert!(end >= told, "stream {stream} ends at {end}, but a client was told {told}");
        for (_, seen) in self.seen.iter().filter(|(of, _)| *of == stream) {
            assert_eq!(events[seen.offset as usize], *seen, "an event that was read has changed");
        }
        for (_, at_ns, count) in self.counts.iter().filter(|(of, ..)| *of == stream) {
            let now = events.partition_point(|event| event.timestamp_ns <= *at_ns) as u64;
            assert_eq!(now, *count, "the count of stream {stream} as of {at_ns} has changed");
        }
    }

    fn check_appends(&self, stream: usize, events: &[Event]) {
        let mut stored = BTreeMap::new();
        for run in events.chunk_by(|a, b| a.append == b.append && a.part + 1 == b.part) {
            let append = run[0].append;
            let count = self.appends[append].events.count() as usize;
            assert_eq!(run.len(), count, "append {append} is not whole");
            assert!(stored.insert(append, run[0]).is_none(), "append {append} is there twice");
        }
        let mut last_offsets = BTreeMap::new();
        for (number, append) in self.appends.iter().enumerate().filter(|(_, a)| a.stream == stream)
        {
            let found = stored.get(&number).map(|first| (first.offset, first.timestamp_ns));
            if let (Some((offset, _)), Some(expected)) = (found, append.expected_offset) {
                assert_eq!(offset, expected, "append {number} is not at its expected offset");
            }
            match &append.outcome {
                Outcome::Unknown => {}
                Outcome::Refused => assert_eq!(found, None, "append {number} was refused"),
                Outcome::Acknowledged(response) => {
                    let told = Some((response.first_offset, response.timestamp_ns));
                    assert_eq!(found, told, "acknowledged append {number} is lost or has moved");
                    let Some(producer_id) = append.producer_id else { continue };
                    let before = last_offsets.insert(producer_id, response.first_offset);
                    assert!(before < Some(response.first_offset), "append {number} has overtaken");
                }
            }
        }
    }

    /// Checks the text of all audit records.
    pub fn check_audit(&self, records: &str) {
        let strings: BTreeSet<&str> = records.split('"').collect();
        for principal in &self.audited {
            assert!(strings.contains(&principal[..]), "{principal} read health data unrecorded");
        }
    }
}
