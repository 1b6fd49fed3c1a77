//! Gives removal records to backups, and reapplies them to a restored database.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{
    Erase, ErasedRange, Expire, ExpireRanges, GIVEN_UP_REFERENCE, Hash, LedgerEntry, reference_hash,
};
use kimberlite_wire::{CopyRemovalsResponse, Error, ErrorCode, Operation, RemovalRecord, Response};
use serde_json::json;

use super::later_changes::LaterChanges;
use super::losses::ProtectedLoss;
use super::spared::RepeatedExpiry;
use crate::caller::Caller;
use crate::erasure::{records, stored_subjects};
use crate::queue::Deadline;
use crate::read::{ReadPath, visit_removals};
use crate::removal::erase_search::EraseSearch;
use crate::removal::expire_search::{expire_record, header_before, prefix_end};
use crate::removal::expiry_survivors::{StepBudget, find_survivors};
use crate::removal::random::random;
use crate::removal::removal_path::{RemovalPath, ledgers_after};
use crate::removal::rules::Rules;
use crate::removal::task::Task;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Filing, Stage, Stream, Transition};

/// The size limit of a page, unless its first position has more.
const PAGE_BYTES: usize = 512 << 10;

pub(crate) async fn copy_removals(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    after_position: u64,
    deadline: Deadline,
) -> OperationResult {
    path.reads.applied.check_open()?;
    caller.check_admin_of_all(Operation::CopyRemovals)?;
    let mut task = Task::new(path, caller, deadline);
    let records = task.run(move |reads| removal_records(reads, after_position)).await?;
    Ok(TaggedResponse::new(Response::CopyRemovals(CopyRemovalsResponse { records })))
}

/// All records of the first positions after this one that have any.
pub(crate) fn removal_records(reads: &ReadPath, after: u64) -> Result<Vec<RemovalRecord>, Error> {
    reads.applied.check_open()?;
    let size = |records: &[RemovalRecord]| records.iter().map(|r| r.record.len()).sum::<usize>();
    let (mut page, mut bytes) = (BTreeMap::<u64, Vec<RemovalRecord>>::new(), 0);
    let mut end = reads.applied.position() + 1;
    for ledger in ledgers_after(&reads.applied, after) {
        let tenant_id = ledger.stream.identity.tenant_id;
        visit_removals(&reads.loader, &ledger, after + 1..end, None, |removal| {
            let (position, timestamp_ns) = (removal.position, removal.timestamp_ns);
            if position >= end {
                return false;
            }
            let record = removal.record.encode();
            bytes += record.len();
            page.entry(position).or_default().push(RemovalRecord {
                tenant_id,
                position,
                timestamp_ns,
                record,
            });
            while bytes > PAGE_BYTES
                && page.len() > 1
                && let Some((last, records)) = page.pop_last()
            {
                (end, bytes) = (last, bytes - size(&records));
            }
            true
        })?;
    }
    Ok(page.into_values().flatten().collect())
}

/// What [`crate::Engine::reapply_erasures`] has removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReappliedRecords {
    /// The number of events for each record.
    pub events: Vec<u64>,
    /// The protected events among them, in the order of their records.
    pub losses: Vec<ProtectedLoss>,
}

/// What the later erasures mean for the records before them.
struct LaterErasures {
    /// The body hashes of the shared blocks that they have redacted.
    hashes: Arc<HashSet<Hash>>,
    /// By tenant and stream, or 0 for all streams: the position of the last closing record.
    closed: HashMap<(u64, u64), u64>,
    /// The requests of which a call's notes are unread.
    unknown: BTreeSet<(u64, Hash)>,
    /// The position of the last record that concerns clients' events. Those that erase a request's
    /// stored subjects remain even among skipped erasures.
    last_position: u64,
}

impl LaterErasures {
    fn of(records: &[RemovalRecord], unread: &[RangeInclusive<u64>]) -> Result<Self, Error> {
        let mut hashes = HashSet::new();
        let mut closed = HashMap::new();
        let mut unknown = BTreeSet::new();
        let mut last_position = 0;
        for stored in records {
            let LedgerEntry::Erase(erase) = decode(stored)? else {
                last_position = stored.position;
                continue;
            };
            if !erase.is_of_requests(stored.tenant_id) {
                last_position = stored.position;
            }
            hashes.extend(erase.shared.iter().map(|block| block.body_hash));
            if erase.is_closing() {
                closed.insert((stored.tenant_id, erase.stream_id), stored.position);
                // A call's last note is the entry before its closing record.
                let is_unread = |position| unread.iter().any(|gap| gap.contains(&position));
                if is_unread(stored.position) || is_unread(stored.position.saturating_sub(1)) {
                    unknown.insert((stored.tenant_id, erase.reference));
                }
            }
        }
        Ok(LaterErasures { hashes: Arc::new(hashes), closed, unknown, last_position })
    }
}

