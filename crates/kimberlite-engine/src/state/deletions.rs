//! Deleted streams. Only the ledger lists them, so this state does not grow with their number.

use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::Deletion;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::{DataClass, Error, ErrorCode, limit};

use super::catalogue::{Catalogue, DeletionSummary, Tenant};
use super::erasure_notes::ErasedWrites;
use super::former_streams::FormerStream;
use super::retention::{Policy, PolicyScope};
use super::stream::Stream;
use super::stream_names::fold;
use crate::sync::Ordering;

impl Catalogue {
    /// Whether a stream of any tenant was deleted, other than with its tenant.
    pub(crate) fn is_deleted(&self, stream_id: u64) -> bool {
        stream_id <= self.last_stream_id() && self.deleted_ids.contains(stream_id)
    }

    /// The ids of all streams that were created after a tenant, and not deleted one by one.
    pub(crate) fn undeleted_ids_since(&self, tenant_id: u64) -> Result<OffsetSet, Error> {
        let all = self.audit(tenant_id)?.identity.stream_id + 1..self.last_stream_id() + 1;
        let mut ids: OffsetSet = std::iter::once(all.clone()).collect();
        self.deleted_ids.within(all).for_each(|deleted| ids.remove(deleted));
        Ok(ids)
    }

    /// Forgets a stream and returns it. CORRUPTION unless all of its events have expired.
    pub(super) fn delete_stream(
        &mut self,
        tenant_id: u64,
        deletion: &Deletion,
        (position, timestamp_ns): (u64, u64),
    ) -> Result<Arc<Stream>, Error> {
        let Deletion { stream_id, next_offset, .. } = *deletion;
        let invalid = || {
            let detail = format!("entry {position} deletes stream {stream_id}, which is not empty");
            Error::new(ErrorCode::Corruption, detail)
        };
        let stream = self.client_stream(tenant_id, stream_id).map_err(|_| invalid())?.clone();
        if [stream.first_offset(), stream.head().0] != [next_offset; 2] {
            return Err(invalid());
        }
        let erased = self.removals.notes.streams.remove(&stream_id);
        let tenant = self.remove_stream(&stream).ok_or_else(invalid)?;
        let scope = PolicyScope::new(stream_id, "");
        let policy = tenant.retention.policies.get(&scope).copied();
        tenant.remember(&stream, policy.unwrap_or_default(), erased);
        if tenant.retention.has_summary_rules() {
            let name = &stream.identity.name;
            Arc::make_mut(&mut tenant.retention).leave_summary_rule(stream_id, name);
        }
        if policy.is_some() {
            Arc::make_mut(&mut tenant.retention).set_policy(scope, Default::default(), position);
        }
        if next_offset > 0 {
            tenant.emptied.fetch_sub(1, Ordering::Relaxed);
            tenant.changes.remove(&stream);
            tenant.deleted_names.add(&stream.identity.name);
            let (summary, identity) = (&mut tenant.deletions, &stream.identity);
            if summary.last_position == 0 || identity.created_at < summary.first_created_at {
                summary.first_created_at = identity.created_at;
            }
            summary.last_position = position;
            if identity.data_class == DataClass::Phi {
                summary.last_phi_ns = timestamp_ns;
            }
        }
        stream.end(position);
        tenant.changes.subscribers.note_deletion(stream_id, position);
        if let Some(ledger) = self.ledger(tenant_id) {
            ledger.forget(stream_id);
        }
        self.removals.streams.remove(&stream_id);
        self.deleted_ids.insert(stream_id..stream_id + 1);
        self.uses_deletion = true;
        Ok(stream)
    }

    /// Counts a stream if it is emptied. It must not have been before.
    pub(super) fn count_emptied(&self, stream: &Stream) {
        if stream.is_emptied_at(stream.head().0)
            && let Some(tenant) = self.tenant(stream.identity.tenant_id)
        {
            tenant.emptied.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Tenant {
    pub(crate) fn former_stream(&self, name: &str) -> Option<&FormerStream> {
        (!self.former_streams.is_empty()).then(|| self.former_streams.get(&fold(name)))?
    }

    fn remember(&mut self, deleted: &Stream, policy: Policy, erased: Option<ErasedWrites>) {
        let name = fold(&deleted.identity.name);
        let start = deleted.head().0.saturating_sub(limit::IDEMPOTENCY_WINDOW_EVENTS);
        let earlier = self.former_streams.remove(&name).filter(|_| start == 0);
        let mut former = FormerStream { policy, ..earlier.unwrap_or_default() };
        former.erased.extend(erased.filter(|erased| erased.ids_end > start));
        if policy != Policy::default() || !former.erased.is_empty() {
            self.former_streams.insert(name, former);
        }
    }
}

pub(super) fn encode(catalogue: &Catalogue, out: &mut Vec<u8>) {
    if !catalogue.uses_deletion {
        return;
    }
    catalogue.deleted_ids.put(out);
    for tenant in catalogue.tenant_ids().into_iter().filter_map(|id| catalogue.tenant(id)) {
        let DeletionSummary { first_created_at, last_position, last_phi_ns } = tenant.deletions;
        let last_event = tenant.changes.last_deleted.load(Ordering::SeqCst);
        [first_created_at, last_position, last_phi_ns, last_event].iter().for_each(|n| n.put(out));
        tenant.retention.policies.values().for_each(|policy| policy.delete_empty.put(out));
    }
}

pub(super) fn decode(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    (catalogue.uses_deletion, catalogue.deleted_ids) = (true, Field::take(reader)?);
    for tenant_id in catalogue.tenant_ids() {
        let Some(tenant) = catalogue.live_mut(tenant_id) else { continue };
        tenant.deletions = DeletionSummary {
            first_created_at: u64::take(reader)?,
            last_position: u64::take(reader)?,
            last_phi_ns: u64::take(reader)?,
        };
        tenant.changes.last_deleted.store(u64::take(reader)?, Ordering::SeqCst);
        if tenant.deletions.last_position > 0 {
            // The checkpoints of earlier releases lack the section with the names.
            tenant.deleted_names.add("");
        }
        for policy in Arc::make_mut(&mut tenant.retention).policies.values_mut() {
            policy.delete_empty = bool::take(reader)?;
        }
    }
    Ok(())
}

pub(super) fn encode_names(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for tenant_id in catalogue.tenant_ids() {
        if let Some(tenant) = catalogue.tenant(tenant_id).filter(|t| !t.deleted_names.is_empty()) {
            tenant_id.put(out);
            tenant.deleted_names.put(out);
        }
    }
}

pub(super) fn decode_names(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let tenant = catalogue.live_mut(u64::take(reader)?);
        tenant.ok_or(DecodeError::new("has deleted streams of an unknown tenant"))?.deleted_names =
            Field::take(reader)?;
    }
    Ok(())
}

pub(super) fn encode_former(catalogue: &Catalogue, out: &mut Vec<u8>) {
    for tenant_id in catalogue.tenant_ids() {
        for (name, former) in catalogue.tenant(tenant_id).iter().flat_map(|t| &t.former_streams) {
            tenant_id.put(out);
            name.put(out);
            former.put(out);
        }
    }
}

pub(super) fn decode_former(
    catalogue: &mut Catalogue,
    reader: &mut Reader<'_>,
) -> Result<(), DecodeError> {
    while !reader.is_empty() {
        let tenant = catalogue.live_mut(u64::take(reader)?);
        let tenant = tenant.ok_or(DecodeError::new("has a deleted stream of an unknown tenant"))?;
        tenant.former_streams.insert(Field::take(reader)?, Field::take(reader)?);
    }
    Ok(())
}
