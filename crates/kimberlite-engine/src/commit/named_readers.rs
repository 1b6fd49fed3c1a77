//! Decides on named readers: who owns one, and where it goes on.

use kimberlite_wire::constant::{FROM_NOW, READER_LEASE_MS};
use kimberlite_wire::{
    ClaimReaderRequest, ClaimReaderResponse, CommitReaderRequest, CommitReaderResponse,
    DeleteReaderResponse, Error, ErrorCode, EventFilter, Operation, Place, Response, limit,
};

use super::sequencer::CommitGroup;
use crate::audit::records;
use crate::caller::Caller;
use crate::permissions;
use crate::queue::{CommitResult, ReaderChange};
use crate::state::{Command, FilterDigests, ReaderRecord, check_position};

impl CommitGroup<'_> {
    pub(super) fn change_reader(&mut self, caller: &Caller, change: &ReaderChange) -> CommitResult {
        self.check_tenant(caller.tenant_id())?;
        match change {
            ReaderChange::Claim(request) => self.claim_reader(caller, request).map(Some),
            ReaderChange::Commit(request) => self.commit_reader(caller, request).map(Some),
            ReaderChange::Delete { name } => self.delete_reader(caller, name).map(Some),
            ReaderChange::Look => Ok(None),
        }
    }

    fn claim_reader(
        &mut self,
        caller: &Caller,
        request: &ClaimReaderRequest,
    ) -> Result<Response, Error> {
        let ClaimReaderRequest { name, owner, from_position, filter } = request;
        let found = self.reader(caller, Operation::ClaimReader, name)?;
        let before = found.as_ref().map(|(record, _)| record.filters);
        let place = match found {
            Some((record, true)) if record.owner != *owner => {
                let detail = format!(
                    "reader {name:?} is open elsewhere; it is free once that closes it or is \
                     silent for {READER_LEASE_MS} ms"
                );
                return Err(Error::new(ErrorCode::ReaderTaken, detail));
            }
            Some((record, _)) => record.place,
            None if *from_position == FROM_NOW => Place::before(self.decided_position() + 1),
            None => {
                check_position("from_position", *from_position, self.decided_position())?;
                Place::before(*from_position)
            }
        };
        self.check_reader_count(caller.tenant_id(), name)?;
        self.check_space()?;
        let streams = EventFilter { types: Vec::new(), subjects: Vec::new(), ..filter.clone() };
        let principal = caller.principal().to_string();
        let filters = FilterDigests::claimed(before, filter);
        let record = ReaderRecord { principal, owner: *owner, place, streams, filters };
        let position = self.set_reader(caller, name, Some(record));
        Ok(Response::ClaimReader(ClaimReaderResponse { place, position }))
    }

    fn commit_reader(
        &mut self,
        caller: &Caller,
        request: &CommitReaderRequest,
    ) -> Result<Response, Error> {
        let CommitReaderRequest { name, owner, place, release } = request;
        let found = self.reader(caller, Operation::CommitReader, name)?;
        let Some((record, _)) = found.filter(|(record, _)| record.owner == *owner) else {
            let detail =
                format!("reader {name:?} was taken over or deleted; its place is unchanged");
            return Err(Error::new(ErrorCode::ReaderTaken, detail));
        };
        check_position("the place's position", place.position, self.decided_position())?;
        if *release || *place > record.place {
            self.check_space()?;
            let (owner, place) = (if *release { 0 } else { *owner }, record.place.max(*place));
            let filters =
                if place > record.place { record.filters.advanced() } else { record.filters };
            self.set_reader(caller, name, Some(ReaderRecord { owner, place, filters, ..record }));
        } else if let Some(tenant) = self.catalogue.tenant(caller.tenant_id()) {
            tenant.readers.get(name).into_iter().for_each(|reader| reader.renew_lease());
        }
        Ok(Response::CommitReader(CommitReaderResponse { position: self.decided_position() }))
    }

    fn delete_reader(&mut self, caller: &Caller, name: &str) -> Result<Response, Error> {
        if self.reader(caller, Operation::DeleteReader, name)?.is_some() {
            self.audit(caller.tenant_id(), &records::reader_deleted(caller.origin(), name)?)?;
            self.set_reader(caller, name, None);
        }
        Ok(Response::DeleteReader(DeleteReaderResponse { position: self.decided_position() }))
    }

    /// A reader that the caller may treat so, and whether it has an owner whose lease lasts.
    fn reader(
        &self,
        caller: &Caller,
        operation: Operation,
        name: &str,
    ) -> Result<Option<(ReaderRecord, bool)>, Error> {
        let tenant_id = caller.tenant_id();
        let found = match self.staged.readers.get(&(tenant_id, name.to_string())) {
            Some(staged) => staged.as_ref().map(|record| (record, record.owner != 0)),
            None => {
                let reader = self.catalogue.tenant(tenant_id).and_then(|t| t.readers.get(name));
                reader.map(|reader| (&reader.record, reader.is_active()))
            }
        };
        let Some((record, is_active)) = found else { return Ok(None) };
        permissions::check_reader(caller, operation, name, &record.principal)?;
        Ok(Some((record.clone(), is_active)))
    }

    /// Whether the tenant may have this reader beside its others.
    fn check_reader_count(&self, tenant_id: u64, name: &str) -> Result<(), Error> {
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

    fn set_reader(&mut self, caller: &Caller, name: &str, record: Option<ReaderRecord>) -> u64 {
        let (tenant_id, name) = (caller.tenant_id(), name.to_string());
        self.staged.readers.insert((tenant_id, name.clone()), record.clone());
        self.push_command(&Command::SetReader { tenant_id, name, record })
    }
}