fn decode(stored: &RemovalRecord) -> Result<LedgerEntry, Error> {
    LedgerEntry::decode(&stored.record).map_err(|error| match error.code {
        ErrorCode::VersionMismatch => error,
        _ => Error::new(ErrorCode::Corruption, "a removal record is malformed"),
    })
}

/// See [`crate::Engine::reapply_erasures`].
pub(crate) async fn reapply(
    path: &Arc<RemovalPath>,
    records: &[RemovalRecord],
    later: &LaterChanges,
    unread: &[RangeInclusive<u64>],
) -> Result<ReappliedRecords, Error> {
    let LaterErasures { hashes, closed, unknown, last_position } =
        LaterErasures::of(records, unread)?;
    let mut result = ReappliedRecords::default();
    let mut kept = HashMap::new();
    // The records of one position concern different streams, so they commit together again.
    for entry in records.chunk_by(|a, b| (a.tenant_id, a.position) == (b.tenant_id, b.position)) {
        let RemovalRecord { tenant_id, position, timestamp_ns, .. } = entry[0];
        let is_closed_later = |scope| closed.get(&(tenant_id, scope)) > Some(&position);
        let mut batch = Reapplied { task: Task::local(path, tenant_id), records: Vec::new() };
        let mut events = 0;
        for stored in entry {
            let record = decode(stored)?;
            // A later erasure could not search the expired events.
            let precedes_erasure =
                is_closed_later(0) || record.expired_stream().is_some_and(is_closed_later);
            let is_repeated = precedes_erasure || batch.is_record_needed(&record, &mut kept)?;
            if is_repeated && let Some((stream, expiring)) = batch.expiring(&record)? {
                let stream_id = stream.identity.stream_id;
                let requests = KeptEvents::cached(&mut kept, &path.reads, tenant_id)?;
                let mut selected = later.subjects.selected(stream_id, position..=last_position);
                if let Some(awaited) = requests.by_stream.get(&stream_id) {
                    awaited.ranges().for_each(|range| selected.insert(range));
                }
                let original_count = expiring.count();
                let mut expiry = RepeatedExpiry {
                    later,
                    stream,
                    position,
                    timestamp_ns,
                    last_position,
                    precedes_erasure: precedes_erasure || requests.has_unlisted,
                    selected,
                    expiring,
                };
                result.losses.extend(expiry.spare(&path.reads)?);
                if expiry.expiring.count() < original_count {
                    result.events.push(expiry.commit(path).await?);
                    continue;
                }
            }
            let count = match record {
                LedgerEntry::Erase(erase) => batch.erase(erase, &hashes)?,
                LedgerEntry::Expire(expiry) if is_repeated => batch.expire(&expiry)?,
                LedgerEntry::ExpireRanges(expiry) if is_repeated => batch.expire_ranges(&expiry)?,
                _ => 0,
            };
            result.events.push(count);
            events += count;
        }
        if batch.records.iter().any(|record| matches!(record, LedgerEntry::Erase(_))) {
            kept.remove(&tenant_id);
        }
        batch.commit(position, events).await?;
    }
    for (tenant_id, reference) in unknown {
        interrupt(path, tenant_id, reference).await?;
    }
    Ok(result)
}

/// Leaves a request to an operator. Its records do not show which subjects its calls had, whether
/// those matched, or whether the last search ran.
async fn interrupt(path: &Arc<RemovalPath>, tenant_id: u64, reference: Hash) -> Result<(), Error> {
    if reference == GIVEN_UP_REFERENCE || path.reads.applied.catalogue().tenant(tenant_id).is_none()
    {
        return Ok(());
    }
    let request = records::load(&path.reads, tenant_id, reference)?;
    if !request.exists() || request.filings.iter().any(|filing| filing.is_lost) {
        return Ok(());
    }
    let mut task = Task::local(path, tenant_id);
    let note = task.filing_note(reference, Filing::unknown(u64::from_le_bytes(random()?)));
    task.notes.push(note);
    task.commit_notes().await
}

