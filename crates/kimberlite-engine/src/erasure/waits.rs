//! Who may still hold a request's events in memory or in a copy, and derive new events from them.
//!
//! The last search and the blockers both ask [`Recipients::waits`], so they cannot disagree.

use std::sync::Arc;
use std::time::Instant;

use kimberlite_wire::{Error, EventFilter, Place};

use crate::clock::HOUR_NS;
use crate::read::{LoggedRemoval, ReadPath, StreamFinder, notice_place, visit_removals};
use crate::state::{DeletedGroup, ErasureRequest, Lapse, NamedReader, Stream, request_timeout};

/// A named reader or worker group that a request waits for.
pub(super) struct Wait {
    pub(super) name: String,
    pub(super) reason: WaitReason,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// It has not committed a removal notice.
    Notices,
    /// It is a running group that has not passed the request.
    Running,
    /// One of its workers has lost its lease, and an append may arrive until this time.
    Lapsed { until_ns: u64 },
}

/// How far everyone must have come.
#[derive(Clone, Copy)]
struct Barrier {
    /// All events and notices up to this position are handled.
    position: u64,
    /// No handler has an event that it received before the removal at this position.
    removal: u64,
}

/// A reader with notices, or a worker group, as it was when it was loaded.
struct Recipient {
    name: String,
    streams: EventFilter,
    place: Place,
    /// Where its uncommitted notices begin; `None` if it takes none.
    notices: Option<Notices>,
    /// What the least advanced of its running workers has settled; `None` without any.
    settled_removal: Option<u64>,
    lapses: Vec<Lapse>,
    inherited: Option<(u64, Instant)>,
}

struct Notices {
    from: Place,
    /// It has no uncommitted notice before this position.
    clear_below: u64,
    /// Whether it has one at that position.
    is_pending: bool,
}

/// The readers with notices and the worker groups of a tenant.
pub(super) struct Recipients<'a> {
    ledger: TenantLedger<'a>,
    now_ns: u64,
    all: Vec<Recipient>,
    deleted: Vec<DeletedGroup>,
}

impl<'a> Recipients<'a> {
    pub(super) fn load(reads: &'a ReadPath, tenant_id: u64, now_ns: u64) -> Recipients<'a> {
        let catalogue = reads.applied.catalogue();
        let readers = catalogue.tenant(tenant_id).into_iter().flat_map(|tenant| &tenant.readers);
        let wanted = readers.filter(|(_, it)| it.record.removal_notices || it.group.is_some());
        let all = wanted.map(|(name, reader)| Recipient::new(name, reader)).collect();
        let mut deleted = catalogue.removals.requests().deleted_groups(tenant_id);
        // A clock that was set back must not make the wait endless.
        deleted.retain(|group| (now_ns + 1..now_ns + HOUR_NS).contains(&group.until_ns));
        Recipients { ledger: TenantLedger { reads, tenant_id }, now_ns, all, deleted }
    }

    /// Everyone who keeps a request open. Notices always count, because they stand for copies.
    /// Workers count only while they can still write something that a last search must find.
    pub(super) fn waits(&mut self, request: &ErasureRequest) -> Result<Vec<Wait>, Error> {
        if self.all.is_empty() && self.deleted.is_empty() {
            return Ok(Vec::new());
        }
        let mut barrier = Barrier { position: request.position, removal: request.position };
        if !request.awaits_last_search() {
            return self.behind(barrier, false);
        }
        let newest_filing = request.filings.iter().map(|filing| filing.position).max();
        barrier.position = barrier.position.max(newest_filing.unwrap_or(0));
        let mut waits = self.behind(barrier, true)?;
        for DeletedGroup { name, until_ns } in self.deleted.iter().cloned() {
            waits.push(Wait { name, reason: WaitReason::Lapsed { until_ns } });
        }
        if !waits.is_empty() {
            return Ok(waits);
        }
        // A derived event that was removed meanwhile is hidden from the last search, although the
        // next worker of a chain may hold it.
        match self.ledger.last_removal_of_events_after(barrier.position)? {
            Some(position) => self.behind(Barrier { position, removal: position }, true),
            None => Ok(waits),
        }
    }

    fn behind(&mut self, barrier: Barrier, includes_workers: bool) -> Result<Vec<Wait>, Error> {
        let mut waits = Vec::new();
        for recipient in &mut self.all {
            let mut reasons = Vec::new();
            if recipient.has_notice_up_to(&self.ledger, barrier.position)? {
                reasons.push(WaitReason::Notices);
            } else if includes_workers && recipient.is_running_behind(&self.ledger, barrier)? {
                reasons.push(WaitReason::Running);
            }
            if includes_workers
                && let Some(until_ns) =
                    recipient.lapse_end_ns(&self.ledger, barrier, self.now_ns)?
            {
                reasons.push(WaitReason::Lapsed { until_ns });
            }
            let wait = |reason| Wait { name: recipient.name.clone(), reason };
            waits.extend(reasons.into_iter().map(wait));
        }
        Ok(waits)
    }
}

impl Recipient {
    fn new(name: &str, reader: &NamedReader) -> Recipient {
        let place = reader.place();
        let owed = reader.group.iter().flat_map(|group| &group.owed_notices);
        let missed = owed.filter(|owed| owed.are_missed).map(|owed| owed.from);
        let from = missed.fold(place, Place::min);
        let notices = Notices { from, clear_below: from.position, is_pending: false };
        let mut recipient = Recipient {
            name: name.to_string(),
            streams: reader.record.streams.clone(),
            place,
            notices: reader.record.removal_notices.then_some(notices),
            settled_removal: None,
            lapses: Vec::new(),
            inherited: None,
        };
        if let Some(group) = &reader.group {
            let mut members = group.members();
            // In this order, a lease that expires between the two calls still counts.
            recipient.settled_removal = members.settled_removal();
            recipient.lapses = members.lapses();
            recipient.inherited = members.inherited;
        }
        recipient
    }

