//! The erasure requests of all tenants, and which of them an applied entry concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_proof::{Hash, LedgerEntry, reference_hash};

use super::erasure_notes::ErasureNote;
use super::erasure_request::{CallAudit, ErasureRequest, OwnRecord, RequestEvent};
use super::filing::Filing;
use super::group_members::{LEASE, request_timeout};

/// Requests with the hashes of their references.
pub(crate) type RequestList = Vec<(Hash, Arc<ErasureRequest>)>;

/// An `erase` or `expire` record of a tenant's ledger.
pub(crate) struct LedgerRemoval<'a> {
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) record: &'a LedgerEntry,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeletedGroup {
    pub(crate) name: String,
    pub(crate) until_ns: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TenantRequests {
    /// By the hash of the reference.
    pub(super) records: BTreeMap<Hash, Arc<ErasureRequest>>,
    /// See [`OwnRecord`].
    pub(super) last_expiry: u64,
    pub(super) last_erasure: u64,
    /// The records lack the ledger's removals from this position on, because a checkpoint of an
    /// earlier release has only notes and filings. `None` once they are converted.
    pub(super) unconverted_from: Option<u64>,
    /// The groups that were deleted while they had workers, and until when their calls may arrive.
    pub(super) deleted_groups: Vec<DeletedGroup>,
    /// The requests with a filing that is not done.
    open: BTreeSet<Hash>,
    /// The streams and requests that have, or have had, kept events.
    keepers: BTreeSet<(u64, Hash)>,
}

impl TenantRequests {
    /// Adds a record from a checkpoint.
    pub(super) fn insert(&mut self, hash: Hash, request: ErasureRequest) {
        self.keepers.extend(request.kept.keys().map(|stream_id| (*stream_id, hash)));
        self.records.insert(hash, Arc::new(request));
        self.update_open(hash);
    }

    pub(super) fn update_open(&mut self, hash: Hash) {
        if self.records[&hash].has_open_filing() {
            self.open.insert(hash);
        } else {
            self.open.remove(&hash);
        }
    }

    fn apply(&mut self, hash: Hash, position: u64, event: RequestEvent<'_>) {
        Arc::make_mut(self.records.entry(hash).or_default()).apply(position, event);
    }

    fn add_removal(&mut self, tenant_id: u64, removal: &LedgerRemoval<'_>) {
        let position = removal.position;
        match removal.record {
            LedgerEntry::Erase(record) => {
                let is_of_subjects = record.is_of_requests(tenant_id);
                let own = OwnRecord {
                    record,
                    is_of_subjects,
                    timestamp_ns: removal.timestamp_ns,
                    last_expiry: self.last_expiry,
                    last_erasure: self.last_erasure,
                };
                self.apply(record.reference, position, RequestEvent::Recorded(own));
                if !is_of_subjects && !record.is_closing() {
                    self.last_erasure = position;
                }
                let ranges = record.ranges.iter().map(|it| it.first_offset..it.end_offset);
                self.release(position, record.stream_id, &Vec::from_iter(ranges));
            }
            LedgerEntry::Expire(record) => {
                self.last_expiry = position;
                let offsets = record.first_offset..record.end_offset;
                self.release(position, record.stream_id, &[offsets]);
            }
            LedgerEntry::ExpireRanges(record) => {
                self.last_expiry = position;
                let ranges = record.ranges.iter().map(|it| it.first_offset..it.end_offset);
                self.release(position, record.stream_id, &Vec::from_iter(ranges));
            }
            _ => debug_assert!(false, "only removals concern requests"),
        }
    }

    /// Tells the requests that keep events of a stream that some events were removed.
    fn release(&mut self, position: u64, stream_id: u64, ranges: &[Range<u64>]) {
        let keepers = self.keepers.range((stream_id, [0; 32])..=(stream_id, [u8::MAX; 32]));
        for hash in Vec::from_iter(keepers.map(|(_, hash)| *hash)) {
            for offsets in ranges {
                let Some(kept) = self.records[&hash].kept.get(&stream_id) else {
                    self.keepers.remove(&(stream_id, hash));
                    break;
                };
                if kept.within(offsets.clone()).next().is_some() {
                    let offsets = offsets.clone();
                    self.apply(hash, position, RequestEvent::Removed { stream_id, offsets });
                }
            }
        }
    }
}

/// The requests outlive deleted tenants, like the removals.
#[derive(Debug, Default)]
pub(crate) struct ErasureRequests(pub(super) BTreeMap<u64, TenantRequests>);

impl ErasureRequests {
    /// The record as it is, which may await its conversion. `erasure::records` converts it first.
    pub(crate) fn get(&self, tenant_id: u64, hash: &Hash) -> Option<Arc<ErasureRequest>> {
        self.0.get(&tenant_id)?.records.get(hash).cloned()
    }