/// The events that a tenant's erasure requests are waiting for.
#[derive(Default)]
struct KeptEvents {
    by_stream: HashMap<u64, OffsetSet>,
    /// Whether some are not listed, so that any expiry may cover them.
    has_unlisted: bool,
}

impl KeptEvents {
    fn cached<'a>(
        by_tenant: &'a mut HashMap<u64, KeptEvents>,
        reads: &ReadPath,
        tenant_id: u64,
    ) -> Result<&'a KeptEvents, Error> {
        Ok(match by_tenant.entry(tenant_id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(KeptEvents::load(reads, tenant_id)?),
        })
    }

    fn load(reads: &ReadPath, tenant_id: u64) -> Result<KeptEvents, Error> {
        let mut kept = KeptEvents::default();
        let mut requests = records::load_all(reads, tenant_id)?;
        requests.retain(|(hash, _)| *hash != GIVEN_UP_REFERENCE);
        for (_, request) in requests {
            kept.has_unlisted |= request.unsettled_calls() > 0 || request.has_stage(Stage::Erasing);
            for (stream_id, offsets) in &request.kept {
                let all = kept.by_stream.entry(*stream_id).or_default();
                offsets.ranges().for_each(|range| all.insert(range));
            }
        }
        Ok(kept)
    }
}

/// The new records for those of one original entry.
struct Reapplied {
    task: Task,
    records: Vec<LedgerEntry>,
}

impl Reapplied {
    /// The record's stream, if it existed at the restored position.
    fn stream(&self, stream_id: u64, genesis: &Hash) -> Result<Option<Arc<Stream>>, Error> {
        let catalogue = self.task.path.reads.applied.catalogue();
        let requests = catalogue.tenant(self.task.tenant_id).and_then(|t| t.requests.as_ref());
        let requests = requests.filter(|stream| stream.identity.stream_id == stream_id);
        match requests.map_or_else(|| catalogue.client_stream(self.task.tenant_id, stream_id), Ok) {
            // The record removes a tenant that was deleted later, and so has no genesis hash.
            Ok(stream)
                if *genesis == [0; 32] && stream.emptied_below() <= stream.first_offset() =>
            {
                Ok(None)
            }
            Ok(stream) if stream.identity.genesis() != *genesis => Err(foreign(stream)),
            found => Ok(found.ok().cloned()),
        }
    }

    /// The stream of an expiry, and the retained events that its record covers.
    fn expiring(&self, record: &LedgerEntry) -> Result<Option<(Arc<Stream>, OffsetSet)>, Error> {
        let (stream, ranges) = match record {
            LedgerEntry::Expire(it) => (self.stream(it.stream_id, &it.genesis)?, &[][..]),
            LedgerEntry::ExpireRanges(it) => {
                (self.stream(it.stream_id, &it.genesis)?, &it.ranges[..])
            }
            _ => return Ok(None),
        };
        let Some(stream) = stream else { return Ok(None) };
        let mut covered = Vec::from_iter(ranges.iter().map(|it| it.first_offset..it.end_offset));
        if let LedgerEntry::Expire(expiry) = record {
            covered.push(0..expiry.end_offset);
        }
        let mut expiring = OffsetSet::default();
        for offsets in covered {
            let retained = stream.retained(offsets.start..offsets.end.min(stream.head().0));
            retained.ranges().for_each(|range| expiring.insert(range));
        }
        Ok(Some((stream, expiring)))
    }

