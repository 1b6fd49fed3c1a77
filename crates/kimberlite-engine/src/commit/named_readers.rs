//! Decides on named readers: who owns one, and where it goes on.

use kimberlite_wire::constant::{FROM_NOW, READER_LEASE_MS};
use kimberlite_wire::{
    ClaimReaderRequest, ClaimReaderResponse, CommitReaderRequest, CommitReaderResponse,
    DeleteReaderResponse, Error, ErrorCode, Operation, Place, Response, RewindReaderRequest,
    RewindReaderResponse, limit,
};

use super::scope_gaps::{ANYWHERE, ScopeClaim};
use super::sequencer::CommitGroup;
use crate::audit::records;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::queue::{CommitResult, ReaderChange};
use crate::state::{
    Command, NamedReader, ReaderRecord, WorkerGroup, check_position, reader_not_found,
};
use crate::sync::lock;

/// The owner of a reader that was rewound while open. The previous owner delivers events until it
/// notices, so the next one must wait for a lease to expire.
const REWOUND: u64 = u64::MAX;

/// A copy of a reader, including the commit group's changes.
pub(super) struct FoundReader {
    pub(super) record: ReaderRecord,
    pub(super) group: Option<WorkerGroup>,
    /// Whether it has an owner with an unexpired lease.
    is_active: bool,
}

pub(super) fn missed_notices(name: &str, position: u64) -> Error {
    Error::invalid(format!(
        "reader {name:?} may have passed removals in its streams; to turn on removal notices, stop \
         it and rewind it to position {position} or earlier"
    ))
}

