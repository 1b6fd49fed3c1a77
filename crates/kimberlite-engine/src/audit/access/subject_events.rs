//! The locations of some subjects' events in a tenant's audited streams.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_sql::EventTable;
use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::snapshot::{FEW_STREAMS, PositionedTable, StreamDirectory};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use super::memory::ChargedMemory;

/// The approximate overhead of an entry in a tree, in bytes.
pub(super) const ENTRY_BYTES: usize = 128;

/// The assumed size of an event, and the most that is loaded at a time, in bytes.
const EVENT_BYTES: u64 = 256;
const MAX_LOAD_BYTES: u64 = 256 << 10;

/// Every field is nondecreasing within a stream.
pub(super) struct EventPlace {
    pub(super) offset: u64,
    pub(super) position: u64,
    pub(super) timestamp_ns: u64,
    /// The offsets of its block.
    pub(super) block: Range<u64>,
}

/// The events of the subjects in one stream.
#[derive(Default)]
pub(super) struct StreamEvents {
    pub(super) name: Arc<str>,
    pub(super) stream_id: u64,
    pub(super) data_class: &'static str,
    /// By subject number and event type, in order.
    series: BTreeMap<(usize, Box<[u8]>), Vec<EventPlace>>,
    /// The offset and subject number of each event, in order.
    by_offset: Vec<(u64, usize)>,
}

impl StreamEvents {
    /// Includes the numbers of all subjects with an event at these offsets, possibly repeated.
    pub(super) fn subjects_within(&self, offsets: Range<u64>) -> Vec<usize> {
        let rest = &self.by_offset[self.by_offset.partition_point(|e| e.0 < offsets.start)..];
        let within = &rest[..rest.partition_point(|e| e.0 < offsets.end)];
        if within.len() < self.series.len() {
            within.iter().map(|(_, subject)| *subject).collect()
        } else {
            self.subjects()
        }
    }

    /// The numbers of the subjects that have events here, in order.
    pub(super) fn subjects(&self) -> Vec<usize> {
        let mut subjects = Vec::from_iter(self.series.keys().map(|(subject, _)| *subject));
        subjects.dedup();
        subjects
    }

    /// Whether there is an event at these offsets.
    pub(super) fn has_any(&self, offsets: &Range<u64>) -> bool {
        let first = self.by_offset.partition_point(|e| e.0 < offsets.start);
        self.by_offset.get(first).is_some_and(|e| e.0 < offsets.end)
    }

    /// A subject's events for each of its event types.
    pub(super) fn by_type(&self, subject: usize) -> impl Iterator<Item = (&[u8], &[EventPlace])> {
        let keys = (subject, Box::default())..(subject + 1, Box::default());
        self.series.range(keys).map(|((_, event_type), events)| (&event_type[..], &events[..]))
    }
}

/// Subjects and streams are numbered by their indexes here.
pub(super) struct SubjectEvents {
    /// Sorted.
    pub(super) subjects: Vec<Arc<str>>,
    /// The streams that have such events, sorted by name.
    pub(super) streams: Vec<StreamEvents>,
    memory: ChargedMemory,
}