    fn erase(&mut self, mut erase: Erase, hashes: &Arc<HashSet<Hash>>) -> Result<u64, Error> {
        let (reads, tenant_id) = (&self.task.path.reads, self.task.tenant_id);
        let stream = self.stream(erase.stream_id, &erase.genesis)?;
        if erase.is_closing() {
            let is_live = reads.applied.catalogue().tenant(tenant_id).is_some();
            let request = records::load(reads, tenant_id, erase.reference)?;
            let last = reads.applied.catalogue().removals.requests().last_removal(tenant_id);
            // Without a record, a request for a later stream would not wait for the old backups.
            if stream.is_none() && erase.stream_id != 0 && !request.filings.is_empty() {
                erase = Erase { reference: erase.reference, ..Erase::default() };
            }
            if (stream.is_some() || (erase.stream_id == 0 && is_live))
                && (erase.survivors > 0 || request.needs_closing(&erase, last))
            {
                // Without a filing, no last search will erase the keys of findings. An entry with
                // other records comes from that search, and has erased them itself.
                if request.filings.is_empty() && self.records.is_empty() {
                    let keys = stored_subjects::erase(reads, (tenant_id, erase.reference), &[])?;
                    self.records.extend(keys.into_iter().map(LedgerEntry::Erase));
                }
                self.records.push(LedgerEntry::Erase(erase));
            }
            return Ok(0);
        }
        let Some(stream) = stream else { return Ok(0) };
        let ends = stream.first_offset().max(stream.emptied_below()) + 1..=stream.head().0;
        for range in erase.ranges.iter().filter(|range| ends.contains(&range.end_offset)) {
            if header_before(&reads.loader, &stream, range.end_offset)?.1.chain != range.chain {
                return Err(foreign(&stream));
            }
        }
        let first = ends.start() - 1;
        let offsets =
            erase.ranges.iter().map(|r| r.first_offset.max(first)..r.end_offset).collect();
        let rules = Rules::none(reads.applied.position());
        let mut search = EraseSearch::new(erase.reference, (vec![stream], &[], offsets), rules);
        search.restored_hashes = Some(hashes.clone());
        search.survivors = Some(Default::default());
        let mut events = 0;
        while !search.is_done() {
            for mut record in search.step(&reads.loader)? {
                // A redacted block no longer shows that it had a salt.
                record.unsalted = record.unsalted.min(erase.unsalted);
                events +=
                    record.ranges.iter().map(|it| it.end_offset - it.first_offset).sum::<u64>();
                self.records.push(LedgerEntry::Erase(record));
            }
        }
        self.task.notes.extend(search.take_marks(tenant_id));
        Ok(if erase.is_of_requests(tenant_id) { 0 } else { events })
    }

    /// Whether a record is an expiry that must be repeated although no erasure has followed it.
    fn is_record_needed(
        &self,
        record: &LedgerEntry,
        kept: &mut HashMap<u64, KeptEvents>,
    ) -> Result<bool, Error> {
        match record {
            LedgerEntry::Expire(expiry) => {
                self.is_needed((expiry.stream_id, &expiry.genesis), 0..expiry.end_offset, kept)
            }
            LedgerEntry::ExpireRanges(expiry) => self.are_needed(expiry, kept),
            _ => Ok(false),
        }
    }

    /// Whether an expiry covers events that an erasure kept, or blocks that are already compacted.
    /// `kept` is a cache by tenant.
    fn is_needed(
        &self,
        (stream_id, genesis): (u64, &Hash),
        offsets: Range<u64>,
        kept: &mut HashMap<u64, KeptEvents>,
    ) -> Result<bool, Error> {
        let Some(stream) = self.stream(stream_id, genesis)? else {
            return Ok(false);
        };
        let (reads, tenant_id) = (&self.task.path.reads, self.task.tenant_id);
        let kept = KeptEvents::cached(kept, reads, tenant_id)?;
        let offsets = stream.first_offset().max(offsets.start)..offsets.end;
        let listed = kept.by_stream.get(&stream_id);
        Ok(stream.emptied_below() > stream.first_offset()
            || kept.has_unlisted
            || listed.is_some_and(|listed| listed.within(offsets).next().is_some()))
    }

    /// The same for ranges, whose compacted blocks look like erased ones.
    fn are_needed(
        &self,
        expiry: &ExpireRanges,
        kept: &mut HashMap<u64, KeptEvents>,
    ) -> Result<bool, Error> {
        let Some(stream) = self.stream(expiry.stream_id, &expiry.genesis)? else {
            return Ok(false);
        };
        for range in &expiry.ranges {
            let offsets = range.first_offset..range.end_offset;
            if stream.awaits_record(offsets.clone())
                || self.is_needed((expiry.stream_id, &expiry.genesis), offsets, kept)?
            {
                return Ok(true);
            }
        }
        Ok(stream.emptied_below() > stream.first_offset())
    }

