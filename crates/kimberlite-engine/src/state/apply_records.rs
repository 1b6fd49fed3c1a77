//! Applies the ledger records of an entry before it becomes visible.

use kimberlite_proof::LedgerEntry;
use kimberlite_wire::Error;
use kimberlite_wire::stored_block::StoredBlock;

use super::catalogue::Catalogue;
use super::erasure_requests::LedgerRemoval;
use super::ledger::{AppliedRecord, Change};
use super::machine::EngineStateMachine;
use super::retention::{Policy, PolicyScope};
use super::tail_cache::TailCache;
use crate::sync::lock;

impl EngineStateMachine {
    /// Notes blocks whose removal records are still to come.
    pub(super) fn note_compacted(&mut self, blocks: &[StoredBlock<'_>]) {
        let mut catalogue = self.applied.catalogue_mut();
        catalogue.has_format_2 = true;
        for block in blocks {
            let header = &block.header;
            catalogue.change_removed(header.stream_id, |removed| match header.is_expired() {
                true => removed.unrecorded_expired.insert(header.first_offset..header.end_offset()),
                false => {
                    block.erased().into_iter().for_each(|r| removed.unrecorded_erased.insert(r))
                }
            });
        }
    }

    pub(super) fn apply_records(&mut self, records: Vec<AppliedRecord>) -> Result<(), Error> {
        let mut catalogue = self.applied.catalogue_mut();
        let mut tails = lock(&self.applied.tails);
        let mut has_removal = false;
        for AppliedRecord { tenant_id, index, position, timestamp_ns, record } in records {
            let record = match record {
                Change::Entry(entry) => entry,
                Change::Move(step, ledger) => {
                    catalogue.moves.apply(tenant_id, *step, ledger);
                    continue;
                }
            };
            let is_expiry = record.is_expiry();
            if is_expiry || matches!(record, LedgerEntry::Erase(_)) {
                if catalogue.removals.last_of(tenant_id).any < position {
                    self.producers.forget_digests(tenant_id);
                    catalogue.release_usage(tenant_id);
                    if let Some(tenant) = catalogue.tenant(tenant_id) {
                        tenant.changes.subscribers.note_removal(position);
                    }
                }
                has_removal = true;
                catalogue.removals.note_record(tenant_id, position, is_expiry);
                let removal = LedgerRemoval { position, timestamp_ns, record: &record };
                catalogue.removals.requests().add_removal(tenant_id, &removal);
            }
            let delete_empty = matches!(record, LedgerEntry::DeletingPolicy(_));
            catalogue.uses_deletion |= delete_empty;
            match record {
                LedgerEntry::Policy(record) | LedgerEntry::DeletingPolicy(record) => {
                    let scope = PolicyScope::new(record.stream_id, &record.prefix);
                    let policy = Policy {
                        keep_for_ms: record.keep_for_ms,
                        locked: record.locked,
                        expire_after_ms: record.expire_after_ms,
                        whole_stream: record.whole_stream,
                        pack_blocks: record.pack_blocks,
                        delete_empty,
                    };
                    let retention = catalogue.retention_mut(tenant_id)?;
                    retention.note_change(scope.clone(), timestamp_ns);
                    retention.set_policy(scope, policy, position);
                }
                LedgerEntry::Erase(erase) if !erase.is_closing() => {
                    let has_marks = catalogue.has_format_5;
                    catalogue.change_removed(erase.stream_id, |removed| {
                        removed.erase(index, position, &erase, has_marks)
                    });
                    for range in &erase.ranges {
                        tails.forget(erase.stream_id, range.first_offset..range.end_offset);
                    }
                }
                LedgerEntry::Expire(_) | LedgerEntry::ExpireRanges(_) => {
                    self.history_digest ^=
                        apply_expiry(&mut catalogue, &mut tails, position, &record);
                }
                LedgerEntry::Delete(deletion) => {
                    let stream =
                        catalogue.delete_stream(tenant_id, &deletion, (position, timestamp_ns))?;
                    self.history_digest ^= stream.digest();
                    self.changed.push(stream);
                }
                LedgerEntry::Migration(_) => catalogue.seal_migration(position, timestamp_ns)?,
                LedgerEntry::Restore(_) => {
                    // The copy of a frozen tenant cannot have lost a hold.
                    if catalogue.moves.check(tenant_id).is_ok() {
                        catalogue.suspend_expiry(tenant_id);
                    }
                    catalogue.removals.backups.end_at(position);
                }
                LedgerEntry::Erase(_) | LedgerEntry::Head(_) => {}
            }
        }
        if has_removal {
            self.applied.block_cache.clear();
        }
        Ok(())
    }
}

/// Returns the bits of the history digest that the expiry flips.
fn apply_expiry(
    catalogue: &mut Catalogue,
    tails: &mut TailCache,
    position: u64,
    record: &LedgerEntry,
) -> u64 {
    let Some(stream_id) = record.expired_stream() else { return 0 };
    let stream = catalogue.stream(stream_id).cloned();
    let first_offset = stream.as_ref().map_or(0, |stream| stream.first_offset());
    let next_offset = stream.as_ref().map_or(0, |stream| stream.head().0);
    if let LedgerEntry::ExpireRanges(expiry) = record {
        catalogue.change_removed(stream_id, |it| it.expire_ranges(position, expiry, next_offset));
        for range in &expiry.ranges {
            tails.forget(stream_id, range.first_offset..range.end_offset);
        }
    } else if let LedgerEntry::Expire(expire) = record {
        catalogue.change_removed(stream_id, |it| it.expire(position, expire, next_offset));
        tails.forget(stream_id, expire.first_offset..expire.end_offset);
    }
    let Some((stream, prefix)) = stream.zip(record.expired_prefix()) else { return 0 };
    let digest = stream.digest();
    stream.restore_head(prefix.end_offset, prefix.chain);
    if first_offset < prefix.end_offset {
        catalogue.count_emptied(&stream);
    }
    digest ^ stream.digest()
}
