//! Applies entries of the log to the state: the same code at recovery as while the database runs.

use std::sync::{Arc, PoisonError};

use kimberlite_log::{EntryKind, LogIndex, RequestRow, SequencerPosition};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader};
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use super::applied::AppliedState;
use super::cluster_history::ClusterHistory;
use super::command::Command;
use super::producers::Producers;
use super::quota::block_usage;
use super::stream::{Stream, StreamIdentity};
use super::stream_changes::StreamChanges;
use super::stream_names::LEDGER_STREAM;
use super::time_doubts;
use super::worker_group::WorkerGroup;
use crate::options::RecoveryProgress;
use crate::sync::{Ordering, lock};

/// An entry from the log, at recovery or just committed.
pub(crate) struct EntryToApply<'a, R> {
    pub(crate) kind: EntryKind,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) epoch: u64,
    pub(crate) ordinal: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) rows: R,
    pub(crate) command: &'a [u8],
    pub(crate) blocks: &'a [u8],
    pub(crate) segment: u64,
    /// The byte of the segment's file at which the first block begins.
    pub(crate) blocks_start: u64,
}

/// The state with everything that only its one writer needs: recovery, and then the committer.
#[derive(Debug)]
pub(crate) struct EngineStateMachine {
    pub(crate) applied: Arc<AppliedState>,
    pub(crate) producers: Producers,
    pub(crate) sequence: SequencerPosition,
    /// `None` on a single node, which refuses the log of a cluster.
    pub(crate) cluster: Option<ClusterHistory>,
    /// How many streams a tenant may have besides its audit stream. It limits new streams only:
    /// what the log holds is applied whatever the limit is now.
    pub(crate) streams_per_tenant: u64,
    /// The catalogue's history digest, maintained incrementally.
    pub(crate) history_digest: u64,
    /// A member that has not announced format 5. It restricts only the leader's decisions.
    pub(crate) outdated_member: Option<String>,
    /// Receives the progress of the replay that opens the log.
    pub(crate) recovery: Arc<RecoveryProgress>,
    /// Whether a reader or group has changed since the last publication.
    has_changed_readers: bool,
    /// The streams with new blocks whose waiters were not woken yet.
    pub(super) changed: Vec<Arc<Stream>>,
    /// The same for their tenants.
    changed_tenants: Vec<Arc<StreamChanges>>,
}

impl EngineStateMachine {
    pub(crate) fn new(applied: Arc<AppliedState>) -> EngineStateMachine {
        EngineStateMachine {
            applied,
            producers: Producers::default(),
            sequence: SequencerPosition::default(),
            cluster: None,
            streams_per_tenant: u64::MAX,
            history_digest: 0,
            outdated_member: None,
            recovery: Arc::default(),
            has_changed_readers: false,
            changed: Vec::new(),
            changed_tenants: Vec::new(),
        }
    }

    pub(crate) fn of_member(applied: Arc<AppliedState>) -> EngineStateMachine {
        let cluster = Some(ClusterHistory::default());
        EngineStateMachine { cluster, ..EngineStateMachine::new(applied) }
    }

