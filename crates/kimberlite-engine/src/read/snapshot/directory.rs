//! Finds a snapshot's streams by name, by id and by the positions of their events.
//!
//! A tenant can have millions of streams, so each search continues where the last one has stopped,
//! and examines only as many streams as it is asked for.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::AttributeFilter;
use kimberlite_wire::Error;
use kimberlite_wire::attributes::ERASED_TYPE;

use super::TenantSnapshot;
use crate::grants::Action;
use crate::sql::{
    FEW_STREAMS, NameRange, PositionedTable, SpanVisitor, StreamDirectory, StreamSpan, StreamWalk,
};
use crate::state::Stream;

impl TenantSnapshot {
    /// Visits the streams in a range of names on which the caller may take an action. Returns false
    /// if it has stopped after examining `max_streams`.
    pub(super) fn visit_allowed(
        &self,
        names: &NameRange,
        action: Action,
        max_streams: usize,
        visit: &mut dyn FnMut(&str, u64),
    ) -> Result<bool, Error> {
        let catalogue = self.applied.catalogue();
        let tenant = catalogue.live(self.tenant_id)?;
        let mut streams = tenant.names_from(&names.start);
        for _ in 0..max_streams {
            let next = streams.next().filter(|(folded, _)| folded.as_bytes() < &names.end[..]);
            let Some((folded, stream)) = next else { return Ok(true) };
            if self.allows(action, stream) {
                visit(&stream.identity.name, stream.identity.stream_id);
            } else if let Some(grants) = &self.grants
                && !grants.match_name(action, folded)
            {
                let Some(granted) = grants.first_name_after(action, folded) else {
                    return Ok(true);
                };
                streams = tenant.names_from(&granted);
            }
        }
        Ok(false)
    }

    fn span_of<'a>(&self, stream: &'a Stream) -> StreamSpan<'a> {
        let identity = &stream.identity;
        let positions = identity.created_at + 1..stream.last_index().min(self.position) + 1;
        StreamSpan { stream_id: identity.stream_id, name: &identity.name, positions }
    }

    fn visit_readable(&self, streams: &[Arc<Stream>], visit: SpanVisitor<'_>) {
        for stream in streams.iter().filter(|stream| self.allows(Action::Read, stream)) {
            visit(self.span_of(stream));
        }
    }
}

impl StreamDirectory for TenantSnapshot {
    fn stream_ids(&self) -> Result<Vec<u64>, Error> {
        if self.grants.is_none() {
            return Ok(self.applied.catalogue().live(self.tenant_id)?.stream_ids());
        }
        let mut ids = Vec::new();
        let all = NameRange::with_prefix("");
        self.visit_allowed(&all, Action::Read, usize::MAX, &mut |_, id| ids.push(id))?;
        ids.sort_unstable();
        Ok(ids)
    }

    fn stream_count(&self) -> u64 {
        self.applied.catalogue().tenant(self.tenant_id).map_or(0, |it| it.stream_count() as u64)
    }

