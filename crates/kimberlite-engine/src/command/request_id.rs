//! Finds the earlier command with a request id, and decides whether a command repeats it.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use kimberlite_log::BlockLocation;
use kimberlite_wire::block::content_hash;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use super::access::PartAccess;
use super::digest::{CommandDigest, PartKey};
use super::parts::CommandRef;
use super::scan::{Budget, History, Order};
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::read::subject_history::find_event_id;
use crate::read::{ReadPath, findings_keys};
use crate::state::Stream;

/// What precedes the index in the ids of a part's events; `None` without a request id. Commands on
/// different subjects may share a request id.
pub(crate) fn event_id_prefix(request_id: &str, subject: &str) -> Option<String> {
    if request_id.is_empty() {
        return None;
    } else if subject.is_empty() {
        return Some(request_id.to_string());
    }
    let hash = content_hash(format!("{request_id}\0{subject}").as_bytes());
    Some(format!("{request_id}/{:016x}", u64::from_be_bytes(hash.as_chunks().0[0])))
}

/// A stored command with the request id.
pub(super) struct EarlierCommand {
    pub(super) position: u64,
    pub(super) timestamp_ns: u64,
    stream_id: u64,
    is_same: bool,
    /// Either outcome confirms that its event exists.
    pub(super) access: Option<PartAccess>,
}

impl EarlierCommand {
    /// Fails unless the command repeats it. The error does not say what differs, which could
    /// confirm a guess about an erased party.
    pub(super) fn repeated(self) -> Result<EarlierCommand, Error> {
        if self.is_same {
            return Ok(self);
        }
        let rest = "has this request id, but its command had other parts or another fingerprint, \
                    or can no longer be compared because events were removed; nothing was stored. \
                    If this is a retry, the first call has committed";
        let error = Error::conflict(ErrorCode::EventIdConflict, "an event", self.stream_id, rest);
        Err(error.without_effect())
    }
}

pub(super) struct RequestSearch<'a> {
    pub(super) reads: &'a ReadPath,
    pub(super) caller: &'a Caller,
    pub(super) command: CommandRef<'a>,
    pub(super) streams: &'a [Option<Arc<Stream>>],
    pub(super) budget: &'a Budget<'a>,
}

