//! Finds a caller's audit records, and the subjects whose events each one covers.
//!
//! The work for a record grows with the events that it covers, and its memory with their subjects.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_sql::execution::ACCESS_TABLE;
use kimberlite_sql::execution::snapshot::PositionedTable;
use kimberlite_wire::Error;
use memchr::memmem::Finder;

use super::coverage::{Certainty, Coverage, Disclosure};
use super::memory::ChargedMemory;
use super::merged::{MergedRanges, Span};
use super::record::{AccessPart, AuditRecord, RecordKind};
use super::row::{AccessRow, Tally};
use super::sources::AuditedStreams;
use super::subject_events::{
    ENTRY_BYTES, EventPlace, EventVisitor, streams_with, visit_events, visit_range,
};

/// The fields by which a caller can be selected.
pub(super) const CALLER_FIELDS: [&str; 3] = ["principal", "acting_for", "fingerprint"];

pub(super) struct CallerFilter {
    /// The wanted values of each of [`CALLER_FIELDS`]; `None` for any.
    pub(super) values: [Option<Vec<String>>; 3],
    /// Finds the text of a field, if only one value of it is wanted.
    finder: Option<Finder<'static>>,
    marker: Finder<'static>,
}

impl CallerFilter {
    pub(super) fn new(values: [Option<Vec<String>>; 3]) -> CallerFilter {
        let finder = CALLER_FIELDS.iter().zip(&values).find_map(|(field, values)| {
            let [value] = values.as_deref()? else { return None };
            let text = format!("\"{field}\":{}", serde_json::Value::from(&value[..]));
            Some(Finder::new(&text).into_owned())
        });
        CallerFilter { values, finder, marker: Finder::new(br#""event":""#) }
    }

    /// Rules out most records of other callers without parsing them.
    pub(super) fn rules_out(&self, json: &[u8]) -> bool {
        let is_marker = || {
            self.marker.find_iter(json).any(|at| {
                let event = &json[at + self.marker.needle().len()..];
                RecordKind::GAPS.iter().any(|name| event.starts_with(name.as_bytes()))
            })
        };
        self.finder.as_ref().is_some_and(|finder| finder.find(json).is_none()) && !is_marker()
    }

    pub(super) fn matches(&self, record: &AuditRecord<'_>) -> bool {
        let own = [&record.principal, &record.acting_for, &record.fingerprint];
        own.into_iter().enumerate().all(|(at, value)| self.allows(at, value))
    }

    /// Whether it allows a value of the field with this index in [`CALLER_FIELDS`].
    pub(super) fn allows(&self, at: usize, value: &str) -> bool {
        self.values[at].as_ref().is_none_or(|all| all.iter().any(|it| it == value))
    }

    /// Whether it has one value for each of its fields, which a merged row can then repeat.
    pub(super) fn is_single(&self) -> bool {
        self.values.iter().flatten().all(|all| all.len() == 1)
    }
}

/// What to read of one stream.
#[derive(Default)]
struct StreamSearch<'a> {
    /// The offsets in which any subject is covered.
    offsets: OffsetSet,
    /// The subjects that may be covered elsewhere.
    subjects: BTreeSet<&'a str>,
}

/// The rows for the events that a record covers, by stream and subject. If there is `merged`, it
/// takes the ranges that the record covers for all subjects alike.
pub(super) fn covered_events(
    coverage: &Coverage<'_>,
    audited: &AuditedStreams,
    mut merged: Option<(&mut MergedRanges, Tally, &mut ChargedMemory)>,
    memory: &mut ChargedMemory,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<Vec<AccessRow>, Error> {
    let (record, mut rows) = (coverage.record, Vec::new());
    let mut searches = BTreeMap::<u64, StreamSearch<'_>>::new();
    for part in record.parts(coverage.closed) {
        for stream_id in streams_of(&part, record, audited, check) {
            let search = searches.entry(stream_id).or_default();
            search.subjects.extend(part.subjects.iter().map(String::as_str));
            let all = part.offsets.iter().filter(|_| part.subjects.is_empty());
            all.for_each(|offsets| search.offsets.insert(offsets.clone()));
        }
    }
    let was_readable = record.readable_streams();
    for (stream_id, search) in searches {
        check()?;
        let Some(table) = audited.directory.open(stream_id)? else { continue };
        if record.stream_names().is_none() && !was_readable(table.name()) {
            continue;
        }
        if let Some((merged, tally, memory)) = &mut merged
            && let (true, [only]) =
                (search.subjects.is_empty(), &Vec::from_iter(search.offsets.ranges())[..])
            && let Some((seen, types)) = coverage.uniform(table.name())
        {
            let existing = existing_offsets(&*table, coverage)?;
            let offsets = only.start.max(existing.start)..only.end.min(existing.end);
            if !offsets.is_empty() {
                let spans = merged.0.entry(stream_id).or_default().entry((seen, types.to_vec()));
                memory.grow(ENTRY_BYTES)?;
                memory.push(spans.or_default(), Span { offsets, tally: *tally })?;
            }
            continue;
        }
        let mut found = HashMap::<Arc<str>, Disclosure>::new();
        search.visit(&*table, coverage, check, &mut |subject, event_type, place| {
            if subject.is_empty() && table.has_removed(place.offset..place.offset + 1) {
                return Ok(());
            }
            let subject = String::from_utf8_lossy(subject);
            let series = (table.name(), &*subject, event_type);
            let Some(new) = coverage.of_series(series, &[place]) else { return Ok(()) };
            match found.get_mut(&*subject) {
                Some(known) => *known = known.merge(new),
                None => {
                    memory.grow(ENTRY_BYTES + size_of::<AccessRow>() + subject.len())?;
                    found.insert(subject.into(), new);
                }
            }
            Ok(())
        })?;
        let stream = Arc::<str>::from(table.name());
        rows.extend(
            found.into_iter().map(|(it, seen)| AccessRow::new(it.as_bytes(), &stream, seen)),
        );
    }
    rows.sort_unstable_by(|a, b| (&a.stream, &a.subject).cmp(&(&b.stream, &b.subject)));
    Ok(rows)
}

/// The rows for a statement that has read the trail, which reveals who has events where.
pub(super) fn trail_reads(record: &AuditRecord<'_>) -> Vec<AccessRow> {
    let is_only_trail = record.event == RecordKind::TrailRead;
    let reported = if is_only_trail { &record.subjects } else { &record.report_subjects };
    let mut rows = Vec::new();
    for table in &record.trail_tables {
        let named = reported.iter().filter(|_| table == ACCESS_TABLE);
        let mut subjects = Vec::from_iter(named.map(|subject| Some(Arc::from(&subject[..]))));
        subjects.resize(subjects.len().max(1), None);
        rows.extend(subjects.into_iter().map(|subject| AccessRow {
            disclosure: Disclosure {
                by_subject: subject.is_some(),
                ..Disclosure::without_events(Certainty::Possible)
            },
            subject,
            stream: table[..].into(),
        }));
    }
    rows
}

/// The audited streams in which a part may cover events.
fn streams_of(
    part: &AccessPart<'_>,
    record: &AuditRecord<'_>,
    audited: &AuditedStreams,
    check: &dyn Fn() -> Result<(), Error>,
) -> Vec<u64> {
    let AuditedStreams { stream_ids, directory, .. } = audited;
    let Some(names) = &part.streams else {
        if !part.subjects.is_empty() {
            let filter = AttributeFilter::new(&[""; 0], part.subjects);
            return streams_with(&filter, (&**directory, stream_ids), check);
        }
        let mut changed = Vec::new();
        directory.visit_spans(stream_ids, &mut |span| {
            if span.positions.end > record.from_position {
                changed.push(span.stream_id);
            }
        });
        return changed;
    };
    let catalogue = audited.applied.catalogue();
    let id_of = |name: &&str| {
        let id = catalogue.tenant(audited.tenant_id)?.by_name(name)?.identity.stream_id;
        let is_same = record.stream_id.is_none_or(|recorded| recorded == id);
        (is_same && stream_ids.binary_search(&id).is_ok()).then_some(id)
    };
    names.iter().filter_map(id_of).collect()
}

impl StreamSearch<'_> {
    /// Visits each event that may be covered once.
    fn visit(
        &self,
        table: &dyn PositionedTable,
        coverage: &Coverage<'_>,
        check: &dyn Fn() -> Result<(), Error>,
        visit: EventVisitor<'_>,
    ) -> Result<(), Error> {
        if !self.subjects.is_empty() {
            let filter = AttributeFilter::new(&[""; 0], &Vec::from_iter(&self.subjects));
            let mut if_elsewhere = |subject: &[u8], event_type: &[u8], place: EventPlace| match self
                .offsets
                .contains(place.offset)
            {
                true => Ok(()),
                false => visit(subject, event_type, place),
            };
            table.search(&filter, check, &mut |block, view| {
                visit_events(table, block, &view, &mut if_elsewhere)
            })?;
        }
        if self.offsets.is_empty() {
            return Ok(());
        }
        let existing = existing_offsets(table, coverage)?;
        self.offsets.within(existing).try_for_each(|ids| visit_range(table, ids, check, visit))
    }
}

/// The retained offsets of the events that existed for an access.
fn existing_offsets(
    table: &dyn PositionedTable,
    coverage: &Coverage<'_>,
) -> Result<Range<u64>, Error> {
    let count_before = |position| match position {
        0 => Ok(0),
        u64::MAX => Ok(table.count()),
        _ => table.count_at(position - 1),
    };
    let start = count_before(coverage.record.from_position)?.max(table.first_id());
    let start = start.max(table.first_id_at_or_after(coverage.record.from_ns)?);
    let end = table.first_id_at_or_after(coverage.until_ns().saturating_add(1))?;
    Ok(start..end.min(count_before(coverage.last_position.saturating_add(1))?).min(table.count()))
}