    fn candidates(
        &self,
        stream_ids: &[u64],
        filter: &AttributeFilter,
        may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>> {
        if filter.has_type(ERASED_TYPE.as_bytes()) {
            return None;
        }
        self.loader.index().candidate_streams(stream_ids, filter, self.position, may_continue)
    }

    fn streams_with(
        &self,
        filter: &AttributeFilter,
        may_continue: &dyn Fn() -> bool,
    ) -> Option<Vec<u64>> {
        // Searching a few streams takes less time than listing the newest segment for all tenants.
        let count = self.applied.catalogue().tenant(self.tenant_id)?.stream_count();
        if count <= FEW_STREAMS || filter.has_type(ERASED_TYPE.as_bytes()) {
            return None;
        }
        let mut ids = self.loader.index().streams_with(filter, self.position, may_continue)?;
        let catalogue = self.applied.catalogue();
        let is_listed = |stream: &Arc<Stream>| {
            stream.identity.tenant_id == self.tenant_id
                && !stream.is_internal()
                && self.allows(Action::Read, stream)
        };
        ids.retain(|id| catalogue.stream(*id).is_some_and(is_listed));
        Some(ids)
    }

    fn visit_spans(&self, stream_ids: &[u64], visit: SpanVisitor<'_>) {
        let streams: Vec<Arc<Stream>> = {
            let catalogue = self.applied.catalogue();
            stream_ids.iter().filter_map(|id| catalogue.stream(*id).cloned()).collect()
        };
        self.visit_readable(&streams, visit);
    }

    fn first_position_from(&self, timestamp_ns: u64) -> Result<u64, Error> {
        let Some(earlier_ns) = timestamp_ns.checked_sub(1) else { return Ok(0) };
        Ok(self.applied.position_at(self.loader.index(), earlier_ns)? + 1)
    }

    fn has_few_changes_from(&self, position: u64) -> bool {
        let catalogue = self.applied.catalogue();
        let Some(tenant) = catalogue.tenant(self.tenant_id) else { return true };
        let changes = tenant.changes.clone();
        drop(catalogue);
        let mut cursor = (position.min(self.position + 1), 0);
        changes.page(&mut cursor, FEW_STREAMS + 1).len() <= FEW_STREAMS
    }

    fn walk(&self, positions: Range<u64>, backwards: bool) -> Result<Box<dyn StreamWalk>, Error> {
        let end = positions.end.min(self.position + 1);
        let start = positions.start.min(end);
        let catalogue = self.applied.catalogue();
        let tenant = catalogue.live(self.tenant_id)?;
        let snapshot = self.clone();
        if backwards {
            let end_id = tenant.first_id_created_from(end);
            let cursor = (end, 0);
            return Ok(Box::new(ChangeWalk { snapshot, start, end_id, cursor, unchecked: end }));
        }
        let next_id = tenant.first_id_created_from(start);
        let positions = start..end;
        Ok(Box::new(CreationWalk { snapshot, positions, next_id, has_started: false }))
    }

    fn estimate_events(&self, stream_ids: &[u64]) -> u64 {
        let catalogue = self.applied.catalogue();
        stream_ids.iter().filter_map(|id| catalogue.stream(*id)).map(|stream| stream.head().0).sum()
    }

    fn open(&self, stream_id: u64) -> Result<Option<Arc<dyn PositionedTable>>, Error> {
        let stream = {
            let catalogue = self.applied.catalogue();
            catalogue.live(self.tenant_id)?;
            if catalogue.is_deleted(stream_id) {
                return Ok(None);
            }
            catalogue.client_stream(self.tenant_id, stream_id)?.clone()
        };
        if stream.identity.created_at > self.position || !self.allows(Action::Read, &stream) {
            return Ok(None);
        }
        Ok(Some(self.events_of(&stream)?))
    }
}

/// Visits the older streams that have changed since the start of the positions, and then the
/// streams that were created at those positions. Their ids ascend.
struct CreationWalk {
    snapshot: TenantSnapshot,
    positions: Range<u64>,
    next_id: u64,
    has_started: bool,
}

impl StreamWalk for CreationWalk {
    fn visit_next(&mut self, count: usize, visit: SpanVisitor<'_>) -> Result<Range<u64>, Error> {
        let Range { start, end } = self.positions;
        let catalogue = self.snapshot.applied.catalogue();
        let tenant = catalogue.live(self.snapshot.tenant_id)?;
        let changes = tenant.changes.clone();
        let created = tenant.streams_in(self.next_id..u64::MAX).take(count);
        let created = Vec::from_iter(created.filter(|it| it.identity.created_at < end).cloned());
        drop(catalogue);
        if !self.has_started {
            self.has_started = true;
            let mut older = changes.since_below(start, self.next_id);
            older.sort_unstable_by_key(|stream| stream.identity.stream_id);
            self.snapshot.visit_readable(&older, visit);
        }
        self.snapshot.visit_readable(&created, visit);
        match created.last() {
            Some(last) if created.len() == count => {
                self.next_id = last.identity.stream_id + 1;
                Ok(last.identity.created_at + 1..end)
            }
            _ => Ok(end..end),
        }
    }
}

/// Visits the streams by their last change, newest first.
///
/// An append moves its stream to the front of that order, which the walk has already passed. Each
/// step therefore also visits the streams that have changed since the step before. In the first
/// step, those are the streams that have changed after the end of the positions.
struct ChangeWalk {
    snapshot: TenantSnapshot,
    start: u64,
    /// The streams from this id on were created after the end of the positions.
    end_id: u64,
    /// The position and the id of the last stream that the order has supplied.
    cursor: (u64, u64),
    /// The first position whose changes no step may have seen.
    unchecked: u64,
}

impl StreamWalk for ChangeWalk {
    fn visit_next(&mut self, count: usize, visit: SpanVisitor<'_>) -> Result<Range<u64>, Error> {
        let applied = &self.snapshot.applied;
        let changes = applied.catalogue().live(self.snapshot.tenant_id)?.changes.clone();
        // In this order, a stream that moves meanwhile is in one of the lists, or in a later step.
        let checked = applied.position();
        let earlier = changes.page_back(&mut self.cursor, self.start, count);
        let moved = changes.since_below(self.unchecked, self.end_id);
        self.unchecked = checked + 1;
        self.snapshot.visit_readable(&moved, visit);
        self.snapshot.visit_readable(&earlier, visit);
        let end = if earlier.len() == count { self.cursor.0 + 1 } else { self.start };
        Ok(self.start..end)
    }
}
