//! Sequences a migration's entries. No operation leads here, so no request can supply a time.

use kimberlite_proof::{LedgerEntry, Migration};
use kimberlite_wire::block::BlockWriter;
use kimberlite_wire::{DataClass, Error, ErrorCode, EventBatch, Response};
use serde_json::json;

use super::committer::Committer;
use super::sequencer::CommitGroup;
use super::{bodies, salts};
use crate::caller::Caller;
use crate::state::Command;

/// A stream of a migration.
#[derive(Debug)]
pub(crate) struct PastStream {
    pub(crate) name: String,
    pub(crate) data_class: DataClass,
    /// `None` until the stream is created.
    pub(crate) stream_id: Option<u64>,
}

/// One validated event.
#[derive(Debug)]
pub(crate) struct PastEvent {
    /// An index into [`PastHistory::streams`].
    pub(crate) stream: usize,
    pub(crate) timestamp_ns: u64,
    pub(crate) event: EventBatch,
}

/// The streams of a migration, and its unwritten events in time order.
#[derive(Debug)]
pub(crate) struct PastHistory {
    pub(crate) caller: Caller,
    pub(crate) hashes_writers: bool,
    pub(crate) streams: Vec<PastStream>,
    pub(crate) events: Vec<PastEvent>,
}

impl Committer {
    /// Writes the events as one group, with an entry for each distinct time. `now_ns` is the real
    /// time. After an error, the ids of the streams are unreliable.
    pub(crate) fn write_history(
        &mut self,
        history: &mut PastHistory,
        now_ns: u64,
    ) -> Result<(), Error> {
        let PastHistory { caller, hashes_writers, streams, events } = history;
        let Some(first) = events.first() else { return Ok(()) };
        let writer = BlockWriter::Field(salts::trailer(caller.origin()));
        self.commit_supplied(first.timestamp_ns, |group| {
            let tenant_id = caller.tenant_id();
            if group.catalogue.migration.is_none() {
                group.push_command(&Command::StartMigration { tenant_id, started_ns: now_ns });
            }
            group.create_tenant(None, tenant_id)?;
            for simultaneous in events.chunk_by(|a, b| a.timestamp_ns == b.timestamp_ns) {
                group.supply_time(simultaneous[0].timestamp_ns);
                // A creation ends the entry, and would separate the events of a transfer.
                for event in simultaneous {
                    group.create_past_stream(
                        caller,
                        &mut streams[event.stream],
                        *hashes_writers,
                    )?;
                }
                group.entry_index();
                for event in simultaneous {
                    group.add_past_event(&streams[event.stream], event, &writer)?;
                }
            }
            Ok(())
        })?;
        events.clear();
        Ok(())
    }

    /// Ends the migration. A single entry has its records and moves the log to the real time, so
    /// a crash leaves it either sealed or open for more events.
    pub(crate) fn seal_history(&mut self, caller: &Caller, record: Migration) -> Result<(), Error> {
        let log_ns = self.decider.machine.applied.last_timestamp_ns();
        let Migration { events, first_ns, last_ns, started_ns, sealed_ns } = record;
        self.commit_supplied(log_ns, |group| {
            let tenant_id = caller.tenant_id();
            group.ledger(tenant_id, &[])?;
            group.entry_index();
            group.supply_time(sealed_ns);
            group.ledger(tenant_id, &[LedgerEntry::Migration(record)])?;
            let fields = json!({
                "events": events,
                "first_ns": first_ns,
                "last_ns": last_ns,
                "started_ns": started_ns,
            });
            group.audit_command("migration_sealed", caller, tenant_id, fields)
        })
    }
}

impl CommitGroup<'_> {
    fn create_past_stream(
        &mut self,
        caller: &Caller,
        stream: &mut PastStream,
        hashes_writers: bool,
    ) -> Result<(), Error> {
        if stream.stream_id.is_none()
            && let Response::CreateStream(created) =
                self.create_stream(caller, &stream.name, stream.data_class, hashes_writers)?
        {
            stream.stream_id = Some(created.stream_id);
        }
        Ok(())
    }

    /// Each event gets its own salted block, which suits every setting for removal and signing.
    fn add_past_event(
        &mut self,
        stream: &PastStream,
        event: &PastEvent,
        writer: &BlockWriter,
    ) -> Result<(), Error> {
        let Some(stream_id) = stream.stream_id.filter(|id| self.stream(*id).is_some()) else {
            let detail = format!("the migration has not created the stream {:?}", stream.name);
            return Err(Error::new(ErrorCode::Internal, detail));
        };
        self.add_events(stream_id, &bodies::hashed(vec![event.event.clone()], writer), writer);
        Ok(())
    }
}
