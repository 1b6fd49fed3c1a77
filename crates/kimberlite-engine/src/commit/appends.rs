//! Decides on appends and transactions.

use kimberlite_wire::block::BlockWriter;
use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{AppendResponse, Error, ErrorCode, Response, TransactResponse};

use super::bodies;
use super::sequencer::CommitGroup;
use crate::permissions;
use crate::queue::{AppendOperation, EventsRequest, StreamEvents, Transaction};
use crate::state::{AppendOutcome, Command, stream_not_found};

impl CommitGroup<'_> {
    pub(super) fn append(&mut self, operation: &AppendOperation) -> Result<Response, Error> {
        let AppendOperation { request, append } = operation;
        self.check_tenant(request.caller.tenant_id())?;
        permissions::check_write(&self.catalogue, &request.caller, [append.stream_id], [])?;
        let next_offset = self.next_offset(request, append.stream_id)?;
        let outcome = match self.repeated(request)? {
            Some(outcome) => outcome,
            None => {
                check_end(append, next_offset)?;
                self.accept(request, std::slice::from_ref(append), next_offset)?
            }
        };
        let AppendOutcome { first_offset, count, timestamp_ns, position, .. } = outcome;
        Ok(Response::Append(AppendResponse { first_offset, count, timestamp_ns, position }))
    }

    /// A transaction has an entry of its own, so that its position tells its events from all
    /// others. The response to a repeat therefore needs no memory of offsets, and has none here.
    pub(super) fn transact(&mut self, transaction: &Transaction) -> Result<Response, Error> {
        let Transaction { request, appends, .. } = transaction;
        self.check_tenant(request.caller.tenant_id())?;
        self.check_grants(transaction, [])?;
        let mut first_offsets = Vec::new();
        let outcome = match self.repeated(request)? {
            Some(outcome) => outcome,
            None => {
                first_offsets = self.check_conditions(transaction)?;
                self.accept_alone(request, appends)?
            }
        };
        let AppendOutcome { timestamp_ns, position, .. } = outcome;
        Ok(Response::Transact(TransactResponse { first_offsets, timestamp_ns, position }))
    }

    /// `subjects` are the streams of the write's subject conditions.
    pub(super) fn check_grants(
        &self,
        write: &Transaction,
        subjects: impl IntoIterator<Item = u64>,
    ) -> Result<(), Error> {
        let appends = write.appends.iter().map(|append| append.stream_id);
        let conditions = write.unchanged.iter().map(|stream| stream.stream_id).chain(subjects);
        permissions::check_write(&self.catalogue, &write.request.caller, appends, conditions)
    }

    /// The offsets that the appends get. Of several mismatches, one that can never pass is named,
    /// which tells the client that no lost copy of the request can succeed either.
    pub(super) fn check_conditions(
        &mut self,
        transaction: &Transaction,
    ) -> Result<Vec<u64>, Error> {
        let Transaction { request, appends, unchanged } = transaction;
        let (mut first_offsets, mut refusals) = (Vec::new(), Vec::new());
        let mut note = |checked: Result<(), Error>, is_beyond: bool| {
            if let Err(mut error) = checked {
                error.no_effect = is_beyond;
                refusals.push(error);
            }
        };
        for append in appends {
            let next_offset = self.next_offset(request, append.stream_id)?;
            note(check_end(append, next_offset), next_offset > append.expected_offset);
            first_offsets.push(next_offset);
        }
        for condition in unchanged {
            let (stream_id, offset) = (condition.stream_id, condition.offset);
            let next_offset = self.next_offset(request, stream_id)?;
            let what = "the offset in unchanged";
            note(check_offset(what, stream_id, offset, next_offset), next_offset > offset);
        }
        refusals.into_iter().min_by_key(|error| !error.no_effect).map_or(Ok(first_offsets), Err)
    }

    /// The next offset of a stream that the request may use.
    pub(super) fn next_offset(
        &mut self,
        request: &EventsRequest,
        stream_id: u64,
    ) -> Result<u64, Error> {
        let tenant_id = request.caller.tenant_id();
        match self.stream(stream_id) {
            Some(end) if end.tenant_id == tenant_id && !end.is_internal => Ok(end.next_offset),
            _ => Err(stream_not_found(tenant_id, stream_id)),
        }
    }

    /// The outcome of a repeat. A frozen tenant accepts only those, because a client that took its
    /// append for rejected would make it again on the successor.
    pub(super) fn repeated(&self, request: &EventsRequest) -> Result<Option<AppendOutcome>, Error> {
        let outcome = if request.producer_id == 0 { None } else { self.earlier_outcome(request)? };
        if outcome.is_none() {
            self.catalogue.check_not_frozen(request.caller.tenant_id())?;
        }
        Ok(outcome)
    }

    /// Adds the events of a request to one entry, unless there is no room for them or its outcome.
    pub(super) fn accept(
        &mut self,
        request: &EventsRequest,
        appends: &[StreamEvents],
        first_offset: u64,
    ) -> Result<AppendOutcome, Error> {
        let tenant_id = request.caller.tenant_id();
        self.check_rules(tenant_id, appends)?;
        let claims = self.check_unique(request, appends)?;
        let usage = self.check_quota(tenant_id, appends)?;
        self.check_space()?;
        // Both may add commands, which end the current entry.
        if request.producer_id != 0 {
            self.make_room_for_outcome(request)?;
        }
        let needs_number = appends.iter().any(|append| append.writer.is_none());
        let number = if needs_number { self.number_of(request.caller.principal()) } else { 0 };
        let outcome = AppendOutcome {
            stream_id: request.stream_id,
            first_offset,
            position: self.entry_index(),
            timestamp_ns: self.timestamp_ns(),
            count: request.count,
            digest: request.digest,
        };
        if request.producer_id != 0 {
            self.remember_outcome(request, outcome);
        }
        let by_number = BlockWriter::Number(number);
        for StreamEvents { stream_id, events, writer, .. } in appends {
            if writer.is_none()
                && bodies::hashes_writers(self.applied, &self.catalogue, *stream_id)
                && let Some((events, writer)) = bodies::with_field(&request.caller, events)
            {
                self.add_events(*stream_id, &events, &writer);
            } else {
                self.add_events(*stream_id, events, writer.as_ref().unwrap_or(&by_number));
            }
        }
        self.stage_claims(claims);
        self.bytes += request.payload_len;
        if let Some(usage) = usage {
            self.staged.usage.insert(tenant_id, usage);
        }
        Ok(outcome)
    }

    /// [`CommitGroup::accept`] in an entry without other requests.
    pub(super) fn accept_alone(
        &mut self,
        request: &EventsRequest,
        appends: &[StreamEvents],
    ) -> Result<AppendOutcome, Error> {
        self.finish_append_entry();
        let outcome = self.accept(request, appends, 0)?;
        self.finish_append_entry();
        Ok(outcome)
    }

    /// The number of a principal, who gets one now if these are its first events.
    fn number_of(&mut self, principal: &str) -> u32 {
        if let Some(number) = self.catalogue.principals.number(principal) {
            return number;
        }
        let staged = self.staged.principals.iter().position(|name| name == principal);
        let at = staged.unwrap_or_else(|| {
            self.push_command(&Command::NumberPrincipal { principal: principal.to_string() });
            self.staged.principals.push(principal.to_string());
            self.staged.principals.len() - 1
        });
        (self.catalogue.principals.names().len() + at + 1) as u32
    }
}

/// Whether the events may follow a stream's end.
fn check_end(append: &StreamEvents, next_offset: u64) -> Result<(), Error> {
    if append.expected_offset != ANY_OFFSET {
        check_offset("expected_offset", append.stream_id, append.expected_offset, next_offset)?;
    }
    match next_offset.checked_add(append.events.count().into()) {
        Some(_) => Ok(()),
        None => Err(Error::limit("the stream's length", next_offset, u64::MAX)),
    }
}

fn check_offset(what: &str, stream_id: u64, expected: u64, next_offset: u64) -> Result<(), Error> {
    if expected == next_offset {
        return Ok(());
    }
    let what = format!("{what} is {expected}, but the next offset");
    let rest = format!("is {next_offset}; read the new events and retry");
    Err(Error::conflict(ErrorCode::OffsetMismatch, &what, stream_id, &rest).with_value(next_offset))
}
