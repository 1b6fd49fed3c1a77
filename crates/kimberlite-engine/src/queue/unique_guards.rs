//! What the committer needs to decide on a stream with a unique index, without reading the log.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use super::subject_watch::SubjectWatch;
use crate::state::{AppliedState, Claim, FieldIndex, Owner, Owners, Stream, ValueHash};
use crate::sync::lock;

/// Keeps the claims that a stream gets from an offset on, until it is dropped.
#[derive(Debug)]
pub(crate) struct ClaimPin {
    applied: Arc<AppliedState>,
    pub(crate) stream: Arc<Stream>,
    path: String,
    pub(crate) start: u64,
}

impl ClaimPin {
    /// Pins the stream's end or, if the index still has its first owners, their offset. It then
    /// also returns them.
    pub(crate) fn new(
        applied: &Arc<AppliedState>,
        stream: &Arc<Stream>,
        index: &FieldIndex,
    ) -> (ClaimPin, Option<Arc<Owners>>) {
        let stream_id = stream.identity.stream_id;
        let claims = &mut lock(&applied.tails).claims;
        let first = claims.first_owners(stream_id, index);
        let start = first.map_or_else(|| stream.head().0, |first| first.start);
        let owners = first.map(|first| first.owners.clone());
        claims.pin(stream_id, &index.path, start);
        let path = index.path.clone();
        (ClaimPin { applied: applied.clone(), stream: stream.clone(), path, start }, owners)
    }
}

impl Drop for ClaimPin {
    fn drop(&mut self) {
        let stream_id = self.stream.identity.stream_id;
        lock(&self.applied.tails).claims.unpin(stream_id, &self.path, self.start);
    }
}

/// The claims of one append under one unique index.
#[derive(Debug)]
pub(crate) struct UniqueGuard {
    pub(crate) index: Arc<FieldIndex>,
    pub(crate) claims: Vec<Claim>,
    /// `None` if no claim takes a value.
    pub(crate) search: Option<OwnerSearch>,
}

/// Finds who owned the values of an append at the pinned offset.
#[derive(Debug)]
pub(crate) struct OwnerSearch {
    pub(crate) pin: ClaimPin,
    /// The first claim of each value whose search has not begun.
    pub(crate) queued: Vec<Claim>,
    /// Those of the current search, by value.
    pub(crate) wanted: HashMap<ValueHash, Claim>,
    /// The offsets that remain to be searched for them.
    pub(crate) unsearched: Range<u64>,
    pub(crate) candidates: Vec<OwnerCandidate>,
    /// The result. It may omit an owner that is the subject of the value's first claim.
    pub(crate) owners: Arc<Owners>,
}

/// An event with a wanted value, which owns it unless its subject has a later claim.
#[derive(Debug)]
pub(crate) struct OwnerCandidate {
    pub(crate) value: ValueHash,
    pub(crate) owner: Owner,
    pub(crate) subject: Vec<u8>,
    /// The offsets that remain to be searched for that claim.
    pub(crate) unsearched: Range<u64>,
}

impl OwnerSearch {
    pub(crate) fn is_done(&self) -> bool {
        self.queued.is_empty() && self.wanted.is_empty() && self.candidates.is_empty()
    }
}

/// The result of reading a whole stream, for an index that is being made unique.
#[derive(Debug)]
pub(crate) struct CheckedStream {
    /// The check is outdated if the tenant has a removal after this position.
    pub(crate) valid_at: u64,
    pub(crate) pin: ClaimPin,
    /// All owners at the pinned offset.
    pub(crate) owners: Arc<Owners>,
}

/// The subjects that lose a unique value because all of their events expire. The expiry is outdated
/// if one of them gets another event.
#[derive(Debug)]
pub(crate) struct LapsingOwners {
    pub(crate) stream_id: u64,
    pub(crate) subjects: HashSet<ValueHash>,
    pub(crate) watch: Arc<SubjectWatch>,
}