    pub(crate) fn hashes(&self, tenant_id: u64) -> Vec<Hash> {
        self.0.get(&tenant_id).into_iter().flat_map(|it| it.records.keys().copied()).collect()
    }

    /// The tenants and references of the requests with a filing that is not done, by tenant.
    pub(crate) fn open(&self, only: Option<u64>) -> Vec<(u64, String)> {
        let mut open = Vec::new();
        for (tenant_id, tenant) in self.0.range(only.unwrap_or(0)..=only.unwrap_or(u64::MAX)) {
            let references = tenant.open.iter().map(|hash| tenant.records[hash].reference.clone());
            open.extend(references.map(|reference| (*tenant_id, reference)));
        }
        open
    }

    /// The position of a converted tenant's newest erasure or expiry of clients' events.
    pub(crate) fn last_removal(&self, tenant_id: u64) -> u64 {
        self.0.get(&tenant_id).map_or(0, |tenant| tenant.last_erasure.max(tenant.last_expiry))
    }

    /// The position from which a tenant's ledger has yet to be converted.
    pub(crate) fn unconverted_from(&self, tenant_id: u64) -> Option<u64> {
        self.0.get(&tenant_id)?.unconverted_from
    }

    pub(crate) fn deleted_groups(&self, tenant_id: u64) -> Vec<DeletedGroup> {
        self.0.get(&tenant_id).map(|tenant| tenant.deleted_groups.clone()).unwrap_or_default()
    }

    /// The workers of a deleted group lose their leases without leaving.
    pub(super) fn add_deleted_group(&mut self, tenant_id: u64, name: String, now_ns: u64) {
        let groups = &mut self.0.entry(tenant_id).or_default().deleted_groups;
        groups.retain(|group| group.until_ns > now_ns && group.name != name);
        let until_ns = now_ns + (LEASE + request_timeout()).as_nanos() as u64;
        groups.push(DeletedGroup { name, until_ns });
    }

    pub(super) fn add_note(&mut self, tenant_id: u64, position: u64, note: ErasureNote) {
        let tenant = self.0.entry(tenant_id).or_default();
        let hash = reference_hash(&note.reference);
        let keeping = note.streams.iter().filter(|stream| !stream.kept.is_empty());
        tenant.keepers.extend(keeping.map(|stream| (stream.stream_id, hash)));
        tenant.apply(hash, position, RequestEvent::Noted(note));
    }

    /// A note always creates the request first, unless a restore could not read that note.
    pub(super) fn set_filing(&mut self, tenant_id: u64, hash: Hash, position: u64, filing: Filing) {
        let is_noted = self.get(tenant_id, &hash).is_some_and(|it| it.first_noted_at > 0);
        if is_noted || filing.is_unknown() {
            let tenant = self.0.entry(tenant_id).or_default();
            tenant.apply(hash, position, RequestEvent::Filed(filing));
            tenant.update_open(hash);
        }
    }

    /// Applies a new removal, unless the conversion has yet to apply the earlier ones.
    pub(super) fn add_removal(&mut self, tenant_id: u64, removal: &LedgerRemoval<'_>) {
        let tenant = self.0.entry(tenant_id).or_default();
        if tenant.unconverted_from.is_none() {
            tenant.add_removal(tenant_id, removal);
        }
    }

    /// Applies the removals that a tenant's ledger has at some positions, unless another thread
    /// has done so. `last_removal` is the position of the tenant's newest.
    pub(crate) fn convert_ledger(
        &mut self,
        tenant_id: u64,
        positions: Range<u64>,
        removals: &[LedgerRemoval<'_>],
        last_removal: u64,
    ) {
        let tenant = self.0.entry(tenant_id).or_default();
        if tenant.unconverted_from == Some(positions.start) {
            removals.iter().for_each(|removal| tenant.add_removal(tenant_id, removal));
            tenant.unconverted_from = Some(positions.end).filter(|end| *end <= last_removal);
        }
    }

    /// Applies the audit record of a call, unless another thread has done so. `removed` has the
    /// position, stream and offsets of each later removal of the events that the call kept.
    pub(crate) fn convert_call(
        &mut self,
        (tenant_id, hash): (u64, Hash),
        position: u64,
        audit: &CallAudit,
        removed: Vec<(u64, u64, Range<u64>)>,
    ) {
        if self.get(tenant_id, &hash).is_some_and(|it| it.unconverted.contains(&position)) {
            let tenant = self.0.entry(tenant_id).or_default();
            tenant.keepers.extend(audit.kept.iter().flatten().map(|(id, _)| (*id, hash)));
            tenant.apply(hash, position, RequestEvent::Converted(audit));
            for (position, stream_id, offsets) in removed {
                tenant.apply(hash, position, RequestEvent::Removed { stream_id, offsets });
            }
        }
    }
}