impl SubjectEvents {
    /// Searches streams, whose ids ascend. `check` fails once the query must stop.
    pub(super) fn find(
        mut subjects: Vec<String>,
        (directory, stream_ids): (&dyn StreamDirectory, &[u64]),
        state: &Arc<QueryState>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<SubjectEvents, Error> {
        // Events without a subject store an empty one.
        subjects.retain(|subject| !subject.is_empty());
        subjects.sort_unstable();
        subjects.dedup();
        let filter = AttributeFilter::new(&[""; 0], &subjects);
        let subjects = subjects.into_iter().map(Arc::from).collect();
        let mut found =
            SubjectEvents { subjects, streams: Vec::new(), memory: ChargedMemory::new(state) };
        if filter.allows_all() {
            return Ok(found);
        }
        for stream_id in &streams_with(&filter, (directory, stream_ids), check) {
            let Some(table) = directory.open(*stream_id)? else { continue };
            let mut events = StreamEvents { stream_id: *stream_id, ..Default::default() };
            table.search(&filter, check, &mut |block, view| {
                found.add_block(&*table, block, view, &mut events)
            })?;
            if !events.by_offset.is_empty() {
                (events.name, events.data_class) = (table.name().into(), table.data_class().name());
                found.memory.push(&mut found.streams, events)?;
            }
        }
        found.streams.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    fn add_block(
        &mut self,
        table: &dyn EventTable,
        location: &BlockLocation,
        view: BlockView<'_>,
        events: &mut StreamEvents,
    ) -> Result<(), Error> {
        visit_events(table, location, &view, &mut |subject, event_type, place| {
            let Some(subject) = self.subject_number(subject) else { return Ok(()) };
            let series = events.series.entry((subject, event_type.into())).or_default();
            if series.is_empty() {
                self.memory.grow(ENTRY_BYTES + event_type.len())?;
            }
            self.memory.push(&mut events.by_offset, (place.offset, subject))?;
            self.memory.push(series, place)
        })
    }

    /// Each subject after the position of its oldest event, or `u64::MAX`, in that order.
    pub(super) fn by_age(&self) -> Vec<(u64, Arc<str>)> {
        let mut all = Vec::from_iter(self.subjects.iter().map(|it| (u64::MAX, it.clone())));
        for ((subject, _), events) in self.streams.iter().flat_map(|stream| &stream.series) {
            let oldest = &mut all[*subject].0;
            *oldest = events.first().map_or(*oldest, |first| first.position.min(*oldest));
        }
        all.sort_unstable();
        all
    }

    pub(super) fn subject_number(&self, subject: &[u8]) -> Option<usize> {
        self.subjects.binary_search_by(|known| known.as_bytes().cmp(subject)).ok()
    }

    /// Records name a stream as it was created, so the comparison is exact.
    pub(super) fn stream_number(&self, name: &[u8]) -> Option<usize> {
        self.streams.binary_search_by(|known| known.name.as_bytes().cmp(name)).ok()
    }
}

/// Those of some streams, whose ids ascend, that may have an event which passes a filter.
pub(super) fn streams_with(
    filter: &AttributeFilter,
    (directory, stream_ids): (&dyn StreamDirectory, &[u64]),
    check: &dyn Fn() -> Result<(), Error>,
) -> Vec<u64> {
    let may_continue = &|| check().is_ok();
    let found = (stream_ids.len() > FEW_STREAMS).then(|| {
        let Some(mut all) = directory.streams_with(filter, may_continue) else {
            return directory.candidates(stream_ids, filter, may_continue);
        };
        all.retain(|id| stream_ids.binary_search(id).is_ok());
        Some(all)
    });
    found.flatten().unwrap_or_else(|| stream_ids.to_vec())
}

/// Takes an event's subject, type and place.
pub(super) type EventVisitor<'a> = &'a mut dyn FnMut(&[u8], &[u8], EventPlace) -> Result<(), Error>;

/// Visits the events of a block. A missing subject or type is empty.
pub(super) fn visit_events(
    table: &dyn EventTable,
    location: &BlockLocation,
    view: &BlockView<'_>,
    visit: EventVisitor<'_>,
) -> Result<(), Error> {
    let BlockLocation { first_offset, timestamp_ns, index: position, .. } = *location;
    let corrupt = || {
        let name = table.name();
        let detail = format!("stream {name:?} has a corrupt block at offset {first_offset}");
        Error::new(ErrorCode::Corruption, detail).with_value(first_offset)
    };
    let mut columns = [Attribute::Subject, Attribute::Type].map(|it| view.attributes().column(it));
    let block = first_offset..location.end_offset();
    for offset in block.clone() {
        let [subject, event_type] =
            columns.each_mut().map(|values| values.as_mut().map_or(Some(&[][..]), Iterator::next));
        let (subject, event_type) = subject.zip(event_type).ok_or_else(corrupt)?;
        let place = EventPlace { offset, position, timestamp_ns, block: block.clone() };
        visit(subject, event_type, place)?;
    }
    Ok(())
}

/// Visits the events at some offsets.
pub(super) fn visit_range(
    table: &dyn PositionedTable,
    ids: Range<u64>,
    check: &dyn Fn() -> Result<(), Error>,
    visit: EventVisitor<'_>,
) -> Result<(), Error> {
    let mut if_wanted = |subject: &[u8], event_type: &[u8], place: EventPlace| {
        if ids.contains(&place.offset) { visit(subject, event_type, place) } else { Ok(()) }
    };
    let mut next = ids.start;
    while next < ids.end {
        let retained = table.take_retained(&mut (next..ids.end), false);
        if retained.is_empty() {
            break;
        }
        let from = retained.start;
        let mut result = Ok(());
        let max_bytes = (ids.end - from).saturating_mul(EVENT_BYTES).min(MAX_LOAD_BYTES);
        table.visit(from, max_bytes as usize, false, &mut |view| {
            next = view.end_offset();
            if result.is_ok() && view.header.first_offset < ids.end {
                let block = check().and_then(|()| table.block_of(view.header.first_offset));
                result = block.and_then(|block| visit_events(table, &block, view, &mut if_wanted));
            }
        })?;
        result?;
        next = next.max(from + 1);
    }
    Ok(())
}
