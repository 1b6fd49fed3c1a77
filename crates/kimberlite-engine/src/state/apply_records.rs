//! Applies the ledger records of an entry before it becomes visible.

use kimberlite_proof::{Expire, LedgerEntry};
use kimberlite_wire::Error;
use kimberlite_wire::stored_block::StoredBlock;

use super::erasure_requests::LedgerRemoval;
use super::ledger::{AppliedRecord, Change};
use super::machine::EngineStateMachine;
use super::retention::{Policy, PolicyScope};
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
            let is_expiry = matches!(record, LedgerEntry::Expire(_));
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
                LedgerEntry::Expire(expire @ Expire { stream_id, end_offset, .. }) => {
                    let advances =
                        catalogue.stream(stream_id).is_some_and(|s| s.first_offset() < end_offset);
                    let next_offset = catalogue.stream(stream_id).map_or(0, |s| s.head().0);
                    catalogue.change_removed(stream_id, |removed| {
                        removed.expire(position, &expire, next_offset)
                    });
                    tails.forget(stream_id, expire.first_offset..end_offset);
                    if let Some(stream) = catalogue.stream(stream_id) {
                        let digest = stream.digest();
                        stream.restore_head(end_offset, expire.chain);
                        self.history_digest ^= digest ^ stream.digest();
                        if advances {
                            catalogue.count_emptied(stream);
                        }
                    }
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
