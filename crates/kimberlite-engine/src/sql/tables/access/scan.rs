//! One backward pass over the audit trail for a set of subjects.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::{DataClass, Error};

use super::coverage::{Coverage, Disclosure};
use super::memory::ChargedMemory;
use super::prefilter::Prefilter;
use super::record::{AuditRecord, DeliveredRange};
use super::subject_events::SubjectEvents;
use super::trail_index::TrailIndex;
use crate::grants::{Action, Grants};
use crate::sql::running::QueryState;
use crate::sql::tables::block_reader::BlockReader;

/// The approximate size of an entry in [`AccessScan::closed`] without its ranges, in bytes.
const CLOSED_BYTES: usize = 160;

/// The columns that all rows of one record share.
#[derive(Default)]
pub(super) struct RecordColumns {
    pub(super) id: u64,
    pub(super) timestamp_ns: u64,
    pub(super) principal: String,
    pub(super) acting_for: String,
    pub(super) purpose: String,
    pub(super) operation: String,
    pub(super) sql: String,
    pub(super) by_subject: bool,
}

pub(super) struct AccessRow {
    pub(super) subject: usize,
    pub(super) stream: usize,
    pub(super) disclosure: Disclosure,
}

pub(super) struct AccessScan {
    pub(super) events: SubjectEvents,
    pub(super) record: RecordColumns,
    /// The remaining rows of the current record. The last one is the current row.
    pub(super) rows: Vec<AccessRow>,
    tenant_id: u64,
    prefilter: Prefilter,
    /// The records to visit: those that an index lists, then the older ones.
    listed: Vec<u64>,
    unlisted: Range<u64>,
    /// By access id, the deliveries of start records that the scan has not reached yet.
    closed: HashMap<String, Vec<DeliveredRange>>,
    memory: ChargedMemory,
}

impl AccessScan {
    pub(super) fn new(
        events: SubjectEvents,
        ids: Range<u64>,
        index: Option<&TrailIndex>,
        tenant_id: u64,
        state: &Arc<QueryState>,
    ) -> AccessScan {
        let mut listed = index.map_or_else(Vec::new, |index| index.candidates(&events));
        listed.retain(|id| ids.contains(id));
        AccessScan {
            events,
            record: RecordColumns::default(),
            rows: Vec::new(),
            tenant_id,
            prefilter: Prefilter::new(),
            listed,
            unlisted: ids.start..index.map_or(ids.end, |index| index.first_id),
            closed: HashMap::new(),
            memory: ChargedMemory::new(state),
        }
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
            && let Some(id) = self.listed.pop()
        {
            check()?;
            self.visit(trail, id)?;
        }
        trail.start(u64::MAX, true);
        while self.rows.is_empty()
            && let Some(id) = self.unlisted.next_back()
        {
            check()?;
            self.visit(trail, id)?;
        }
        Ok(())
    }

    fn visit(&mut self, trail: &mut BlockReader, id: u64) -> Result<(), Error> {
        let timestamp_ns = trail.timestamp_ns(id)?;
        let json = trail.data(id)?;
        if self.prefilter.rules_out(json, &self.events) {
            return Ok(());
        }
        let mut record = AuditRecord::parse(id, json)?;
        while let Some((access_id, ranges)) = record.deliveries.pop_first() {
            self.memory.grow(CLOSED_BYTES + size_of_val(&ranges[..]))?;
            self.closed.insert(access_id, ranges);
        }
        let closed = record.access_id.as_ref().and_then(|access_id| self.closed.remove(access_id));
        if let Some(ranges) = &closed {
            self.memory.shrink(CLOSED_BYTES + size_of_val(&ranges[..]));
        }
        if !record.discloses_events(self.tenant_id) {
            return Ok(());
        }
        self.add_rows(&Coverage { record: &record, timestamp_ns, closed: closed.as_deref() })?;
        if !self.rows.is_empty() {
            self.record = RecordColumns {
                id,
                timestamp_ns,
                operation: record.operation().to_string(),
                by_subject: !record.subjects.is_empty(),
                principal: record.principal.into_owned(),
                acting_for: record.acting_for.into_owned(),
                purpose: record.purpose.into_owned(),
                sql: record.sql.into_owned(),
            };
        }
        Ok(())
    }

    fn add_rows(&mut self, coverage: &Coverage<'_>) -> Result<(), Error> {
        let (record, events) = (coverage.record, &self.events);
        let add_stream = |stream: usize| {
            let in_stream = &events.streams[stream];
            let mut subjects = match &record.subjects[..] {
                [] => in_stream.subjects_within(record.sent()),
                named => named.iter().filter_map(|s| events.subject_number(s.as_bytes())).collect(),
            };
            subjects.sort_unstable();
            subjects.dedup();
            for subject in subjects {
                if let Some(disclosure) = coverage.of_subject(in_stream, subject) {
                    self.memory.push(&mut self.rows, AccessRow { subject, stream, disclosure })?;
                }
            }
            Ok::<(), Error>(())
        };
        match record.stream_names() {
            Some(names) => names
                .filter_map(|name| events.stream_number(name.as_bytes()))
                .try_for_each(add_stream)?,
            None => {
                // Grants that only a later release can parse rule nothing out.
                let grants = record.grants.as_deref().and_then(|list| Grants::parse(list).ok());
                let was_readable = |stream: &usize| {
                    let name = &events.streams[*stream].name;
                    grants.as_ref().is_none_or(|g| g.allow(Action::Read, name, DataClass::Phi))
                };
                (0..events.streams.len()).filter(was_readable).try_for_each(add_stream)?;
            }
        }
        self.rows.reverse();
        Ok(())
    }
}
