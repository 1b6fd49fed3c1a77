//! Reads the next page of one part: after the caller's state, from a summary, or from the start.

use std::ops::{ControlFlow, Range};

use kimberlite_wire::runs::{RunSource, write_run};
use kimberlite_wire::system_event_type::PLACEHOLDER;
use kimberlite_wire::{
    Attribute, CommandPart, Error, ErrorCode, ErrorReason, HistoryVersion, LoadedHistory, Origin,
};

use super::counter::estimate_at;
use super::gaps::Gap;
use super::imported::NewestMetadata;
use super::scan::{History, Matches, Order};
use super::version::Expiry;
use crate::read::subject_history::{has_erasure_mark, is_interrupted, may_lack_erasure_mark};

/// How often a page is read before a removal that keeps interrupting it fails the load.
const MAX_ATTEMPTS: usize = 8;

/// What a load returns for one part.
#[derive(Default)]
pub(super) struct Page {
    pub(super) loaded: LoadedHistory,
    pub(super) runs: Vec<u8>,
    /// The offsets that it sends or confirms.
    pub(super) accessed: Range<u64>,
    /// Whether it has read the whole history, without finding the request id.
    pub(super) lacks_request_id: bool,
}

/// The events that one scan has read.
#[derive(Default)]
struct ReadEvents {
    runs: Vec<u8>,
    /// The number of events in the runs.
    sent: u32,
    /// Their number including placeholders.
    count: u64,
    /// The offset and commit time of the first event, even if the caller has it already.
    first: Option<(u64, u64)>,
    last: Option<(u64, u64)>,
    has_more: bool,
    /// An import stores a placeholder for each erased event.
    has_placeholder: bool,
    newest_metadata: NewestMetadata,
    may_lack_mark: bool,
    has_request_id: bool,
}

pub(super) struct PageReader<'a> {
    pub(super) history: History<'a>,
    pub(super) part: &'a CommandPart,
    /// The stream's next offset at the position of the load.
    pub(super) end: u64,
    pub(super) max_bytes: usize,
    /// The id that the part's first event gets from the command.
    pub(super) first_id: Option<String>,
}

