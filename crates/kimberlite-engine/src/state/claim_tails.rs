//! The claims at the end of streams with a unique index, which let the committer check appends
//! without reading the log.
//!
//! A tail exists only while it is pinned, and has the claims from its oldest pin on. Invariant: it
//! ends at its stream's applied end, because it is locked while blocks are applied.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use super::claims::{Claim, Owners, RecentClaims, visit_stored_events};
use super::field_index::FieldIndex;

/// How long the appends that were prepared before an index became unique may take to reach the
/// committer. A later one fails with a retryable error.
const MIN_FIRST_OWNERS_AGE: Duration = Duration::from_secs(5);
/// Bounds a tail that only its first owners pin, because no append arrives to retire them.
const MAX_CLAIMS_AFTER_FIRST_OWNERS: usize = 1 << 20;

/// All owners, as the creation of a unique index has found them. They replace the lookups that
/// earlier appends have not made, and those that would scan the stream until the index is built.
#[derive(Debug)]
pub(crate) struct FirstOwners {
    index_id: u64,
    created_ns: u64,
    installed_at: Instant,
    /// The offset at which they were the owners.
    pub(crate) start: u64,
    pub(crate) owners: Arc<Owners>,
}

impl FirstOwners {
    pub(crate) fn may_retire(&self) -> bool {
        self.installed_at.elapsed() >= MIN_FIRST_OWNERS_AGE
    }
}

#[derive(Debug)]
pub(crate) struct ClaimTail {
    path_text: String,
    path: FieldPath,
    /// The offsets from which it must have all claims, each with its number of pins.
    pins: BTreeMap<u64, usize>,
    claims: VecDeque<Claim>,
    pub(crate) recent: RecentClaims,
    /// These have a pin of their own.
    first_owners: Option<FirstOwners>,
    /// Set if a block could not be decoded, which leaves the tail incomplete.
    failure: Option<Error>,
}

impl ClaimTail {
    /// The first owners, unless they belong to a creation that did not commit or was dropped.
    pub(crate) fn first_owners(&self, index: &FieldIndex) -> Option<&FirstOwners> {
        let first = self.first_owners.as_ref()?;
        (first.index_id == index.id && first.created_ns == index.created_ns).then_some(first)
    }

    /// The newest claim of each subject, in order.
    pub(crate) fn newest_claims(&self) -> impl Iterator<Item = &Claim> {
        self.claims.iter().filter(|claim| self.recent.is_newest(claim))
    }

    fn add_block(&mut self, bytes: &[u8]) -> Result<(), Error> {
        visit_stored_events(&StoredBlock::parse(bytes)?, |offset, subject, data| {
            if let Some(claim) = Claim::of(&self.path, offset, subject, data) {
                self.recent.add(&claim);
                self.claims.push_back(claim);
            }
        })
    }

    fn unpin(&mut self, start: u64) {
        let Some(count) = self.pins.get_mut(&start) else { return };
        *count -= 1;
        if *count == 0 {
            self.pins.remove(&start);
        }
        // Without a pin, the whole tail is dropped.
        let Some((&oldest, _)) = self.pins.first_key_value() else { return };
        while let Some(claim) = self.claims.pop_front_if(|claim| claim.offset < oldest) {
            self.recent.remove(&claim);
        }
    }

    fn retire_first_owners(&mut self) {
        if let Some(first) = self.first_owners.take() {
            self.unpin(first.start);
        }
    }
}

/// By stream: a tail for each path that is pinned.
#[derive(Debug, Default)]
pub(crate) struct ClaimTails(HashMap<u64, Vec<ClaimTail>>);

impl ClaimTails {
    /// Fails unless the tail is pinned and complete.
    pub(crate) fn get(&self, stream_id: u64, path: &str) -> Result<&ClaimTail, Error> {
        let tail = self.0.get(&stream_id).into_iter().flatten().find(|it| it.path_text == path);
        let tail = tail.ok_or_else(|| Error::new(ErrorCode::Internal, "no claims are pinned"))?;
        tail.failure.clone().map_or(Ok(tail), Err)
    }

    pub(crate) fn first_owners(&self, stream_id: u64, index: &FieldIndex) -> Option<&FirstOwners> {
        let tail = self.0.get(&stream_id)?.iter().find(|tail| tail.path_text == index.path)?;
        tail.first_owners(index).filter(|_| tail.failure.is_none())
    }

    /// Keeps the claims from `start` on until [`ClaimTails::unpin`]. That offset is the stream's
    /// end, read under this lock, or is pinned already.
    pub(crate) fn pin(&mut self, stream_id: u64, path: &str, start: u64) -> &mut ClaimTail {
        let tails = self.0.entry(stream_id).or_default();
        let at = tails.iter().position(|tail| tail.path_text == path).unwrap_or_else(|| {
            tails.push(ClaimTail {
                path_text: path.to_string(),
                path: FieldPath::new(path),
                pins: BTreeMap::new(),
                claims: VecDeque::new(),
                recent: RecentClaims::default(),
                first_owners: None,
                failure: None,
            });
            tails.len() - 1
        });
        *tails[at].pins.entry(start).or_default() += 1;
        &mut tails[at]
    }

    pub(crate) fn unpin(&mut self, stream_id: u64, path: &str, start: u64) {
        self.change(stream_id, |tail| {
            if tail.path_text == path {
                tail.unpin(start);
            }
        });
    }

    /// Keeps the owners at the pinned offset `start`, for an index that is being made unique.
    pub(crate) fn install_first_owners(
        &mut self,
        stream_id: u64,
        index: &FieldIndex,
        start: u64,
        owners: Arc<Owners>,
    ) {
        let tail = self.pin(stream_id, &index.path, start);
        tail.retire_first_owners();
        // The claims so far were not checked, so a replaced one may hide the owner of its value.
        let mut recent = RecentClaims::default();
        tail.newest_claims().for_each(|claim| recent.add(claim));
        tail.recent = recent;
        tail.first_owners = Some(FirstOwners {
            index_id: index.id,
            created_ns: index.created_ns,
            installed_at: Instant::now(),
            start,
            owners,
        });
    }

    /// Drops the first owners of one of a stream's indexes or, without a path, of all.
    pub(crate) fn retire_first_owners(&mut self, stream_id: u64, path: Option<&str>) {
        self.change(stream_id, |tail| {
            if path.is_none_or(|path| tail.path_text == path) {
                tail.retire_first_owners();
            }
        });
    }

    /// Extends a stream's tails, if it has any, by the block at the start of `bytes`.
    #[inline]
    pub(super) fn add_block(&mut self, header: &BlockHeader, bytes: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        self.change(header.stream_id, |tail| {
            if let Err(error) = tail.add_block(bytes) {
                tail.failure = Some(error);
            }
            if tail.claims.len() > MAX_CLAIMS_AFTER_FIRST_OWNERS {
                tail.retire_first_owners();
            }
        });
    }

    /// Changes each tail of a stream, and drops those that have no pin afterwards.
    fn change(&mut self, stream_id: u64, change: impl FnMut(&mut ClaimTail)) {
        let Some(tails) = self.0.get_mut(&stream_id) else { return };
        tails.iter_mut().for_each(change);
        tails.retain(|tail| !tail.pins.is_empty());
        if tails.is_empty() {
            self.0.remove(&stream_id);
        }
    }
}
