//! The operation `commit_command`.
//!
//! Only the committer rejects a version, because a request that was committed before must get its
//! original result, and because only its state is certainly current.

use std::sync::Arc;

use bytes::Bytes;
use kimberlite_log::without_waiting;
use kimberlite_wire::{
    CommandPart, CommitCommandRequest, CommitCommandResponse, CreateStreamRequest, Error,
    ErrorCode, ErrorReason, EventBatch, HistoryVersion, Operation, Response, TransactRequest,
    TransactResponse,
};

use super::access;
use super::events::next_number;
use super::prepare::{Command, Prepared};
use super::request_id::RequestSearch;
use super::scan::Budget;
use super::version::version;
use crate::caller::Caller;
use crate::commit::checks;
use crate::conditional::{LookupQueue, audit_matches, try_inline};
use crate::permissions;
use crate::queue::{Deadline, MatchedEvent, ReaderChange, WriteOperation};
use crate::read::with_first_offsets;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::Stream;
use crate::sync::lock;

/// How often a command is submitted before removals that keep overtaking it fail it.
const MAX_ATTEMPTS: usize = 8;

pub(crate) async fn commit_command(
    lookups: Arc<LookupQueue>,
    caller: Arc<Caller>,
    (request, payload): (CommitCommandRequest, Bytes),
    mut deadline: Deadline,
) -> OperationResult {
    let reads = lookups.reads.clone();
    checks::check_caller(&reads.applied, &caller, Operation::CommitCommand)?;
    let events = EventBatch::from_wire(request.count, payload, request.payload_crc)?;
    let mut command = Command { reads, caller, request, events, tenant_key: String::new() };
    command.described().check()?;
    let counted: u64 = command.request.parts.iter().map(|part| u64::from(part.count)).sum();
    if counted != u64::from(command.request.count) {
        let given = command.request.count;
        return Err(Error::invalid(format!(
            "the parts have {counted} events, but {given} are given"
        )));
    }
    let CommitCommandRequest { parts, request_id, .. } = &command.request;
    if !request_id.is_empty() && parts.iter().any(|part| part.count == 0) {
        let key = Box::pin(command.reads.newest_key(command.caller.tenant_id()));
        let key = deadline.bound("storing the key of a command's digest", key).await;
        command.tenant_key = key.map_err(Error::without_effect)?;
    }
    let command = Arc::new(command);
    let is_confirmed = !command.reads.applied.may_lag;
    let commit = Commit { lookups, command, deadline, is_confirmed, guards_append_only: true };
    Ok(TaggedResponse::new(Response::CommitCommand(commit.run().await?)))
}

struct Commit {
    lookups: Arc<LookupQueue>,
    command: Arc<Command>,
    deadline: Deadline,
    /// Whether this member has applied everything that was acknowledged before the request.
    is_confirmed: bool,
    /// False once an append-only part is known to have the id from another command.
    guards_append_only: bool,
}