impl PageReader<'_> {
    pub(super) fn read(&self) -> Result<Page, Error> {
        let History { reads, stream, .. } = self.history;
        for _ in 0..MAX_ATTEMPTS {
            let position = reads.applied.position();
            let read = match self.resume(position) {
                Ok(None) => self.restart(position),
                resumed => resumed,
            };
            match read {
                Ok(Some(page)) => return Ok(page),
                Err(error) if error.code != ErrorCode::Removed => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }
        let name = &stream.identity.name;
        let detail = format!("events of stream {name:?} were removed during the load; try again");
        Err(Error::new(ErrorCode::Removed, detail).with_reason(ErrorReason::HistoryChanged))
    }

    /// Reads the events after the caller's state. `None` unless that state is still valid.
    fn resume(&self, position: u64) -> Result<Option<Page>, Error> {
        let History { reads, stream, .. } = self.history;
        let known = &self.part.known;
        let is_usable = known.version != 0 && (known.is_whole || self.part.skips_removed);
        let Some(last) = known.last().filter(|last| is_usable && *last < self.end) else {
            return Ok(None);
        };
        // The state's last event identifies its history, also after a restore.
        let events = self.read_events(last, last + 1)?;
        let expiry = self.history.expiry(None)?;
        if events.first != Some((last, known.last_timestamp_ns))
            || self.history.version(last, known.last_timestamp_ns, expiry) != known.version
        {
            return Ok(None);
        }
        // An erasure marks the subject's newest event, which may be later than the state's last.
        let may_be_new = known.is_whole || self.has_erasure_after(known.position);
        if !self.history.is_whole_stream()
            && may_be_new
            && has_erasure_mark(reads, stream, self.history.subjects(), last + 1)?
        {
            return Ok(None);
        }
        // The state lacks any later events that have expired.
        let may_be_new = known.is_whole || stream.ranges_expired_at() > known.position;
        if !self.history.is_whole_stream()
            && may_be_new
            && is_interrupted(reads, stream, self.history.subjects(), last)?
        {
            return Ok(None);
        }
        let mut gap = None;
        if known.is_whole && (events.has_placeholder || events.may_lack_mark) {
            let summary = self.history.summary(&self.part.summary_types, self.end)?;
            if summary.is_some_and(|summary| summary.offset > last) {
                return Ok(None);
            }
            gap = match events.has_placeholder {
                true => Some(Gap::Erased),
                false => self.history.subject_gap(summary, expiry, true)?,
            };
        }
        if known.is_whole && gap.is_none() && events.newest_metadata.has_jumped(known.event_count) {
            // Only a load from the newest summary can tell whether the jump matters.
            let last_number = known.event_count.saturating_sub(1);
            if self.skips_placeholder(last, last_number)? {
                return Ok(None);
            }
        }
        let mut page = self.finish(events, (known.event_count, expiry), gap, position);
        if let Some(page) = &mut page {
            page.loaded.version.is_whole &= known.is_whole;
        }
        Ok(page)
    }

    /// Reads from the newest summary or the start. `None` if a removal has interfered.
    fn restart(&self, position: u64) -> Result<Option<Page>, Error> {
        let history = &self.history;
        let summary = history.summary(&self.part.summary_types, self.end)?;
        let start = summary.map_or(0, |summary| summary.offset);
        let events = self.read_events(start, start)?;
        let first = events.first.map(|(offset, _)| offset);
        if summary.is_some() && first != Some(start) {
            return Ok(None);
        }
        let expiry = history.expiry(first.filter(|_| summary.is_none()))?;
        let gap = if self.end == 0 || !history.stream.has_removals() {
            None
        } else if history.is_whole_stream() {
            history.stream_gap(summary, self.end)?
        } else {
            // Once all of a subject's events have expired, only a snapshot shows that it had any.
            let has_expired = summary.is_none() && self.has_known_event_expired();
            let gap = history.subject_gap(summary, expiry, events.may_lack_mark)?;
            gap.or(has_expired.then_some(Gap::Expired))
        };
        let mut gap = gap.or(events.has_placeholder.then_some(Gap::Erased));
        let lacks_request_id = summary.is_none() && !events.has_more && !events.has_request_id;
        let first_number = history.first_number(summary, expiry)?;
        let first_number = first_number.unwrap_or_else(|| estimate_at(start, expiry.term != 0));
        if gap.is_none()
            && events.newest_metadata.has_jumped(first_number)
            && self.skips_placeholder(start, first_number)?
        {
            gap = Some(Gap::Erased);
        }
        let page = self.finish(events, (first_number, expiry), gap, position);
        Ok(page.map(|mut page| {
            page.loaded.resets = true;
            Page { lacks_request_id, ..page }
        }))
    }

    /// Describes the state after the events. `None` if a removal since `position` may have taken
    /// any of them.
    fn finish(
        &self,
        events: ReadEvents,
        (first_number, expiry): (u64, Expiry),
        gap: Option<Gap>,
        position: u64,
    ) -> Option<Page> {
        let mut version = HistoryVersion {
            resume_offset: self.end,
            position,
            is_whole: gap.is_none(),
            ..HistoryVersion::default()
        };
        let mut accessed = 0..0;
        if let Some(((first, _), (last, timestamp_ns))) = events.first.zip(events.last) {
            version.version = self.history.version(last, timestamp_ns, expiry);
            version.last_offset = last;
            version.last_timestamp_ns = timestamp_ns;
            // A number that matched the remaining events would hide the gap from release 0.1.1.
            let added = events.count + u64::from(gap.is_some());
            version.event_count = match self.history.is_whole_stream() {
                true => last + 1,
                false => first_number.saturating_add(added),
            };
            if events.has_more {
                version.resume_offset = last + 1;
            }
            accessed = first..last + 1;
        }
        if self.is_affected_after(position, &accessed) {
            return None;
        }
        let mut loaded = LoadedHistory {
            stream_id: self.history.stream.identity.stream_id,
            has_expired: gap == Some(Gap::Expired),
            ..LoadedHistory::default()
        };
        if gap.is_some() && !self.part.skips_removed {
            loaded.resets = true;
            return Some(Page { loaded, ..Page::default() });
        }
        loaded.count = events.sent;
        loaded.has_more = events.has_more;
        loaded.version = version;
        Some(Page { loaded, runs: events.runs, accessed, lacks_request_id: false })
    }

    /// Whether a removal after a position may have changed the events that were read.
    fn is_affected_after(&self, position: u64, read: &Range<u64>) -> bool {
        let Some(removed) = self.history.stream.removed() else { return false };
        if removed.gaps.expired_at > position {
            return true;
        }
        if self.history.is_whole_stream() {
            return removed.gaps.has_erasure_after(position);
        }
        !read.is_empty()
            && [read.start, read.end - 1].iter().any(|at| removed.may_affect_subject(*at, position))
    }

    /// Whether an import has replaced one of the subject's events from `start` on.
    fn skips_placeholder(&self, start: u64, first_number: u64) -> Result<bool, Error> {
        if self.history.is_whole_stream() {
            return Ok(false);
        }
        self.history.skips_placeholder(start..self.end, first_number)
    }

    fn has_erasure_after(&self, position: u64) -> bool {
        self.history.stream.removed().is_some_and(|it| it.gaps.has_erasure_after(position))
    }

    fn has_known_event_expired(&self) -> bool {
        let stream = self.history.stream;
        let last = self.part.known.last();
        last.is_some_and(|last| stream.has_expired(last) && !stream.was_erased(last..last + 1))
    }

    /// Reads from `start` until the page is full, and sends the events from `first_sent` on.
    fn read_events(&self, start: u64, first_sent: u64) -> Result<ReadEvents, Error> {
        let History { stream, .. } = self.history;
        let checks_marks = !self.history.is_whole_stream() && stream.has_removals();
        let mut events = ReadEvents::default();
        let mut sent = Vec::new();
        self.history.scan(start..self.end, Order::OldestFirst, |found| {
            if events.runs.len() >= self.max_bytes {
                events.has_more = true;
                return Ok(ControlFlow::Break(()));
            }
            let timestamp_ns = found.block.timestamp_ns;
            events.first.get_or_insert((found.offset(found.indexes[0]), timestamp_ns));
            events.last = Some((found.last_offset(), timestamp_ns));
            sent.clear();
            let metadata = found.values(Attribute::Metadata);
            for ((index, event_type), (_, metadata)) in found.values(Attribute::Type).zip(metadata)
            {
                let offset = found.offset(index);
                if offset < first_sent {
                    continue;
                }
                events.newest_metadata.note(metadata, events.count);
                events.count += 1;
                if event_type == PLACEHOLDER.as_bytes() {
                    events.has_placeholder = true;
                } else {
                    sent.push(index);
                }
            }
            if let Some(first_id) = &self.first_id {
                let mut ids = found.values(Attribute::EventId);
                events.has_request_id |= ids.any(|(_, id)| id == first_id.as_bytes());
            }
            if !sent.is_empty() {
                self.write_run(found, &sent, &mut events.runs)?;
                events.sent += sent.len() as u32;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        // An erasure that has searched the first event has marked it or a later one, if it concerns
        // this subject. Events that were appended during its search then need no mark.
        let is_unsearched = |(offset, _)| may_lack_erasure_mark(stream, offset);
        events.may_lack_mark =
            checks_marks && events.count > 0 && events.first.is_some_and(is_unsearched);
        Ok(events)
    }

    fn write_run(
        &self,
        found: &Matches<'_>,
        sent: &[u32],
        runs: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let History { reads, stream, .. } = self.history;
        let Matches { block, view, .. } = found;
        let principal;
        let origin = match view.attributes().origin() {
            Some(origin) => origin,
            None => {
                let name = reads.applied.catalogue().principals.name(view.writer_number()).cloned();
                principal = name.unwrap_or_default();
                Origin::new(&principal, None)
            }
        };
        let source = RunSource { position: block.index, stream: &stream.identity.name, origin };
        let picked = Some(sent).filter(|sent| sent.len() < block.count as usize);
        if write_run(runs, &source, view, picked) {
            return Ok(());
        }
        Err(reads.loader.damage().note(block, stream.identity.stream_id, "a column is malformed"))
    }
}
