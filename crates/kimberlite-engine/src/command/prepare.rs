//! Turns a command into a conditional append, with everything that needs the log or the index.

use std::sync::Arc;

use kimberlite_wire::constant::ANY_OFFSET;
use kimberlite_wire::{
    CommitCommandRequest, Error, EventBatch, StreamAppend, StreamOffset, SubjectCondition, Tags,
    TransactRequest,
};

use super::access::PartAccess;
use super::digest::{CommandDigest, PartKey, Salt};
use super::events::{self, PartEvents};
use super::parts::CommandRef;
use super::request_id::event_id_prefix;
use super::scan::{Budget, History};
use super::validation::{check_version, searched_end};
use crate::caller::Caller;
use crate::commit::{checks, new_salt};
use crate::conditional::id_guard;
use crate::queue::{CommandGuard, IdGuard, Transaction, WriteGuards};
use crate::read::ReadPath;
use crate::state::{Stream, SummaryTypes};

/// A validated `commit_command` request.
pub(super) struct Command {
    pub(super) reads: Arc<ReadPath>,
    pub(super) caller: Arc<Caller>,
    pub(super) request: CommitCommandRequest,
    pub(super) events: EventBatch,
    /// Empty unless the digest may need it, for a part without new events.
    pub(super) tenant_key: String,
}

/// A command that the committer can decide on.
pub(super) struct Prepared {
    pub(super) write: Transaction,
    pub(super) guards: Box<WriteGuards>,
    pub(super) plain: TransactRequest,
    /// For each part, the removal terms of its version after the commit.
    pub(super) next_terms: Vec<u64>,
    pub(super) is_outdated: bool,
}