impl Commit {
    async fn run(mut self) -> Result<CommitCommandResponse, Error> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let (streams, prepared) = self.prepare_current().await?;
            let Prepared { write, mut guards, plain, next_terms, .. } = prepared;
            let Command { reads, caller, .. } = &*self.command;
            try_inline(reads, caller, &mut guards);
            let matched = guards.matched.clone();
            let may_block = std::mem::take(&mut self.deadline.may_block);
            let operation = WriteOperation::AppendIf(write, guards);
            let committed = self.lookups.submit(operation, self.deadline.at(), may_block);
            let committed =
                with_first_offsets(reads.clone(), caller.clone(), plain.clone(), committed);
            let error = match committed.await.map(|response| response.body) {
                Ok(Response::Transact(body)) => {
                    return Ok(self.response(&streams, &plain, &next_terms, &body));
                }
                Ok(_) => return Err(Error::new(ErrorCode::Internal, "a command has no result")),
                Err(error) => error,
            };
            if error.reason() == ErrorReason::HistoryChanged && attempts < MAX_ATTEMPTS {
                continue;
            }
            if error.code == ErrorCode::EventIdConflict {
                if let Some(repeat) = Box::pin(self.find_repeat(streams)).await? {
                    return Ok(repeat);
                } else if self.may_ignore_append_only() {
                    self.guards_append_only = false;
                    continue;
                }
            }
            let cause = lock(&matched).cause;
            if let Some(cause) = cause {
                Box::pin(self.audit(cause)).await?;
            }
            return Err(error);
        }
    }

    /// A new leader may not have applied what the command refers to. It then catches up and tries
    /// again, before it reports a missing stream or an outdated version.
    async fn prepare_current(&mut self) -> Result<(Vec<Arc<Stream>>, Prepared), Error> {
        loop {
            let prepared = self.prepare().await;
            if self.is_confirmed || prepared.as_ref().is_ok_and(|(_, it)| !it.is_outdated) {
                return prepared;
            }
            drop(prepared);
            let Command { reads, caller, .. } = &*self.command;
            let look = ReaderChange::Look(Operation::CommitCommand);
            let look = checks::change_reader(&reads.applied, caller, look)?;
            let confirmed = self.lookups.writes.run_on_commit_thread(look, self.deadline.at());
            confirmed.await.flatten().map_err(Error::without_effect)?;
            self.is_confirmed = true;
        }
    }

    async fn prepare(&mut self) -> Result<(Vec<Arc<Stream>>, Prepared), Error> {
        let streams = self.streams().await?;
        let command = self.command.clone();
        let guards_append_only = self.guards_append_only;
        let prepared = match without_waiting(|| command.prepare(&streams, guards_append_only)) {
            Some(prepared) => prepared,
            None => {
                let streams = streams.clone();
                let Command { reads, caller, .. } = &*self.command;
                let pooled = reads.on(&self.lookups.pool, caller, move |_| {
                    command.prepare(&streams, guards_append_only)
                });
                self.deadline.bound("checking a command's versions", pooled).await
            }
        };
        let prepared = prepared.map_err(|error| match error.code {
            ErrorCode::Removed => error.with_reason(ErrorReason::HistoryChanged),
            _ => error,
        });
        Ok((streams, prepared.map_err(Error::without_effect)?))
    }

    /// Returns the parts' streams, after creating the missing ones.
    async fn streams(&mut self) -> Result<Vec<Arc<Stream>>, Error> {
        let command = self.command.clone();
        let Command { reads, caller, request, .. } = &*command;
        let find = || command.described().streams(&reads.applied.catalogue(), caller);
        let mut streams = find()?;
        let mut creations = Vec::new();
        for (part, stream) in request.parts.iter().zip(&streams) {
            if stream.is_none() && !part.is_append_only && part.known.last().is_some() {
                return Err(deleted(part));
            }
            // For an existing stream of another class, the creation reports the difference.
            let found_class = stream.as_ref().map(|stream| stream.identity.data_class);
            if part.created_class().is_some_and(|class| Some(class) != found_class) {
                let creation =
                    CreateStreamRequest { name: part.stream.clone(), data_class: part.data_class };
                let hashes_writers = reads.applied.signs();
                creations.push(checks::create_stream(
                    &reads.applied,
                    caller,
                    creation,
                    hashes_writers,
                )?);
            }
        }
        if !creations.is_empty() {
            self.deadline.may_block = false;
            let submit = |creation| self.lookups.submit(creation, self.deadline.at(), false);
            for created in Vec::from_iter(creations.into_iter().map(submit)) {
                created.await.map_err(Error::without_effect)?;
            }
            streams = find()?;
        }
        let streams =
            request.parts.iter().zip(streams).map(|(part, it)| it.ok_or_else(|| deleted(part)));
        let streams: Vec<Arc<Stream>> = streams.collect::<Result<_, _>>()?;
        let emitting = request.parts.iter().zip(&streams).filter(|(part, _)| part.count > 0);
        let appended = emitting.map(|(_, stream)| stream.identity.stream_id);
        permissions::check_write(&reads.applied.catalogue(), caller, appended, [])?;
        Ok(streams)
    }

    fn may_ignore_append_only(&self) -> bool {
        self.guards_append_only
            && !self.command.append_only_counts()
            && self.command.request.parts.iter().any(|part| part.is_append_only)
    }

    /// The result of the command that this one repeats. Fails if another command has its id.
    async fn find_repeat(
        &mut self,
        streams: Vec<Arc<Stream>>,
    ) -> Result<Option<CommitCommandResponse>, Error> {
        let command = self.command.clone();
        let Command { reads, caller, .. } = &*self.command;
        let search = reads.on(&self.lookups.pool, caller, move |pipe| {
            let search = RequestSearch {
                reads: &command.reads,
                caller: &command.caller,
                command: command.described(),
                streams: &Vec::from_iter(streams.into_iter().map(Some)),
                budget: &Budget::Pooled(pipe),
            };
            search.find(command.reads.applied.position(), command.append_only_counts(), |_| true)
        });
        let recorded = async {
            let Some(mut earlier) = search.await? else { return Ok(None) };
            let accesses = Vec::from_iter(earlier.access.take());
            access::record(reads, caller, &accesses, false).await?;
            earlier.repeated().map(Some)
        };
        let earlier = self.deadline.bound("finding the earlier command", recorded).await;
        Ok(earlier.map_err(Error::without_effect)?.map(|earlier| CommitCommandResponse {
            versions: Vec::new(),
            timestamp_ns: earlier.timestamp_ns,
            position: earlier.position,
            repeated: true,
        }))
    }

    /// A rejection confirms that the event which has caused it exists.
    async fn audit(&mut self, cause: MatchedEvent) -> Result<(), Error> {
        let Command { reads, caller, .. } = &*self.command;
        let disclosed = vec![(cause.stream_id, cause.offset..cause.offset + 1)];
        let recorded = audit_matches(reads, caller, disclosed);
        let recorded = self.deadline.bound("auditing the matching event", recorded).await;
        recorded.map_err(Error::without_effect)
    }

    fn response(
        &self,
        streams: &[Arc<Stream>],
        plain: &TransactRequest,
        next_terms: &[u64],
        committed: &TransactResponse,
    ) -> CommitCommandResponse {
        let TransactResponse { timestamp_ns, position, .. } = *committed;
        let mut ends = committed.first_offsets.clone();
        let mut versions = Vec::with_capacity(streams.len());
        for ((part, stream), terms) in
            self.command.request.parts.iter().zip(streams).zip(next_terms)
        {
            let stream_id = stream.identity.stream_id;
            let append = plain.appends.iter().position(|append| append.stream_id == stream_id);
            let mut after = part.known;
            if let Some(append) = append.filter(|_| part.count > 0) {
                let count = u64::from(part.count);
                ends[append] += count;
                let last_offset = ends[append] - 1;
                after = HistoryVersion {
                    version: version(last_offset, timestamp_ns, *terms),
                    resume_offset: ends[append],
                    position,
                    event_count: next_number(part)
                        .map_or(ends[append], |it| it.saturating_add(count)),
                    last_offset,
                    last_timestamp_ns: timestamp_ns,
                    is_whole: part.known.is_whole,
                };
            }
            versions.push(if part.is_append_only { HistoryVersion::default() } else { after });
        }
        CommitCommandResponse { versions, timestamp_ns, position, repeated: false }
    }
}

/// This error does not have `no_effect`, because an earlier copy of the request may have committed
/// before the deletion.
fn deleted(part: &CommandPart) -> Error {
    let detail = format!("stream {:?} was deleted after it was loaded; load it again", part.stream);
    Error::new(ErrorCode::OffsetMismatch, detail)
}