    /// Applies one entry, which [`EngineStateMachine::publish`] makes visible. An error means that
    /// the log holds what no sequencer writes: CORRUPTION, VERSION_MISMATCH, or STORAGE for the
    /// log of a cluster.
    pub(crate) fn apply<R>(&mut self, entry: EntryToApply<'_, R>) -> Result<(), Error>
    where
        R: Iterator<Item = RequestRow>,
    {
        let EntryToApply { index, timestamp_ns, .. } = entry;
        let mut times = self.applied.times.write().unwrap_or_else(PoisonError::into_inner);
        let (last_index, last_ns) = (times.last_index(), times.last_ns());
        if index != last_index + 1 || last_ns > timestamp_ns {
            let detail = format!(
                "entry {index} with the time {timestamp_ns} ns follows entry {last_index} with \
                 {last_ns} ns"
            );
            return Err(Error::new(ErrorCode::Corruption, detail));
        }
        times.push(index, timestamp_ns, entry.segment);
        drop(times);
        time_doubts::note_step(&self.applied, last_ns..timestamp_ns);
        if let Some(cluster) = &mut self.cluster {
            cluster.note_term(entry.term, index);
            if entry.kind == EntryKind::Membership {
                cluster.membership = Some((index, entry.command.to_vec()));
                return Ok(());
            }
        }
        if !self.sequence.admit(entry.kind, index, entry.epoch, entry.ordinal) {
            tracing::warn!(index, epoch = entry.epoch, ordinal = entry.ordinal, "a void entry");
            return Ok(());
        }
        match entry.kind {
            EntryKind::Command => self.apply_command(entry.command, index, timestamp_ns),
            EntryKind::Append => self.apply_append(entry),
            EntryKind::Membership => {
                let detail = format!(
                    "this log belongs to a cluster (entry {index} names its members); opened \
                     standalone, it would diverge from the other members, so connect to the \
                     cluster instead"
                );
                Err(Error::new(ErrorCode::Storage, detail))
            }
            EntryKind::Begin if self.cluster.is_some() => {
                // A new leader does not know which leases the last one has renewed.
                self.applied.catalogue().readers().for_each(|(.., reader)| reader.renew_lease());
                Ok(())
            }
            EntryKind::Blank | EntryKind::Begin | EntryKind::Time => Ok(()),
        }
    }

    /// Forgets which streams have changed, at recovery, when nobody waits for them.
    pub(super) fn forget_changed(&mut self) {
        self.changed.clear();
        self.changed_tenants.clear();
    }

    /// Makes everything up to a position visible, and wakes those who wait for it.
    pub(crate) fn publish(&mut self, position: u64) {
        self.applied.publish(position);
        if std::mem::take(&mut self.has_changed_readers) {
            self.applied.reader_waiters.wake_all();
        }
        self.changed.drain(..).for_each(|stream| stream.waiters.wake_all());
        self.changed_tenants.drain(..).for_each(|changes| changes.subscribers.wake_matched());
    }

    fn apply_append<R>(&mut self, entry: EntryToApply<'_, R>) -> Result<(), Error>
    where
        R: Iterator<Item = RequestRow>,
    {
        for row in entry.rows.filter(|row| row.producer_id != 0) {
            self.producers.record(&row, entry.index, entry.timestamp_ns);
        }
        let catalogue = self.applied.catalogue();
        let mut tails = lock(&self.applied.tails);
        let (mut at, mut records, mut compacted) = (0, Vec::new(), Vec::new());
        while entry.blocks.len() - at >= BLOCK_HEADER_BYTES {
            let header = BlockHeader::decode(&entry.blocks[at..])?;
            let stream = catalogue.stream(header.stream_id).ok_or_else(|| {
                let (index, stream_id) = (entry.index, header.stream_id);
                let detail =
                    format!("entry {index} appends to stream {stream_id}, which does not exist");
                Error::new(ErrorCode::Corruption, detail)
            })?;
            let start = entry.blocks_start + at as u64;
            let added = stream.add(&header, entry.index, entry.segment, start)?;
            if added.is_first_in_segment {
                let mut by_segment = lock(&self.applied.streams_by_segment);
                by_segment.entry(entry.segment).or_default().push(stream.clone());
            }
            tails.add_block(&header, &entry.blocks[at..]);
            if !stream.is_internal() {
                self.applied.block_cache.add((entry.segment, start), &header, &entry.blocks[at..]);
            }
            if header.is_compacted() {
                compacted.push(StoredBlock::parse(&entry.blocks[at..])?);
            }
            self.history_digest ^= added.digest_change;
            if stream.is_ledger()
                && let Some(ledger) = catalogue.ledger(stream.identity.tenant_id)
            {
                records.extend(ledger.apply(&entry.blocks[at..], entry.index)?);
            }
            if let Some(tenant) = catalogue.tenant(stream.identity.tenant_id) {
                if stream.is_emptied_at(header.first_offset) {
                    tenant.emptied.fetch_sub(1, Ordering::Relaxed);
                }
                if let Some(quota) = tenant.metered.as_ref().filter(|_| !stream.is_internal()) {
                    quota.add(block_usage(header.body_len as usize, header.count));
                }
                if added.previous_index != entry.index && !stream.is_internal() {
                    tenant.changes.note(stream, added.previous_index, entry.index);
                }
                tenant.changes.subscribers.note(
                    stream,
                    (&header, &entry.blocks[at..]),
                    entry.index,
                );
                if !self.changed_tenants.last().is_some_and(|c| Arc::ptr_eq(c, &tenant.changes)) {
                    self.changed_tenants.push(tenant.changes.clone());
                }
            }
            if !self.changed.last().is_some_and(|last| Arc::ptr_eq(last, stream)) {
                self.changed.push(stream.clone());
            }
            at = (at + header.block_len()).min(entry.blocks.len());
        }
        drop((tails, catalogue));
        if !compacted.is_empty() {
            self.note_compacted(&compacted);
        }
        if records.is_empty() { Ok(()) } else { self.apply_records(records) }
    }

    fn apply_command(&mut self, body: &[u8], index: u64, timestamp_ns: u64) -> Result<(), Error> {
        let command = Command::decode(body)?;
        let mut catalogue = self.applied.catalogue_mut();
        catalogue.has_format_2 |= Command::is_format_2(body);
        catalogue.has_format_6 |= Command::is_format_6(body);
        if Command::is_format_5(body) && !std::mem::replace(&mut catalogue.has_format_5, true) {
            self.applied.index.get().into_iter().for_each(LogIndex::exclude_earlier_releases);
        }
        match command {
            Command::CreateTenant { tenant_id, audit_stream_id } => {
                catalogue.create_tenant(tenant_id, audit_stream_id, timestamp_ns, index);
            }
            Command::DeleteTenant { tenant_id } => {
                let tenant = catalogue.tenant(tenant_id);
                let streams = tenant.map(|it| it.streams_after(0).chain(&it.requests));
                streams.into_iter().flatten().for_each(|s| self.history_digest ^= s.digest());
                catalogue.delete_tenant(tenant_id, index);
                self.producers.delete_tenant(tenant_id);
                self.applied.block_cache.clear();
            }
            Command::CreateStream { tenant_id, stream_id, name, data_class, hashes_writers } => {
                if hashes_writers {
                    catalogue.hashed_writers.insert(stream_id..stream_id.saturating_add(1));
                }
                catalogue.create_stream(StreamIdentity {
                    stream_id,
                    tenant_id,
                    name,
                    data_class,
                    created_ns: timestamp_ns,
                    created_at: index,
                })?;
            }
            Command::CreateLedger { tenant_id, stream_id } => {
                catalogue.create_stream(StreamIdentity {
                    stream_id,
                    tenant_id,
                    name: LEDGER_STREAM.to_string(),
                    data_class: DataClass::NonPhi,
                    created_ns: timestamp_ns,
                    created_at: index,
                })?;
            }
            Command::OpenProducer { producer_id, tenant_id, principal } => {
                self.producers.open(producer_id, tenant_id, principal, timestamp_ns);
            }
            Command::SetHold { tenant_id, name, hold } => {
                catalogue.retention_mut(tenant_id)?.set_hold(name, hold, index);
            }
            Command::StartMigration { tenant_id, started_ns } => {
                catalogue.start_migration(tenant_id, started_ns);
            }
            Command::ResumeExpiry { tenant_id } => {
                catalogue.retention_mut(tenant_id)?.pause = None;
            }
            Command::ConfirmClock { tenant_id, clock_ns } => {
                catalogue.confirm_clock(tenant_id, clock_ns)?;
            }
            Command::NoteErasure { tenant_id, note } => {
                catalogue.removals.add_note(tenant_id, index, note);
            }
            Command::SetFiling { tenant_id, reference, filing } => {
                catalogue.removals.requests().set_filing(tenant_id, reference, index, filing);
            }
            Command::ChangeQuota { tenant_id, change } => {
                catalogue.change_quota(tenant_id, change, index);
            }
            Command::MarkGaps { marks, .. } => {
                if let Some(end) = catalogue.stream(marks.stream_id).map(|stream| stream.head().0) {
                    catalogue.change_removed(marks.stream_id, |it| it.gaps.mark(&marks, end));
                }
            }
            Command::MarkExpiries { notes, .. } => {
                for note in notes {
                    let stream_id = note.stream_id;
                    if let Some(end) = catalogue.stream(stream_id).map(|stream| stream.head().0) {
                        catalogue.change_removed(stream_id, |it| it.gaps.expiry.note(note, end));
                    }
                }
            }
            Command::MarkInterruptions { notes, .. } => {
                for note in notes {
                    let id = note.stream_id;
                    if let Some(end) = catalogue.stream(id).map(|stream| stream.head().0) {
                        catalogue.change_removed(id, |it| it.gaps.interruptions.note(note, end));
                    }
                }
            }
            Command::RegisterSummaries { stream_id, types, .. } => {
                if catalogue.stream(stream_id).is_some() {
                    catalogue.summaries.add(stream_id, &types, index);
                }
            }
            Command::SetSummaryRule { tenant_id, scope, rule } => {
                let retention = catalogue.retention_mut(tenant_id)?;
                retention.note_change(scope.clone(), timestamp_ns);
                retention.set_summary_rule(scope, rule, index);
            }
            Command::SetBackup(backup) => catalogue.removals.backups.set(backup),
            Command::RequireFormat5 | Command::RequireFormat6 => {}
            Command::ExpireProducers { producer_ids } => self.producers.expire(&producer_ids),
            Command::NumberPrincipal { principal } => catalogue.principals.add(&principal),
            Command::NamePrincipal { number, principal } => {
                catalogue.principals.fill(number, &principal);
                catalogue.moves.is_used = true;
            }
            Command::SetGroup { tenant_id, name, record, changes } => {
                self.has_changed_readers = true;
                if !catalogue.set_group(tenant_id, name, record, changes) {
                    let detail = format!("entry {index} has a worker group of an unknown tenant");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                }
            }
            Command::AdvanceGroup(advance) => {
                self.has_changed_readers = true;
                let id = (advance.tenant_id, advance.group_id);
                if !catalogue.change_group(id, |group| group.advance(&advance)) {
                    let detail = format!("entry {index} advances an unknown worker group");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                }
            }
            Command::SetView { tenant_id, view } => {
                let Some(views) = catalogue.views_mut(tenant_id) else {
                    let detail = format!("entry {index} has a view of an unknown tenant");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                };
                views.set(view);
            }
            Command::SetIndex { tenant_id, index: declared, is_dropped } => {
                if declared.unique.is_some() {
                    self.applied.has_unique_indexes.store(true, Ordering::SeqCst);
                }
                let stream = catalogue.tenant(tenant_id).and_then(|t| t.by_name(&declared.streams));
                if let Some(stream) = stream.filter(|_| is_dropped) {
                    let claims = &mut lock(&self.applied.tails).claims;
                    claims.retire_first_owners(stream.identity.stream_id, Some(&declared.path));
                }
                if !catalogue.set_index(tenant_id, declared, is_dropped) {
                    let detail = format!("entry {index} has an index of an unknown tenant");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                }
            }
            Command::ReleaseValues { tenant_id, releases } => {
                catalogue.release_values(tenant_id, &releases);
            }
            Command::SetAppendRule { tenant_id, rule } => {
                if !catalogue.set_append_rule(tenant_id, rule) {
                    let detail = format!("entry {index} has an append rule of an unknown tenant");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                }
            }
            Command::SetReader { tenant_id, name, record } => {
                self.has_changed_readers = true;
                let reader = catalogue.tenant(tenant_id).and_then(|it| it.readers.get(&name));
                if reader.and_then(|it| it.group.as_ref()).is_some_and(WorkerGroup::has_owner) {
                    let mut requests = catalogue.removals.requests();
                    requests.add_deleted_group(tenant_id, name.clone(), timestamp_ns);
                }
                if !catalogue.set_reader(tenant_id, name, record) {
                    let detail = format!("entry {index} has a reader of an unknown tenant");
                    return Err(Error::new(ErrorCode::Corruption, detail));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(
        kind: EntryKind,
        index: u64,
        epoch: u64,
        ordinal: u64,
        command: &[u8],
    ) -> EntryToApply<'_, std::vec::IntoIter<RequestRow>> {
        EntryToApply {
            kind,
            term: 1,
            index,
            epoch,
            ordinal,
            timestamp_ns: index,
            rows: Vec::new().into_iter(),
            command,
            blocks: &[],
            segment: 1,
            blocks_start: 0,
        }
    }

    /// Entries of an earlier epoch, and those after a gap, change nothing.
    #[test]
    fn void_entries_change_nothing() {
        let mut machine = EngineStateMachine::new(Arc::new(AppliedState::new()));
        let tenant = |id| Command::CreateTenant { tenant_id: id, audit_stream_id: id }.encode();
        let steps = [
            (EntryKind::Begin, 1, 1, 0, 0),
            (EntryKind::Command, 2, 1, 1, 10),
            (EntryKind::Command, 3, 1, 3, 11),
            (EntryKind::Blank, 4, 0, 0, 0),
            (EntryKind::Command, 5, 1, 2, 12),
            (EntryKind::Begin, 6, 6, 0, 0),
            (EntryKind::Command, 7, 1, 3, 13),
            (EntryKind::Command, 8, 6, 1, 14),
        ];
        for (kind, index, epoch, ordinal, tenant_id) in steps {
            machine.apply(entry(kind, index, epoch, ordinal, &tenant(tenant_id))).unwrap();
        }
        machine.publish(8);
        assert_eq!(machine.applied.catalogue().tenant_ids(), [10, 12, 14]);
        let at = machine.applied.times().position_at(6);
        assert_eq!((machine.applied.position(), at), (8, Some(6)));
    }

    /// An entry with the wrong index, or with an earlier time than the last one, is corruption.
    #[test]
    fn entries_come_in_order() {
        let mut machine = EngineStateMachine::new(Arc::new(AppliedState::new()));
        machine.apply(entry(EntryKind::Begin, 1, 1, 0, &[])).unwrap();
        let skipped = machine.apply(entry(EntryKind::Time, 3, 1, 1, &[])).unwrap_err();
        assert_eq!(skipped.code, ErrorCode::Corruption);
        let early = EntryToApply { timestamp_ns: 0, ..entry(EntryKind::Time, 2, 1, 1, &[]) };
        assert_eq!(machine.apply(early).unwrap_err().code, ErrorCode::Corruption);
    }
}