impl RequestSearch<'_> {
    /// Searches the events up to a position, in the parts that `may_have_id`.
    ///
    /// Unless `append_only_counts`, another command's id in an append-only part is ignored. A
    /// repeat is still found there, because the first call may have had events for no other part.
    pub(super) fn find(
        &self,
        position: u64,
        append_only_counts: bool,
        may_have_id: impl Fn(usize) -> bool,
    ) -> Result<Option<EarlierCommand>, Error> {
        if self.command.request_id.is_empty() {
            return Ok(None);
        }
        for (index, part) in self.command.parts.iter().enumerate() {
            let Some(stream) = self.streams[index].as_ref().filter(|_| may_have_id(index)) else {
                continue;
            };
            let history = self.history(index, stream);
            let Some((offset, block)) = self.first_event(history, 0..history.end_at(position)?)?
            else {
                continue;
            };
            let is_same = self.is_same(history, offset, block.index)?;
            if is_same || append_only_counts || !part.is_append_only {
                return Ok(Some(EarlierCommand {
                    position: block.index,
                    timestamp_ns: block.timestamp_ns,
                    stream_id: stream.identity.stream_id,
                    is_same,
                    access: PartAccess::new(stream, part, offset..offset + 1, 1),
                }));
            }
        }
        Ok(None)
    }

    fn history<'s>(&'s self, index: usize, stream: &'s Stream) -> History<'s> {
        let subject = &self.command.parts[index].subject;
        History { reads: self.reads, stream, subject, budget: self.budget }
    }

    /// The event that has the id of a part's first one.
    fn first_event(
        &self,
        history: History<'_>,
        offsets: Range<u64>,
    ) -> Result<Option<(u64, BlockLocation)>, Error> {
        let prefix = event_id_prefix(self.command.request_id, history.subject).unwrap_or_default();
        let subject = history.subjects().first().map(String::as_bytes);
        find_event_id(
            self.reads,
            history.stream,
            format!("{prefix}/0").as_bytes(),
            subject,
            offsets,
        )
    }

    /// Whether the command repeats the one that has stored an event at this offset and position.
    fn is_same(&self, history: History<'_>, offset: u64, position: u64) -> Result<bool, Error> {
        let event = history.scan(offset..offset + 1, Order::OldestFirst, |found| {
            let origin = found.view.attributes().origin();
            let is_own = origin.is_some_and(|it| it.written_by == self.caller.principal());
            let mut metadata = found.values(Attribute::Metadata);
            let stored = metadata.next().and_then(|(_, json)| CommandDigest::stored(json));
            Ok(ControlFlow::Break((is_own, stored)))
        })?;
        let Some((is_own, stored)) = event else { return Ok(false) };
        // A caller without a read grant could otherwise confirm guesses about others' events.
        if !is_own && !permissions::allows(self.caller.grants(), Action::Read, history.stream) {
            return Ok(false);
        }
        let Some((stored, _)) = stored else { return self.has_same_parts(position) };
        let mut keys = Vec::with_capacity(self.streams.len());
        for (index, stream) in self.streams.iter().enumerate() {
            // A commit creates the streams of all its parts.
            let Some(stream) = stream else { return Ok(false) };
            keys.push((&stream.identity.name[..], self.key(index, stream, &stored, position)?));
        }
        let matches = |key: &str| CommandDigest::new(self.command, &keys, key).matches(&stored);
        if !keys.iter().any(|(_, key)| matches!(key, PartKey::Missing)) {
            return Ok(matches(""));
        }
        let tenant_keys = self.tenant_keys(history.stream.identity.tenant_id, position)?;
        Ok(tenant_keys.iter().any(|key| matches(key)))
    }

    /// The tenant's keys that existed at a position, and that no erasure request has destroyed.
    fn tenant_keys(&self, tenant_id: u64, position: u64) -> Result<Vec<String>, Error> {
        let loader = &self.reads.loader;
        let requests = self.reads.applied.catalogue().live(tenant_id)?.requests.clone();
        let Some(requests) = requests else { return Ok(Vec::new()) };
        Ok(findings_keys::texts(loader, &requests, 0..requests.end_at(loader.index(), position)?))
    }

    /// Compares the parts with those of a command that has no digest. A part that lacks the id
    /// cannot be told from another party's, which would wrongly be told that its command has run.
    fn has_same_parts(&self, position: u64) -> Result<bool, Error> {
        let migration_end = self.reads.applied.catalogue().migration_end();
        let migration_end = migration_end.filter(|end| position < *end);
        let mut events = 0;
        for (index, stream) in self.streams.iter().enumerate() {
            let Some(stream) = stream else { return Ok(false) };
            let history = self.history(index, stream);
            let offsets = match migration_end {
                // Another system may have given the events of one command different times.
                Some(end) => 0..history.end_at(end)?,
                None => history.end_at(position - 1)?..history.end_at(position)?,
            };
            if self.first_event(history, offsets.clone())?.is_none() {
                return Ok(false);
            }
            if migration_end.is_none() {
                history.scan(offsets, Order::OldestFirst, |found| {
                    events += found.indexes.len() as u64;
                    Ok(ControlFlow::<()>::Continue(()))
                })?;
            }
        }
        if migration_end.is_some() {
            return Ok(true);
        }
        // A command with several parts was a transaction. Any other event in it had another part.
        self.budget.require_own_thread()?;
        Ok(self.reads.loader.transaction_events(position)?.is_none_or(|all| all == events))
    }

    /// The key that a part had in the command with this digest, if it was one of its parts.
    fn key(
        &self,
        index: usize,
        stream: &Stream,
        digest: &CommandDigest,
        position: u64,
    ) -> Result<PartKey, Error> {
        let history = self.history(index, stream);
        let start = history.end_at(position - 1)?;
        let salt = history.scan(start..history.end_at(position)?, Order::OldestFirst, |found| {
            let metadata = found.values(Attribute::Metadata);
            let mut stored = metadata.filter_map(|(_, json)| CommandDigest::stored(json));
            let salt = stored.find(|(stored, _)| stored == digest).map(|(_, salt)| salt);
            Ok(salt.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        })?;
        if let Some(salt) = salt {
            return Ok(PartKey::Emitted(salt));
        } else if self.command.parts[index].is_append_only {
            return Ok(PartKey::Missing);
        }
        let order = Order::NewestFirst { types: &[] };
        let last = history.scan(0..start, order, |it| Ok(ControlFlow::Break(it.last_offset())))?;
        history.unchanged_key(last)
    }
}
