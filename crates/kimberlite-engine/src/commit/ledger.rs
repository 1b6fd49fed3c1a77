//! Sequences the records of ledgers.

use kimberlite_proof::{Head, LedgerEntry, Restore};
use kimberlite_wire::block::{BlockWriter, genesis};
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, NewEvent};

use super::bodies::SHARED_BODY_BYTES;
use super::sequencer::CommitGroup;
use super::staged::StagedStream;
use crate::queue::AppendEvents;
use crate::state::stream_names::LEDGER_STREAM;
use crate::state::{Command, DELETION_TYPE, REMOVAL_TYPE, RecordKey};

impl CommitGroup<'_> {
    /// Adds records to the ledger of an existing or deleted tenant, creating the ledger on first
    /// use. They share one entry with each other and with a following [`CommitGroup::audit`].
    pub(super) fn ledger(&mut self, tenant_id: u64, records: &[LedgerEntry]) -> Result<(), Error> {
        if records.is_empty() {
            return self.open_ledger(tenant_id).map(drop);
        }
        let events = records.iter().map(to_event).collect::<Result<Vec<_>, _>>()?;
        self.add_to_ledger(tenant_id, &events)
    }

    /// Like [`CommitGroup::ledger`], for encoded records.
    pub(super) fn add_to_ledger(
        &mut self,
        tenant_id: u64,
        events: &[NewEvent],
    ) -> Result<(), Error> {
        let batch = EventBatch::from_events(events)?;
        self.check_space()?;
        let stream_id = self.open_ledger(tenant_id)?;
        self.entry_index();
        // A lookup reads whole blocks, so they are kept small.
        for part in batch.split(SHARED_BODY_BYTES) {
            self.add_events(stream_id, &AppendEvents::Small(part), &BlockWriter::Number(0));
        }
        self.bytes += batch.payload().len();
        Ok(())
    }

    /// Stages the tenant's ledger stream and returns its id.
    fn open_ledger(&mut self, tenant_id: u64) -> Result<u64, Error> {
        let applied = self.catalogue.ledger(tenant_id).map(|l| l.stream.identity.stream_id);
        if let Some(stream_id) = applied.or(self.staged.ledgers.get(&tenant_id).copied()) {
            self.stream(stream_id);
            return Ok(stream_id);
        }
        if !self.staged.tenants.contains_key(&tenant_id) {
            self.catalogue.audit(tenant_id)?;
        }
        self.check_space()?;
        let stream_id = self.next_stream_id();
        self.push_command(&Command::CreateLedger { tenant_id, stream_id });
        let head = (0, genesis(tenant_id, stream_id, LEDGER_STREAM, DataClass::NonPhi));
        let stream = StagedStream::new(tenant_id, stream_id, true, DataClass::NonPhi, head);
        self.staged.streams.insert(stream_id, stream);
        self.staged.ledgers.insert(tenant_id, stream_id);
        Ok(stream_id)
    }

    /// Skips the heads that a concurrent call has overtaken, so each stream's heads always ascend.
    pub(super) fn add_heads(&mut self, tenant_id: u64, heads: &[Head]) -> Result<(), Error> {
        let ledger = self.catalogue.ledger(tenant_id);
        let is_new = |head: &&Head| {
            let staged = self.staged.covered.get(&head.stream_id).copied();
            let covered = staged.or_else(|| ledger.map(|ledger| ledger.covered(head.stream_id)));
            head.next_offset > covered.unwrap_or(0) && !self.is_deleted(head.stream_id)
        };
        let new: Vec<&Head> = heads.iter().filter(is_new).collect();
        self.ledger(tenant_id, &Vec::from_iter(new.iter().map(|head| LedgerEntry::Head(**head))))?;
        self.staged.covered.extend(new.iter().map(|head| (head.stream_id, head.next_offset)));
        Ok(())
    }

    pub(super) fn add_restore(
        &mut self,
        tenant_id: u64,
        previous_log_id: [u8; 16],
    ) -> Result<(), Error> {
        let stream_id = self.open_ledger(tenant_id)?;
        let tree_size = self.stream(stream_id).map_or(0, |stream| stream.next_offset);
        self.ledger(tenant_id, &[LedgerEntry::Restore(Restore { previous_log_id, tree_size })])
    }
}

fn to_event(record: &LedgerEntry) -> Result<NewEvent, Error> {
    let mut event = NewEvent::new(record.encode());
    // Once committed, a record that cannot be decoded would make the log unreadable.
    LedgerEntry::decode(&event.data).map_err(|e| Error::new(ErrorCode::Internal, e.detail))?;
    event.subject = RecordKey::of(record).map(RecordKey::subject);
    event.event_type = match record {
        LedgerEntry::Erase(_) | LedgerEntry::Expire(_) | LedgerEntry::ExpireRanges(_) => {
            Some(REMOVAL_TYPE.to_string())
        }
        LedgerEntry::Delete(_) => Some(DELETION_TYPE.to_string()),
        _ => None,
    };
    Ok(event)
}