impl CommitGroup<'_> {
    pub(super) fn change_reader(&mut self, caller: &Caller, change: &ReaderChange) -> CommitResult {
        self.check_tenant(caller.tenant_id())?;
        match change {
            ReaderChange::Claim { claim, removal_notices, accepts_gap } => {
                self.claim_reader(caller, claim, *removal_notices, *accepts_gap).map(Some)
            }
            ReaderChange::Heartbeat(request) => self.heartbeat(caller, request).map(Some),
            ReaderChange::ResolveParked { request, skips_blocking } => {
                self.resolve_parked(caller, request, *skips_blocking).map(Some)
            }
            ReaderChange::Rewind(request) => self.rewind_reader(caller, request).map(Some),
            ReaderChange::Commit { commit, accepts_gap } => {
                self.commit_reader(caller, commit, *accepts_gap).map(Some)
            }
            ReaderChange::Delete { name } => self.delete_reader(caller, name).map(Some),
            ReaderChange::Look(_) => Ok(None),
        }
    }

    fn claim_reader(
        &mut self,
        caller: &Caller,
        request: &ClaimReaderRequest,
        removal_notices: bool,
        accepts_gap: bool,
    ) -> Result<Response, Error> {
        let ClaimReaderRequest { name, owner, from_position, filter } = request;
        let found = self.reader(caller, Operation::ClaimReader, name)?;
        found.iter().try_for_each(|found| found.record.check_notices(name, removal_notices))?;
        let before = found.as_ref().map(|found| &found.record);
        let place = match &found {
            Some(FoundReader { group: Some(_), .. }) => {
                let detail =
                    format!("{name:?} is a worker group, not a named reader; use another name");
                return Err(Error::invalid(detail));
            }
            Some(found) if found.is_active && found.record.owner != *owner => {
                let detail = format!(
                    "reader {name:?} is open elsewhere; it is released when closed or unresponsive \
                     for {READER_LEASE_MS} ms"
                );
                return Err(Error::new(ErrorCode::ReaderTaken, detail));
            }
            Some(found) => found.record.place,
            None => self.first_place(*from_position)?,
        };
        self.check_reader_count(caller.tenant_id(), name)?;
        self.check_space()?;
        let mut record =
            ReaderRecord::claimed(before, caller.principal(), place, filter, removal_notices);
        if removal_notices {
            if let Some(position) = before.and_then(|b| self.first_missed_notice(caller, name, b)) {
                return Err(missed_notices(name, position));
            }
            record.widen_scope(name, caller.grants())?;
        }
        let claim = ScopeClaim { filter: Some(filter), passed: place, accepts_gap };
        self.widen_received(caller, (name, &mut record), claim)?;
        self.note_types(caller, name, Some((record.filters.claimed, &filter.types)));
        let position =
            self.set_reader(caller, name, Some(ReaderRecord { owner: *owner, ..record }));
        Ok(Response::ClaimReader(ClaimReaderResponse { place, position }))
    }

    /// The position from which a reader without notices may have passed some. Only the ledger has
    /// the positions of removals, so any place after the creation of a stream with removals counts.
    pub(super) fn first_missed_notice(
        &self,
        caller: &Caller,
        name: &str,
        before: &ReaderRecord,
    ) -> Option<u64> {
        if before.removal_notices {
            return None;
        }
        let places = self.current_reader(caller.tenant_id(), name)?.current_places();
        let furthest = places.into_iter().max()?;
        // Stream ids ascend in order of creation.
        let ids = self.catalogue.removals.streams.keys();
        let oldest = ids.filter_map(|id| self.catalogue.stream(*id)).find(|stream| {
            stream.identity.tenant_id == caller.tenant_id()
                && !stream.is_internal()
                && before.streams.passes_stream(&stream.identity.name, stream.identity.data_class)
                && permissions::allows(caller.grants(), Action::Read, stream)
        });
        // The names of deleted streams are unknown here, so any of them counts.
        let deleted =
            self.catalogue.tenant(caller.tenant_id()).map(|t| t.deletions.first_created_at);
        let existing = oldest.map(|stream| stream.identity.created_at);
        let first = deleted.filter(|position| *position > 0).into_iter().chain(existing).min();
        first.filter(|position| *position < furthest.position)
    }

    /// Where a new reader starts.
    pub(super) fn first_place(&self, from_position: u64) -> Result<Place, Error> {
        if from_position == FROM_NOW {
            return Ok(Place::before(self.decided_position() + 1));
        }
        check_position("from_position", from_position, self.decided_position())?;
        Ok(Place::before(from_position))
    }

    fn commit_reader(
        &mut self,
        caller: &Caller,
        request: &CommitReaderRequest,
        accepts_gap: bool,
    ) -> Result<Response, Error> {
        let CommitReaderRequest { name, owner, place, release } = request;
        let found = self.reader(caller, Operation::CommitReader, name)?;
        let record = found.map(|found| found.record);
        let is_rewound = record.as_ref().is_some_and(|record| record.owner == REWOUND);
        let Some(mut record) = record.filter(|record| record.owner == *owner) else {
            let detail = match is_rewound {
                true => format!("reader {name:?} was rewound; reopen it"),
                false => {
                    format!("reader {name:?} was taken over or deleted; its place is unchanged")
                }
            };
            return Err(Error::new(ErrorCode::ReaderTaken, detail));
        };
        check_position("the place's position", place.position, self.decided_position())?;
        let mut has_widened =
            record.removal_notices && record.widen_scope(name, caller.grants())?;
        let claim = ScopeClaim { filter: None, passed: ANYWHERE, accepts_gap };
        has_widened |= self.widen_received(caller, (name, &mut record), claim)?;
        if has_widened || *release || *place > record.place {
            self.check_space()?;
            let (owner, place) = (if *release { 0 } else { *owner }, record.place.max(*place));
            if place > record.place {
                record.filters = record.filters.advanced();
                record.note_advance(caller.grants());
            }
            if *release {
                self.note_types(caller, name, None);
            }
            self.set_reader(caller, name, Some(ReaderRecord { owner, place, ..record }));
        } else if let Some(tenant) = self.catalogue.tenant(caller.tenant_id()) {
            tenant.readers.get(name).into_iter().for_each(|reader| reader.renew_lease());
        }
        Ok(Response::CommitReader(CommitReaderResponse { position: self.decided_position() }))
    }

    fn delete_reader(&mut self, caller: &Caller, name: &str) -> Result<Response, Error> {
        if self.reader(caller, Operation::DeleteReader, name)?.is_some() {
            self.audit(caller.tenant_id(), &records::reader_deleted(caller.requester(), name)?)?;
            self.note_types(caller, name, None);
            self.set_reader(caller, name, None);
        }
        Ok(Response::DeleteReader(DeleteReaderResponse { position: self.decided_position() }))
    }

    fn rewind_reader(
        &mut self,
        caller: &Caller,
        request: &RewindReaderRequest,
    ) -> Result<Response, Error> {
        let (name, to) = (&request.name, Place::before(request.to_position));
        let found = self.reader(caller, Operation::RewindReader, name)?;
        let FoundReader { mut record, group, is_active } =
            found.ok_or_else(|| reader_not_found(name))?;
        check_position("to_position", to.position, self.decided_position())?;
        let audit =
            records::reader_rewound(caller.requester(), name, record.place.position, to.position)?;
        self.audit(caller.tenant_id(), &audit)?;
        record.received.iter_mut().for_each(|received| received.rewind(to.position));
        let position = if let Some(mut group) = group {
            self.rewind_group(&record, &mut group, to);
            self.set_group(caller.tenant_id(), name, record, group)?
        } else {
            let (owner, place) = (if is_active { REWOUND } else { 0 }, record.place.min(to));
            self.set_reader(caller, name, Some(ReaderRecord { owner, place, ..record }))
        };
        Ok(Response::RewindReader(RewindReaderResponse { position }))
    }

    /// The reader, if it exists. Fails unless the caller may run the operation on it.
    pub(super) fn reader(
        &self,
        caller: &Caller,
        operation: Operation,
        name: &str,
    ) -> Result<Option<FoundReader>, Error> {
        let Some(reader) = self.current_reader(caller.tenant_id(), name) else { return Ok(None) };
        permissions::check_reader(caller, operation, name, &reader.record.principal)?;
        let (record, group) = (reader.record.clone(), reader.group.clone());
        Ok(Some(FoundReader { record, group, is_active: reader.is_active() }))
    }

    pub(super) fn current_reader(&self, tenant_id: u64, name: &str) -> Option<&NamedReader> {
        match self.staged.readers.get(&(tenant_id, name.to_string())) {
            Some(staged) => staged.as_ref(),
            None => self.catalogue.tenant(tenant_id)?.readers.get(name),
        }
    }

    /// Whether the tenant may have this reader beside its others.
    pub(super) fn check_reader_count(&self, tenant_id: u64, name: &str) -> Result<(), Error> {
        let applied = self.catalogue.tenant(tenant_id).map(|tenant| &tenant.readers);
        let is_applied = |name: &str| applied.is_some_and(|readers| readers.contains_key(name));
        let staged = self.staged.readers.keys();
        let more = staged.filter(|(id, n)| *id == tenant_id && n != name && !is_applied(n));
        let count = (applied.map_or(0, |readers| readers.len()) + more.count()) as u64;
        if is_applied(name) || count < limit::READERS_PER_TENANT {
            return Ok(());
        }
        let what = format!("the number of named readers of tenant {tenant_id}");
        Err(Error::limit(&what, count + 1, limit::READERS_PER_TENANT))
    }

    /// Remembers the digest and the types of a named reader's filter, or forgets them.
    fn note_types(&self, caller: &Caller, name: &str, filter: Option<(u64, &[String])>) {
        let (mut all, key) = (lock(&self.applied.reader_types), (caller.tenant_id(), name.into()));
        match filter.filter(|(_, types)| !types.is_empty()) {
            Some((digest, types)) => all.insert(key, (digest, types.to_vec())),
            None => all.remove(&key),
        };
    }

    fn set_reader(&mut self, caller: &Caller, name: &str, record: Option<ReaderRecord>) -> u64 {
        let (tenant_id, name) = (caller.tenant_id(), name.to_string());
        let staged = record.clone().map(|record| NamedReader::new(record, None));
        self.staged.readers.insert((tenant_id, name.clone()), staged);
        self.push_command(&Command::SetReader { tenant_id, name, record })
    }

    /// Logs what has changed, if anything has. Returns a position that includes it.
    pub(super) fn set_group(
        &mut self,
        tenant_id: u64,
        name: &str,
        mut record: ReaderRecord,
        group: WorkerGroup,
    ) -> Result<u64, Error> {
        let (before, empty) = (self.current_reader(tenant_id, name), WorkerGroup::default());
        let old = before.and_then(|reader| reader.group.as_ref()).unwrap_or(&empty);
        let changes = group.changes_since(old);
        record.place = old.place();
        let has_same_record = before.is_some_and(|reader| reader.record == record);
        if changes.is_empty() && has_same_record {
            return Ok(self.decided_position());
        }
        let advance = changes.as_advance(tenant_id, old).filter(|_| has_same_record);
        self.check_space()?;
        record.place = group.place();
        let (name, staged) = (name.to_string(), NamedReader::new(record.clone(), Some(group)));
        self.staged.readers.insert((tenant_id, name.clone()), Some(staged));
        let full = Command::SetGroup { tenant_id, name, record, changes };
        Ok(self.push_command(&advance.map_or(full, Command::AdvanceGroup)))
    }
}