    fn expire_ranges(&mut self, expiry: &ExpireRanges) -> Result<u64, Error> {
        let Some(stream) = self.stream(expiry.stream_id, &expiry.genesis)? else { return Ok(0) };
        let reads = &self.task.path.reads;
        let head = stream.head().0;
        let emptied = stream.emptied_below();
        let mut record = ExpireRanges { ranges: Vec::new(), prefix: None, ..*expiry };
        for range in &expiry.ranges {
            let retained = stream.retained(range.first_offset..range.end_offset.min(head));
            for Range { start: first_offset, end: end_offset } in retained.ranges() {
                let chain = match end_offset <= emptied {
                    true => range.chain,
                    false => header_before(&reads.loader, &stream, end_offset)?.1.chain,
                };
                if end_offset == range.end_offset && chain != range.chain {
                    return Err(foreign(&stream));
                }
                record.ranges.push(ErasedRange { first_offset, end_offset, chain });
            }
        }
        let expiring =
            OffsetSet::from_iter(record.ranges.iter().map(|r| r.first_offset..r.end_offset));
        // The prefix passes only expired events, so it stops at those whose expiry is not repeated.
        let first_offset = stream.first_offset();
        if let Some(prefix) = expiry.prefix {
            let end = prefix_end(&stream, &expiring).min(prefix.end_offset);
            if end > first_offset.max(emptied) {
                record.prefix = Some(expire_record(&reads.loader, &stream, end)?);
            } else if end > first_offset && end == prefix.end_offset {
                record.prefix = Some(Expire { first_offset, ..prefix });
            }
        }
        // The marks of compacted blocks were carried over with the notes.
        if !expiring.is_empty() && !expiring.ranges().any(|range| stream.awaits_record(range)) {
            let found = find_survivors(reads, &stream, &expiring, &mut StepBudget::unlimited())?;
            self.task.survivors.extend(found.map(Arc::new));
        }
        if !record.ranges.is_empty() || record.prefix.is_some() {
            self.records.push(LedgerEntry::ExpireRanges(record));
        }
        Ok(expiring.count())
    }

    fn expire(&mut self, expire: &Expire) -> Result<u64, Error> {
        let Some(stream) = self.stream(expire.stream_id, &expire.genesis)? else { return Ok(0) };
        let (first_offset, end) = (stream.first_offset(), expire.end_offset.min(stream.head().0));
        let (is_whole, is_emptied) = (end == expire.end_offset, end <= stream.emptied_below());
        // Without a chain hash for its end, the stream stays incomplete.
        if end <= first_offset || (is_emptied && !is_whole) {
            return Ok(0);
        }
        let record = match is_emptied {
            true => Expire { first_offset, ..*expire },
            false => expire_record(&self.task.path.reads.loader, &stream, end)?,
        };
        if is_whole && record.chain != expire.chain {
            return Err(foreign(&stream));
        }
        // The marks of emptied blocks were carried over with the notes.
        if end < stream.head().0 && stream.emptied_below() <= first_offset && !stream.is_internal()
        {
            let budget = &mut StepBudget::unlimited();
            let expiring = OffsetSet::from_iter(std::iter::once(first_offset..end));
            let found = find_survivors(&self.task.path.reads, &stream, &expiring, budget)?;
            self.task.survivors.extend(found.map(Arc::new));
        }
        self.records.push(LedgerEntry::Expire(record));
        Ok(stream.count_retained(first_offset..end))
    }

    async fn commit(mut self, position: u64, events: u64) -> Result<(), Error> {
        if self.records.is_empty() {
            return Ok(());
        }
        self.task.begin().await?;
        let audit =
            json!({ "event": "removals_reapplied", "position": position, "events": events });
        let recorded = self.task.record(self.records, Vec::new(), audit).await?;
        recorded.map(drop).ok_or_else(|| Error::invalid("the restored database is already in use"))
    }
}

fn foreign(stream: &Stream) -> Error {
    let name = &stream.identity.name;
    let detail = format!("a removal record of stream {name:?} belongs to another history");
    Error::new(ErrorCode::Corruption, detail)
}

pub(crate) async fn record_skipped(
    path: &Arc<RemovalPath>,
    tenant_id: u64,
    after_position: u64,
    count: u64,
) -> Result<(), Error> {
    let audit =
        json!({ "event": "erasures_skipped", "position": after_position, "records": count });
    let mut task = Task::local(path, tenant_id);
    // Otherwise, the database would finish the erasure that the operator has chosen to undo.
    let open = path.reads.applied.catalogue().removals.requests().open(Some(tenant_id));
    for (_, reference) in open {
        let request = records::find(&path.reads, tenant_id, &reference)?;
        // A request that has done nothing else is withdrawn.
        let is_lost = request.filings.len() > 1 || request.has_kept() || request.has_records();
        for mut filing in request.filings.iter().filter(|it| it.stage() == Stage::Erasing).cloned()
        {
            filing.apply(Transition::Withdrawn { is_lost });
            task.notes.push(task.filing_note(reference_hash(&reference), filing));
        }
    }
    task.record(Vec::new(), Vec::new(), audit).await.map(drop)
}
