//! Decides which of a subject's events an audit record covers, and with what certainty.

use std::ops::Range;

use super::record::{AuditRecord, DeliveredRange, RecordKind, RecordedScan, allows};
use super::subject_events::EventPlace;

/// In ascending order of precedence.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    /// Not an access: the row says that accesses up to its record may be missing.
    #[default]
    Incomplete,
    /// Not an access: the row counts the subject's events.
    Stored,
    /// Not accesses: the row counts the events that a token's name, or the caller, has written.
    PossiblyWritten,
    Written,
    SameBlock,
    Possible,
    Certain,
}

impl Certainty {
    pub(super) fn name(self) -> &'static str {
        match self {
            Certainty::Incomplete => "incomplete",
            Certainty::Stored => "stored",
            Certainty::PossiblyWritten => "possibly_written",
            Certainty::Written => "written",
            Certainty::SameBlock => "same_block",
            Certainty::Possible => "possible",
            Certainty::Certain => "certain",
        }
    }
}

/// The events of one subject and stream that a record covers with the highest certainty.
#[derive(Clone, Copy)]
pub(super) struct Disclosure {
    pub(super) seen: Certainty,
    pub(super) events: u64,
    pub(super) first_offset: u64,
    pub(super) last_offset: u64,
    /// Whether the caller asked for the subject by name.
    pub(super) by_subject: bool,
}

impl Disclosure {
    pub(super) fn without_events(seen: Certainty) -> Disclosure {
        Disclosure { seen, events: 0, first_offset: 0, last_offset: 0, by_subject: false }
    }

    pub(super) fn of(seen: Certainty, events: &[EventPlace]) -> Option<Disclosure> {
        let (first_offset, last_offset) = (events.first()?.offset, events.last()?.offset);
        let events = events.len() as u64;
        Some(Disclosure { seen, events, first_offset, last_offset, by_subject: false })
    }

    /// Two disclosures with the same certainty must not share events.
    pub(super) fn merge(self, other: Disclosure) -> Disclosure {
        if self.seen != other.seen {
            return if self.seen > other.seen { self } else { other };
        }
        Disclosure {
            seen: self.seen,
            events: self.events + other.events,
            first_offset: self.first_offset.min(other.first_offset),
            last_offset: self.last_offset.max(other.last_offset),
            by_subject: self.by_subject || other.by_subject,
        }
    }
}

/// A start record, with what the rest of the trail says about it.
pub(super) struct Coverage<'a> {
    pub(super) record: &'a AuditRecord<'a>,
    pub(super) timestamp_ns: u64,
    /// Everything that was delivered, if its window has a closing record.
    pub(super) closed: Option<&'a [DeliveredRange]>,
    /// A later restore has replaced the events after this position.
    pub(super) last_position: u64,
}

