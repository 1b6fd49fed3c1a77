//! One backward pass over the audit trail, for a set of subjects or for a caller.

use std::collections::{HashMap, HashSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use kimberlite_sql::execution::ALL_EVENTS;
use kimberlite_sql::execution::running::QueryState;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::{Error, ErrorCode};

use super::access_time::access_ns;
use super::by_caller::{CallerFilter, covered_events, trail_reads};
use super::coverage::{Certainty, Coverage, Disclosure};
use super::findings::Findings;
use super::memory::ChargedMemory;
use super::merged::MergedRanges;
use super::prefilter::Prefilter;
use super::record::{AccessPart, AuditRecord, DeliveredRange, RecordKind};
use super::removed::RemovedStreams;
use super::row::{AccessRow, RecordColumns, Tally};
use super::sources::AuditedStreams;
use super::subject_events::SubjectEvents;
use super::trail_index::TrailIndex;
use super::walk::TrailWalk;
use super::writes::{token_names, written_events};
use crate::state::stream_names::AUDIT_STREAM;

/// The approximate size of an entry in [`AccessScan::closed`] without its ranges, in bytes.
const CLOSED_BYTES: usize = 160;

/// What all scans of a cursor read in addition to the trail.
pub(super) struct ReportSources {
    pub(super) audited: AuditedStreams,
    pub(super) removed: RemovedStreams,
    pub(super) findings: Findings,
}

pub(super) struct AccessScan {
    /// It has no subjects if the scan is by caller.
    pub(super) events: SubjectEvents,
    pub(super) caller: Option<CallerFilter>,
    pub(super) record: RecordColumns,
    /// The remaining rows of the current record. The last one is the current row.
    pub(super) rows: Vec<AccessRow>,
    sources: Arc<ReportSources>,
    prefilter: Prefilter,
    /// The records to visit: those that an index lists, then the older ones.
    listed: Vec<u64>,
    unlisted: TrailWalk,
    /// The scan visits no record before this id.
    first_id: u64,
    /// The subjects for which no row says yet that events were removed; see
    /// [`SubjectEvents::by_age`].
    unmarked: Vec<(u64, Arc<str>)>,
    /// More records to visit while there are such subjects, newest first, and how many are done.
    about_removed: (Arc<Vec<u64>>, usize),
    /// Whether the scan ends at expired records, and has not reported that yet.
    pub(super) reaches_expired: bool,
    /// While a scan by caller merges records: the period that they must reach, and their ranges.
    pub(super) merged: Option<(RangeInclusive<u64>, MergedRanges)>,
    /// The rows that follow those of single records.
    tallied: Vec<(AccessRow, Tally)>,
    /// See [`Coverage::last_position`].
    last_position: u64,
    /// By access id, the deliveries of start records that the scan has not reached yet.
    closed: HashMap<String, Vec<DeliveredRange>>,
    memory: ChargedMemory,
    /// The charge for the subjects in a caller's current rows.
    row_memory: ChargedMemory,
}

impl AccessScan {
    pub(super) fn new(
        (events, caller): (SubjectEvents, Option<CallerFilter>),
        sources: &Arc<ReportSources>,
        ids: Range<u64>,
        index: Option<&TrailIndex>,
        state: &Arc<QueryState>,
    ) -> AccessScan {
        let mut listed = index.map_or_else(Vec::new, |index| index.candidates(&events));
        listed.retain(|id| ids.contains(id));
        let unlisted = ids.start..index.map_or(ids.end, |index| index.first_id);
        let more = caller.as_ref().map(|_| RecordKind::TRAIL_READ);
        AccessScan {
            sources: Arc::clone(sources),
            unmarked: events.by_age(),
            merged: None,
            tallied: Vec::new(),
            about_removed: (index.map(|index| index.about_removed.clone()).unwrap_or_default(), 0),
            reaches_expired: false,
            last_position: u64::MAX,
            events,
            caller,
            record: RecordColumns::default(),
            rows: Vec::new(),
            prefilter: Prefilter::new(),
            listed,
            unlisted: TrailWalk::new(unlisted, more.as_slice()),
            first_id: ids.start,
            closed: HashMap::new(),
            memory: ChargedMemory::new(state),
            row_memory: ChargedMemory::new(state),
        }
    }

    /// Adds a row for each subject and stream that has events.
    pub(super) fn add_inventory(&mut self) -> Result<(), Error> {
        for stream in self.events.streams.iter().rev() {
            for subject in stream.subjects().into_iter().rev() {
                let series = stream.by_type(subject);
                let stored = series.filter_map(|(_, all)| Disclosure::of(Certainty::Stored, all));
                let Some(disclosure) = stored.reduce(Disclosure::merge) else { continue };
                let subject = Some(self.events.subjects[subject].clone());
                let row = AccessRow { subject, stream: stream.name.clone(), disclosure };
                self.memory.push(&mut self.rows, row)?;
            }
        }
        Ok(())
    }

    /// Adds a row for each subject and stream to which the caller has written in a period.
    pub(super) fn add_writes(
        &mut self,
        trail: &mut BlockReader,
        period: &RangeInclusive<u64>,
        state: &Arc<QueryState>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(caller) = self.caller.as_ref().filter(|caller| caller.is_single()) else {
            let detail = "writes = 1 in _access needs one principal, fingerprint or acting_for, \
                          and no subject; query _events for the writers of a subject";
            return Err(Error::new(ErrorCode::QueryExecution, detail));
        };
        let names = caller.values[2].as_ref().map(|_| token_names(trail, caller, check));
        let (caller, sources) = ((caller, names.transpose()?), (&self.sources.audited, state));
        self.tallied = written_events(caller, period, sources, &mut self.memory, check)?;
        Ok(())
    }

    /// Continues to the next record that has rows, if there is one.
    pub(super) fn next_record(
        &mut self,
        trail: &mut BlockReader,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Listed records are far apart, so each is loaded with only its own block.
        trail.start(1, true);
        while self.rows.is_empty()
            && let Some(id) = self.next_listed()
        {
            check()?;
            self.visit(trail, id, check)?;
        }
        self.unlisted.resume(trail);
        while self.rows.is_empty()
            && let Some(id) = self.unlisted.next(trail, check)?
        {
            self.visit(trail, id, check)?;
        }
        if self.rows.is_empty() && std::mem::take(&mut self.reaches_expired) {
            self.add_expired_trail(trail)?;
        }
        if let Some((_, merged)) = self.merged.take_if(|_| self.rows.is_empty()) {
            self.tallied =
                merged.rows(&*self.sources.audited.directory, &mut self.memory, check)?;
        }
        if let Some((row, tally)) = self.tallied.pop_if(|_| self.rows.is_empty()) {
            let (Tally { id, timestamp_ns, window_ms, .. }, tally) = (tally, Some(tally));
            self.record =
                RecordColumns { id, timestamp_ns, window_ms, tally, ..Default::default() };
            self.rows.push(row);
        }
        Ok(())
    }

    /// Merges the two lists of the index.
    fn next_listed(&mut self) -> Option<u64> {
        let (about_removed, done) = &mut self.about_removed;
        let is_wanted = |id: &&u64| !self.unmarked.is_empty() && **id >= self.first_id;
        let extra = about_removed.get(*done).filter(is_wanted);
        let id = *self.listed.last().max(extra)?;
        *done += usize::from(extra == Some(&id));
        self.listed.pop_if(|listed| *listed == id);
        Some(id)
    }

    /// Marks the place of the expired records.
    fn add_expired_trail(&mut self, trail: &mut BlockReader) -> Result<(), Error> {
        let first_id = trail.table().first_id();
        let timestamp_ns = match first_id < trail.table().count() {
            true => trail.timestamp_ns(first_id)?,
            false => self.sources.audited.last_expiry_ns,
        };
        self.record = RecordColumns { id: first_id - 1, timestamp_ns, ..RecordColumns::default() };
        self.add_gap(self.events.subjects.clone(), AUDIT_STREAM)?;
        self.rows.reverse();
        Ok(())
    }

    /// Says that accesses of the caller, or to these subjects, may be missing.
    fn add_gap(&mut self, subjects: Vec<Arc<str>>, stream: &str) -> Result<(), Error> {
        let (stream, disclosure) =
            (Arc::<str>::from(stream), Disclosure::without_events(Certainty::Incomplete));
        let of_caller = self.caller.is_some().then_some(None);
        subjects.into_iter().map(Some).chain(of_caller).try_for_each(|subject| {
            let row = AccessRow { subject, stream: stream.clone(), disclosure };
            self.memory.push(&mut self.rows, row)
        })
    }

    /// Accounts for an access to events that are gone, unless it is already listed for a subject.
    /// It is attributed only to subjects that it named. For the others, the newest one marks the gap.
    fn add_removed(
        &mut self,
        coverage: &Coverage<'_>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (sources, is_carried) = (self.sources.clone(), coverage.record.accessed_ns.is_some());
        if sources.removed.is_empty() && !is_carried {
            return Ok(());
        }
        let mut listed: HashSet<Arc<str>> =
            self.rows.iter().filter_map(|row| row.subject.clone()).collect();
        let mut parts = coverage.record.parts(coverage.closed);
        parts.sort_by_key(|part| part.subjects.is_empty());
        for part in parts {
            if !self.may_add_row(&part, &listed) {
                continue;
            }
            let losses = sources.removed.losses(coverage, &part, check)?;
            let covered_by = |oldest: u64| losses.as_ref()?.table_for(oldest);
            let youngest = self.unmarked.last().map(|(oldest, _)| *oldest);
            if !part.subjects.is_empty() {
                // The restore may have left out the subject's events.
                let first = part.streams.as_ref().and_then(|names| names.first().copied());
                let dropped = is_carried.then(|| first.unwrap_or(ALL_EVENTS));
                if let Some(stream) = covered_by(u64::MAX).or(dropped) {
                    self.add_named(&part, stream, &mut listed)?;
                }
            } else if let Some(stream) =
                youngest.or(self.caller.as_ref().map(|_| u64::MAX)).and_then(covered_by)
            {
                let spared = self.unmarked.partition_point(|(it, _)| covered_by(*it).is_none());
                let missing = self.unmarked.extract_if(spared.., |(_, it)| !listed.contains(it));
                let mut missing = Vec::from_iter(missing.map(|(_, subject)| subject));
                missing.sort_unstable();
                self.add_gap(missing, stream)?;
                if self.caller.is_some() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Whether removed events could add a row for a part. If not, the erasures need not be loaded.
    fn may_add_row(&self, part: &AccessPart<'_>, listed: &HashSet<Arc<str>>) -> bool {
        if self.caller.is_some() {
            return true;
        }
        if part.subjects.is_empty() {
            return self.unmarked.iter().any(|(_, subject)| !listed.contains(subject));
        }
        part.subjects.iter().any(|subject| {
            self.events.subject_number(subject.as_bytes()).is_some() && !listed.contains(&**subject)
        })
    }

    fn add_named(
        &mut self,
        part: &AccessPart<'_>,
        stream: &str,
        listed: &mut HashSet<Arc<str>>,
    ) -> Result<(), Error> {
        let (stream, by_subject) = (Arc::<str>::from(stream), part.by_subject);
        let disclosure =
            Disclosure { by_subject, ..Disclosure::without_events(Certainty::Possible) };
        for subject in part.subjects {
            let is_wanted =
                self.caller.is_some() || self.events.subject_number(subject.as_bytes()).is_some();
            if is_wanted && listed.insert(subject[..].into()) {
                let subject = Some(subject[..].into());
                let row = AccessRow { subject, stream: stream.clone(), disclosure };
                self.memory.push(&mut self.rows, row)?;
            }
        }
        Ok(())
    }

    fn visit(
        &mut self,
        trail: &mut BlockReader,
        id: u64,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let committed_ns = trail.timestamp_ns(id)?;
        let json = trail.data(id)?;
        if match &self.caller {
            Some(caller) => caller.rules_out(json),
            None => self.prefilter.rules_out(json, &self.events, &self.sources.removed),
        } {
            return Ok(());
        }
        let mut record = self.sources.findings.parse(id, json)?;
        let timestamp_ns = record.accessed_ns.unwrap_or(committed_ns);
        if record.event == RecordKind::DatabaseRestored {
            self.last_position = self.last_position.min(record.kept_position.unwrap_or(u64::MAX));
            self.add_gap(self.events.subjects.clone(), AUDIT_STREAM)?;
        } else if self.caller.as_ref().is_none_or(|caller| caller.matches(&record)) {
            let closed = self.match_closing_record(&mut record)?;
            if record.discloses_events(self.sources.audited.tenant_id) {
                let (closed, last_position) = (closed.as_deref(), self.last_position);
                let coverage = Coverage { record: &record, timestamp_ns, closed, last_position };
                match self.caller {
                    // It still marks removed events, whose subjects its findings may omit.
                    _ if record.is_replaced => {}
                    Some(_) => self.add_caller_rows(id, &coverage, check)?,
                    None => self.add_subject_rows(&coverage)?,
                }
                self.add_removed(&coverage, check)?;
            }
            for row in self.caller.iter().flat_map(|_| trail_reads(&record)) {
                self.memory.push(&mut self.rows, row)?;
            }
        }
        self.rows.reverse();
        if !self.rows.is_empty() {
            let clock_ns = if record.accessed_ns.is_some() { 0 } else { record.clock_ns };
            self.record = RecordColumns::of(id, record, self.sources.audited.window_ms);
            self.record.timestamp_ns = access_ns(trail, timestamp_ns, clock_ns)?;
        }
        Ok(())
    }

    /// Keeps the deliveries of a closing record, or returns those that belong to a start record.
    fn match_closing_record(
        &mut self,
        record: &mut AuditRecord<'_>,
    ) -> Result<Option<Vec<DeliveredRange>>, Error> {
        while let Some((access_id, ranges)) = record.deliveries.pop_first() {
            self.memory.grow(CLOSED_BYTES + size_of_val(&ranges[..]))?;
            self.closed.insert(access_id, ranges);
        }
        let closed = record.access_id.as_ref().and_then(|access_id| self.closed.remove(access_id));
        if let Some(ranges) = &closed {
            self.memory.shrink(CLOSED_BYTES + size_of_val(&ranges[..]));
        }
        Ok(closed)
    }

    fn add_caller_rows(
        &mut self,
        id: u64,
        coverage: &Coverage<'_>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.row_memory.clear();
        let audited = &self.sources.audited;
        let (record, timestamp_ns) = (coverage.record, coverage.timestamp_ns);
        let tally = Tally::of(id, timestamp_ns, record.window_ms.unwrap_or(audited.window_ms));
        let until_ns = timestamp_ns.saturating_add(tally.window_ms.saturating_mul(1_000_000));
        // A record that kept the log's time gets its own only with its rows.
        let merged = match self.merged.as_mut().filter(|_| record.clock_ns <= timestamp_ns) {
            Some((period, _)) if until_ns < *period.start() || timestamp_ns > *period.end() => {
                return Ok(());
            }
            merged => merged.map(|(_, ranges)| (ranges, tally, &mut self.memory)),
        };
        let rows = covered_events(coverage, audited, merged, &mut self.row_memory, check)?;
        rows.into_iter().try_for_each(|row| self.memory.push(&mut self.rows, row))
    }

    fn add_subject_rows(&mut self, coverage: &Coverage<'_>) -> Result<(), Error> {
        let (record, events) = (coverage.record, &self.events);
        let add_stream = |number: usize| {
            let stream = &events.streams[number];
            let mut subjects = match &record.subjects[..] {
                [] => stream.subjects_within(record.sent()),
                named => named.iter().filter_map(|s| events.subject_number(s.as_bytes())).collect(),
            };
            subjects.sort_unstable();
            subjects.dedup();
            for number in subjects {
                let subject = &events.subjects[number];
                let covered = stream.by_type(number).filter_map(|(event_type, series)| {
                    coverage.of_series((&stream.name, subject, event_type), series)
                });
                if let Some(disclosure) = covered.reduce(Disclosure::merge) {
                    let (subject, stream) = (Some(subject.clone()), stream.name.clone());
                    self.memory.push(&mut self.rows, AccessRow { subject, stream, disclosure })?;
                }
            }
            Ok::<(), Error>(())
        };
        match record.stream_names() {
            Some(names) => names
                .filter_map(|name| events.stream_number(name.as_bytes()))
                .filter(|at| record.stream_id.is_none_or(|id| id == events.streams[*at].stream_id))
                .try_for_each(add_stream),
            None => {
                let is_granted = record.readable_streams();
                let was_readable = |stream: &usize| is_granted(&events.streams[*stream].name);
                (0..events.streams.len()).filter(was_readable).try_for_each(add_stream)
            }
        }
    }
}