impl Command {
    pub(super) fn described(&self) -> CommandRef<'_> {
        let CommitCommandRequest { parts, request_id, fingerprint, .. } = &self.request;
        CommandRef { parts, request_id, fingerprint }
    }

    /// Whether only append-only parts can show that the command has run.
    pub(super) fn append_only_counts(&self) -> bool {
        self.request.parts.iter().all(|part| part.is_append_only || part.count == 0)
    }

    /// `guards_append_only` says whether the request id must be absent from append-only parts.
    pub(super) fn prepare(
        &self,
        streams: &[Arc<Stream>],
        guards_append_only: bool,
    ) -> Result<Prepared, Error> {
        let budget = Budget::inline();
        let parts = &self.request.parts;
        let histories = Vec::from_iter(parts.iter().zip(streams).map(|(part, stream)| History {
            reads: &self.reads,
            stream,
            subject: &part.subject,
            budget: &budget,
        }));
        let mut guard =
            CommandGuard { summaries: self.new_summaries(streams), ..Default::default() };
        let mut conditions = Vec::new();
        let mut next_terms = vec![0; parts.len()];
        for (index, part) in parts.iter().enumerate().filter(|(_, part)| !part.is_append_only) {
            let checked = check_version(histories[index], part, index)?;
            let mut version = checked.guard;
            next_terms[index] = checked.next_terms;
            if !part.subject.is_empty() {
                version.condition = Some(conditions.len());
                let condition = SubjectCondition::new(part.subject.clone(), checked.since_offset);
                conditions.push(condition.in_stream(version.stream_id));
            }
            // No read has recorded that the caller uses this state.
            if let Some(last) =
                part.known.last().filter(|_| part.is_snapshot && !version.is_outdated)
                && let Some(access) = PartAccess::new(&streams[index], part, last..last + 1, 1)
            {
                guard.access_records.push(access.encode(&self.caller)?);
            }
            guard.versions.push(version);
        }
        let is_outdated = guard.versions.iter().any(|version| version.is_outdated);
        let (plain, write) = self.transaction(&histories, is_outdated)?;
        let (ids, searched): (Vec<_>, Vec<_>) =
            self.id_guards(streams, guards_append_only)?.into_iter().unzip();
        let mut guards = WriteGuards::pin(&self.reads.applied, ids, conditions, &Tags::default());
        for (id_guard, searched_end) in guards.ids.iter_mut().zip(searched) {
            id_guard.unsearched.start = id_guard.unsearched.start.max(searched_end);
        }
        guards.command = Some(guard);
        Ok(Prepared { write, guards: Box::new(guards), plain, next_terms, is_outdated })
    }

    /// The summary types to register. A caller that only loads a stream cannot delay its expiry.
    fn new_summaries(&self, streams: &[Arc<Stream>]) -> Vec<(u64, SummaryTypes)> {
        let mut new = Vec::new();
        for (part, stream) in self.request.parts.iter().zip(streams) {
            if part.count == 0 || part.summary_types.is_empty() {
                continue;
            }
            let mut types = SummaryTypes::default();
            match part.subject.is_empty() {
                true => types.of_stream.clone_from(&part.summary_types),
                false => types.of_subject.clone_from(&part.summary_types),
            }
            let stream_id = stream.identity.stream_id;
            let catalogue = self.reads.applied.catalogue();
            if !catalogue.summaries.of(stream_id).is_some_and(|known| known.includes(&types)) {
                new.push((stream_id, types));
            }
        }
        new
    }

    /// One append for each stream with events, in which its parts follow each other.
    fn transaction(
        &self,
        histories: &[History<'_>],
        is_outdated: bool,
    ) -> Result<(TransactRequest, Transaction), Error> {
        let CommitCommandRequest { parts, producer_id, sequence, acked_below, count, .. } =
            &self.request;
        let mut plain = TransactRequest {
            producer_id: *producer_id,
            sequence: *sequence,
            acked_below: *acked_below,
            count: *count,
            ..TransactRequest::default()
        };
        let mut digest = self.request.payload_crc;
        let mut ordered = Vec::new();
        for (events, history) in
            self.part_events(histories, is_outdated)?.into_iter().zip(histories)
        {
            let part = events.part;
            digest = crc32c::crc32c_append(digest, part.subject.as_bytes());
            digest = crc32c::crc32c_append(digest, &part.count.to_le_bytes());
            let stream_id = history.stream.identity.stream_id;
            let has_offset = part.subject.is_empty() && !part.is_append_only;
            let offset = if has_offset { part.known.resume_offset } else { ANY_OFFSET };
            if part.count == 0 {
                plain.unchanged.extend(has_offset.then_some(StreamOffset { stream_id, offset }));
                continue;
            }
            let known = plain.appends.iter().position(|append| append.stream_id == stream_id);
            let at = known.unwrap_or(plain.appends.len());
            if known.is_none() {
                plain.appends.push(StreamAppend { stream_id, expected_offset: offset, count: 0 });
            }
            plain.appends[at].count += part.count;
            ordered.push((at, events));
        }
        ordered.sort_by_key(|(at, _)| *at);
        let ordered = Vec::from_iter(ordered.into_iter().map(|(_, events)| events));
        let batch = events::complete(&self.events, &ordered)?;
        plain.payload_crc = batch.crc();
        let payload = batch.payload().clone();
        let (mut write, _) =
            checks::transaction(&self.reads.applied, &self.caller, &plain, payload)?;
        // The salts differ each time, so a resent request is recognized by what it has sent.
        write.request.digest = digest;
        // Several parts need a position of their own, by which a retry finds their keys.
        if parts.len() == 1 {
            write.request.stream_id = plain.appends[0].stream_id;
        }
        Ok((plain, write))
    }

    fn part_events<'a>(
        &'a self,
        histories: &[History<'a>],
        is_outdated: bool,
    ) -> Result<Vec<PartEvents<'a>>, Error> {
        let command = self.described();
        // Even a single part gets one, because a retry without it must read the log entry.
        let needs_digest = !command.request_id.is_empty();
        let mut keys = Vec::new();
        for (part, history) in command.parts.iter().zip(histories).filter(|_| needs_digest) {
            let key = match part.count {
                1.. => PartKey::Emitted(new_salt()),
                0 if part.is_append_only || is_outdated => PartKey::Missing,
                0 => history.unchanged_key(part.known.last())?,
            };
            keys.push((&history.stream.identity.name[..], key));
        }
        let digest = needs_digest.then(|| CommandDigest::new(command, &keys, &self.tenant_key));
        let append_only_counts = self.append_only_counts();
        let mut all = Vec::with_capacity(histories.len());
        let mut end = 0;
        for (index, (part, history)) in command.parts.iter().zip(histories).enumerate() {
            let salt = match keys.get(index) {
                Some((_, PartKey::Emitted(salt))) => Some(salt),
                _ => None,
            };
            let id_prefix = match salt.filter(|_| part.is_append_only && !append_only_counts) {
                Some(salt) => Some(unique_prefix(command.request_id, salt)),
                None => event_id_prefix(command.request_id, &part.subject),
            };
            let start = end;
            end += part.count as usize;
            all.push(PartEvents {
                part,
                stream_name: &history.stream.identity.name,
                indexes: start..end,
                id_prefix,
                digest: digest.zip(salt).map(|(digest, salt)| digest.member(salt)),
            });
        }
        Ok(all)
    }

    /// The ids that must be new, each with the offset up to which the command's load has searched.
    fn id_guards(
        &self,
        streams: &[Arc<Stream>],
        guards_append_only: bool,
    ) -> Result<Vec<(IdGuard, u64)>, Error> {
        let mut guards = Vec::new();
        for (part, stream) in self.request.parts.iter().zip(streams) {
            let prefix = event_id_prefix(&self.request.request_id, &part.subject);
            let Some(prefix) = prefix.filter(|_| guards_append_only || !part.is_append_only) else {
                continue;
            };
            // A part without new events may have had some in the first call.
            let ids =
                Vec::from_iter((0..part.count.max(1)).map(|index| format!("{prefix}/{index}")));
            let ids = Vec::from_iter(ids.iter().map(String::as_bytes));
            let batch =
                EventBatch::from_slices(&vec![&[][..]; ids.len()], [&[], &[], &ids, &[], &[]])?;
            let searched_end = searched_end(part, stream).unwrap_or(0);
            guards.push((id_guard(&(stream.identity.stream_id, batch))?, searched_end));
        }
        Ok(guards)
    }
}

/// Many commands with one request id may credit an append-only part, and their events' ids differ.
fn unique_prefix(request_id: &str, salt: &Salt) -> String {
    let hash = kimberlite_wire::block::content_hash(salt);
    format!("{request_id}/{:016x}", u64::from_be_bytes(hash.as_chunks().0[0]))
}