impl Coverage<'_> {
    /// The covered part of some events, in order, that have one subject and type. The record must
    /// be about their stream.
    pub(super) fn of_series(
        &self,
        (stream, subject, event_type): (&str, &str, &[u8]),
        events: &[EventPlace],
    ) -> Option<Disclosure> {
        let record = self.record;
        let Some(scans) = &record.scans else {
            let is_wanted = allows(&record.subjects, subject.as_bytes())
                && allows(&record.types, event_type)
                && record.reads_partition_of(subject);
            let found = is_wanted.then(|| self.of_events(events))??;
            return Some(Disclosure { by_subject: !record.subjects.is_empty(), ..found });
        };
        let scans =
            Vec::from_iter(scans.iter().filter(|s| s.includes(stream, subject, event_type)));
        let is_by_subject = |scan: &&RecordedScan| !scan.about.is_empty() && !scan.by_field;
        let of_event = |event: &EventPlace| {
            let mut reading = scans.iter().copied().filter(|scan| scan.has_offset(event.offset));
            let first = reading.next()?;
            let by_subject = is_by_subject(&first) || reading.any(|scan| is_by_subject(&scan));
            let found = Disclosure::of(Certainty::Possible, std::slice::from_ref(event))?;
            Some(Disclosure { by_subject, ..found })
        };
        self.existing(events).iter().filter_map(of_event).reduce(Disclosure::merge)
    }

    /// The certainty and the types of all that it covers in a stream, if they are the same
    /// throughout. The record must name no subjects for that stream.
    pub(super) fn uniform(&self, stream: &str) -> Option<(Certainty, &[String])> {
        let record = self.record;
        if let Some(scans) = &record.scans {
            let mut own = scans.iter().filter(|scan| scan.is_of(stream));
            let only = own.next().filter(|_| own.next().is_none())?;
            return Some((Certainty::Possible, &only.types));
        } else if record.event == RecordKind::LogRead || !record.partitions.is_empty() {
            return None;
        }
        let is_exact = record.sent() == record.requested();
        let is_delivered = match (self.closed, &record.delivered) {
            (Some([only]), _) if only.sent_from == only.from => true,
            (None, None) if record.event == RecordKind::QueryStarted => false,
            (None, None) if is_exact && record.end_offset.is_none() => false,
            (None, None) if is_exact && record.sent_from.is_some() => true,
            _ => return None,
        };
        let is_certain = is_delivered && !record.has_unknown_filter();
        Some((if is_certain { Certainty::Certain } else { Certainty::Possible }, &record.types))
    }

    /// The newest timestamp of an event that it can cover.
    pub(super) fn until_ns(&self) -> u64 {
        // Records without a last time are reads, or come from a release that had no subjects.
        self.record.until_ns.unwrap_or(self.timestamp_ns)
    }

    /// The events that existed for the access.
    fn existing<'e>(&self, events: &'e [EventPlace]) -> &'e [EventPlace] {
        let until_ns = self.until_ns();
        let precedes =
            |e: &EventPlace| e.timestamp_ns <= until_ns && e.position <= self.last_position;
        let AuditRecord { from_position, from_ns, .. } = *self.record;
        between(events, |e| e.position >= from_position && e.timestamp_ns >= from_ns, precedes)
    }

    fn of_events(&self, events: &[EventPlace]) -> Option<Disclosure> {
        let (record, sent) = (self.record, self.existing(events));
        let sent = within(sent, record.sent(), |e| e.offset);
        let requested = within(sent, record.requested(), |e| e.offset);
        // Without an id, nothing can follow the first delivery.
        let only = record.delivered.as_deref().filter(|_| record.access_id.is_none());
        if let Some(all) = self.closed.or(only) {
            return self.of_deliveries(sent, all).or_else(|| of_shared_blocks(sent, all));
        }
        let certain = match &record.delivered {
            _ if record.has_unknown_filter() => None,
            Some(first) => self.of_deliveries(sent, first),
            None if record.event == RecordKind::AccessStarted && record.end_offset.is_some() => {
                Disclosure::of(Certainty::Certain, self.certainly_read(requested))
            }
            None => None,
        };
        certain
            .or_else(|| Disclosure::of(Certainty::Possible, requested))
            .or_else(|| Disclosure::of(Certainty::SameBlock, sent))
    }

    fn of_deliveries(
        &self,
        events: &[EventPlace],
        ranges: &[DeliveredRange],
    ) -> Option<Disclosure> {
        let is_of_log = self.record.event == RecordKind::LogRead;
        let key = |e: &EventPlace| if is_of_log { e.position } else { e.offset };
        let seen =
            if self.record.has_unknown_filter() { Certainty::Possible } else { Certainty::Certain };
        let delivered = ranges.iter().map(|range| within(events, range.from..range.end, key));
        delivered.filter_map(|events| Disclosure::of(seen, events)).reduce(Disclosure::merge)
    }

    /// Earlier releases recorded whole blocks for an unfiltered read. Its request began somewhere
    /// in the first block and ended somewhere in the last.
    fn certainly_read<'e>(&self, events: &'e [EventPlace]) -> &'e [EventPlace] {
        if self.record.sent_from.is_some() || !self.record.subjects.is_empty() {
            return events;
        }
        let blocks = self.record.requested();
        between(
            events,
            |e| e.block.start > blocks.start || e.offset + 1 == e.block.end,
            |e| e.block.end < blocks.end || e.offset == e.block.start,
        )
    }
}

