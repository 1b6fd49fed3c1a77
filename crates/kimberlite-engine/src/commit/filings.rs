//! Sequences the filings of erasure requests, and stores what those requests erase in the end: their
//! subjects, and the keys of findings.

use kimberlite_wire::block::BlockWriter;
use kimberlite_wire::{DataClass, Error, EventBatch};

use super::sequencer::CommitGroup;
use crate::queue::{AppendEvents, FilingBatch};
use crate::state::stream_names::REQUESTS_STREAM;
use crate::state::{Command, Transition};

impl CommitGroup<'_> {
    /// The filing precedes its subjects in the log, so that no stored subject lacks an owner.
    pub(super) fn file(&mut self, tenant_id: u64, batch: &FilingBatch) -> Result<(), Error> {
        self.check_tenant(tenant_id)?;
        batch.notes.iter().for_each(|note| _ = self.push_command(note));
        let reference = batch.reference;
        let Some((subjects, filing)) = batch.subjects.as_ref().zip(batch.filings.first()) else {
            for filing in batch.filings.iter().cloned() {
                self.push_command(&Command::SetFiling { tenant_id, reference, filing });
            }
            return self.audit(tenant_id, &batch.audit);
        };
        let (stream_id, exists) = self.requests_stream(tenant_id);
        let stored_at = self.stream(stream_id).map_or(0, |stream| stream.next_offset);
        let mut filing = filing.clone();
        filing.apply(Transition::Stored { stream_id, offset: stored_at });
        self.push_command(&Command::SetFiling { tenant_id, reference, filing });
        self.store(tenant_id, (stream_id, exists), subjects);
        self.audit(tenant_id, &batch.audit)?;
        // The event has a block of its own, so that its erasure affects no other filing.
        self.finish_append_entry();
        Ok(())
    }

    pub(super) fn store_findings_key(
        &mut self,
        tenant_id: u64,
        event: &EventBatch,
    ) -> Result<(), Error> {
        self.check_tenant(tenant_id)?;
        self.check_space()?;
        // An erasure by an earlier release would keep the key.
        self.push_command(&Command::RequireFormat5);
        let stream = self.requests_stream(tenant_id);
        self.store(tenant_id, stream, event);
        // Keys are recognized by the size of their blocks.
        self.finish_append_entry();
        Ok(())
    }

    /// The id of a tenant's stream `_requests`, and whether it exists yet.
    fn requests_stream(&mut self, tenant_id: u64) -> (u64, bool) {
        let applied = self.catalogue.tenant(tenant_id).and_then(|t| t.requests.as_ref());
        let existing = applied.map(|stream| stream.identity.stream_id);
        let existing =
            existing.or(self.stream_named(tenant_id, REQUESTS_STREAM).map(|s| s.stream_id));
        (existing.unwrap_or_else(|| self.next_stream_id()), existing.is_some())
    }

    fn store(&mut self, tenant_id: u64, (stream_id, exists): (u64, bool), event: &EventBatch) {
        if !exists {
            let (name, data_class) = (REQUESTS_STREAM.to_string(), DataClass::NonPhi);
            let command = Command::CreateStream {
                tenant_id,
                stream_id,
                name: name.clone(),
                data_class,
                hashes_writers: false,
            };
            let position = self.push_command(&command);
            self.stage_stream(tenant_id, stream_id, name, data_class, position);
        }
        // This stages a stream that the group has not used yet.
        self.stream(stream_id);
        self.add_events(stream_id, &AppendEvents::Small(event.clone()), &BlockWriter::Number(0));
        self.bytes += event.payload().len();
    }
}