    fn has_notice_up_to(
        &mut self,
        ledger: &TenantLedger<'_>,
        position: u64,
    ) -> Result<bool, Error> {
        let Some(notices) = &mut self.notices else { return Ok(false) };
        if !notices.is_pending && notices.clear_below <= position {
            let first =
                ledger.find_removal(notices.clear_below..position + 1, |stream, at, _| {
                    let identity = &stream.identity;
                    Ok(self.streams.passes_stream(&identity.name, identity.data_class)
                        && notices.from <= notice_place(ledger.reads, stream, at)?)
                })?;
            notices.is_pending = first.is_some();
            notices.clear_below = first.unwrap_or(position + 1);
        }
        Ok(notices.is_pending && notices.clear_below <= position)
    }

    /// A replayed or overdue event lies behind its group's place, so each worker must also confirm
    /// that it has settled the removal.
    fn is_running_behind(
        &self,
        ledger: &TenantLedger<'_>,
        barrier: Barrier,
    ) -> Result<bool, Error> {
        let Some(settled) = self.settled_removal else { return Ok(false) };
        Ok(settled < barrier.removal || self.has_events_up_to(ledger, barrier.position)?)
    }

    /// Whether any of its streams has an event between its place and a position.
    fn has_events_up_to(&self, ledger: &TenantLedger<'_>, position: u64) -> Result<bool, Error> {
        if self.place.position > position {
            return Ok(false);
        }
        let reads = ledger.reads;
        let changes = reads.applied.catalogue().tenant(ledger.tenant_id).map(|t| t.changes.clone());
        let index = reads.loader.index();
        for stream in changes.iter().flat_map(|it| it.since(self.place.position, &self.streams)) {
            if stream.offset_at(index, self.place)? < stream.end_at(index, position)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// When the last call of a lapsed worker can arrive, unless that time has passed.
    fn lapse_end_ns(
        &self,
        ledger: &TenantLedger<'_>,
        barrier: Barrier,
        now_ns: u64,
    ) -> Result<Option<u64>, Error> {
        let now = Instant::now();
        let left_ns = |until: Instant| until.saturating_duration_since(now).as_nanos() as u64;
        let mut longest_ns = 0;
        for lapse in &self.lapses {
            // Otherwise, workers that keep crashing after the request would block it forever.
            let may_be_behind = lapse.settled_removal < barrier.removal
                || self.has_events_up_to(ledger, barrier.position)?;
            if may_be_behind {
                longest_ns = longest_ns.max(left_ns(lapse.until));
            }
        }
        if let Some((epoch @ 1.., since)) = self.inherited
            && let since_takeover_ns @ 1.. = left_ns(since + request_timeout())
        {
            let applied = &ledger.reads.applied;
            let position = epoch.min(applied.position());
            let assigned_ns = applied.timestamp_at(ledger.reads.loader.index(), position)?;
            let end_ns = assigned_ns + request_timeout().as_nanos() as u64;
            longest_ns = longest_ns.max(end_ns.saturating_sub(now_ns).min(since_takeover_ns));
        }
        Ok((longest_ns > 0).then(|| now_ns + longest_ns))
    }
}

/// Searches a tenant's removals of clients' events.
struct TenantLedger<'a> {
    reads: &'a ReadPath,
    tenant_id: u64,
}

impl TenantLedger<'_> {
    /// The position of the newest removal of an event that was committed after a position.
    fn last_removal_of_events_after(&self, position: u64) -> Result<Option<u64>, Error> {
        let index = self.reads.loader.index();
        let mut last = None;
        self.find_removal(position + 1..u64::MAX, |stream, at, end_offset| {
            if stream.has_ended() || stream.end_at(index, position)? < end_offset {
                last = Some(at);
            }
            Ok(false)
        })?;
        Ok(last)
    }

    /// The first of these positions with a wanted removal. `is_wanted` gets the removal's stream,
    /// its position, and the offset after its last event.
    fn find_removal(
        &self,
        positions: std::ops::Range<u64>,
        mut is_wanted: impl FnMut(&Arc<Stream>, u64, u64) -> Result<bool, Error>,
    ) -> Result<Option<u64>, Error> {
        let (applied, loader) = (&self.reads.applied, &self.reads.loader);
        let (ledger, last_removal) = {
            let catalogue = applied.catalogue();
            let last_removal = catalogue.removals.last_of(self.tenant_id).any;
            (catalogue.ledger(self.tenant_id).cloned(), last_removal)
        };
        let positions = positions.start..positions.end.min(last_removal + 1);
        let Some(ledger) = ledger.filter(|_| !positions.is_empty()) else { return Ok(None) };
        let mut finder = StreamFinder::new(applied, loader, self.tenant_id);
        let mut examine = |removal: &LoggedRemoval| {
            let last = removal.ranges().into_iter().rfind(|(_, offsets)| !offsets.is_empty());
            let Some((stream_id, offsets)) = last else { return Ok(false) };
            match finder.find(stream_id, 0)?.filter(|stream| !stream.is_internal()) {
                Some(stream) => is_wanted(&stream, removal.position, offsets.end),
                None => Ok(false),
            }
        };
        let mut found = Ok(None);
        visit_removals(loader, &ledger, positions, None, |removal| {
            found = examine(&removal).map(|is_found| is_found.then_some(removal.position));
            matches!(found, Ok(None))
        })?;
        found
    }
}