/// The events that precede a delivery in its first block. No two deliveries share a block, because
/// each continues to the block's end.
fn of_shared_blocks(events: &[EventPlace], ranges: &[DeliveredRange]) -> Option<Disclosure> {
    let shared =
        ranges.iter().map(|range| within(events, range.sent_from..range.from, |e| e.offset));
    shared
        .filter_map(|events| Disclosure::of(Certainty::SameBlock, events))
        .reduce(Disclosure::merge)
}

fn within(
    events: &[EventPlace],
    keys: Range<u64>,
    key: impl Fn(&EventPlace) -> u64,
) -> &[EventPlace] {
    between(events, |e| key(e) >= keys.start, |e| key(e) < keys.end)
}

fn between(
    events: &[EventPlace],
    is_after_start: impl Fn(&EventPlace) -> bool,
    is_before_end: impl Fn(&EventPlace) -> bool,
) -> &[EventPlace] {
    let rest = &events[events.partition_point(|e| !is_after_start(e))..];
    &rest[..rest.partition_point(is_before_end)]
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCKS: [Range<u64>; 4] = [0..3, 3..4, 4..6, 6..9];

    fn block_of(offset: u64) -> Range<u64> {
        BLOCKS.into_iter().find(|block| block.contains(&offset)).unwrap()
    }

    /// The result for an event whose position and timestamp equal its block's first offset.
    fn seen(event: &str, fields: &str, offset: u64) -> &'static str {
        let json = format!(r#"{{"event":"{event}",{fields}}}"#);
        let (record, block) = (AuditRecord::parse(0, json.as_bytes()).unwrap(), block_of(offset));
        let place = EventPlace { offset, position: block.start, timestamp_ns: block.start, block };
        let coverage =
            Coverage { record: &record, timestamp_ns: 6, closed: None, last_position: u64::MAX };
        coverage.of_events(&[place]).map_or("-", |disclosure| disclosure.seen.name())
    }

    /// A released record of whole blocks is certain for exactly the events that all requests for
    /// those blocks include, and possible for the others.
    #[test]
    fn released_reads_are_certain_where_all_requests_agree() {
        let requests = || (0..9).flat_map(|from| (from + 1..=9).map(move |end| from..end));
        let blocks = |asked: &Range<u64>| block_of(asked.start).start..block_of(asked.end - 1).end;
        for sent in requests().map(|asked| blocks(&asked)) {
            let fields = format!(r#""from_offset":{},"end_offset":{}"#, sent.start, sent.end);
            for offset in 0..9 {
                let mut alike = requests().filter(|asked| blocks(asked) == sent);
                let expected = match alike.all(|asked| asked.contains(&offset)) {
                    true => "certain",
                    false if sent.contains(&offset) => "possible",
                    false => "-",
                };
                assert_eq!(seen("access_started", &fields, offset), expected, "{sent:?} {offset}");
            }
        }
    }

    /// Released records of filters, subscriptions, queries and backups cover what they state.
    #[test]
    fn other_released_records_cover_their_ranges() {
        for (event, fields, expected) in [
            ("access_started", r#""from_offset":1,"end_offset":5,"subjects":["a"]"#, "-cccc----"),
            ("access_started", r#""from_offset":1,"end_offset":5,"partial":true"#, "-pppp----"),
            ("access_started", r#""from_offset":3,"until_ns":5"#, "---ppp---"),
            ("query_started", r#""until_ns":3"#, "pppp-----"),
            ("log_read", r#""from_position":4,"until_ns":9"#, "----ppppp"),
        ] {
            let found: String = (0..9).map(|offset| &seen(event, fields, offset)[..1]).collect();
            assert_eq!(found, expected, "{fields}");
        }
    }
}
