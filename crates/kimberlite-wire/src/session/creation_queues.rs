//! Keeps appends by name behind an earlier append that may create their stream. Otherwise, their
//! lookups could overtake the creation and fail.

use std::collections::{BTreeSet, VecDeque};

use super::named_stream::NamedStream;
use super::types::CallId;

/// Only the oldest append of each queue sends a lookup.
#[derive(Debug, Default)]
pub(super) struct CreationQueues {
    /// By the hash of the name. A collision only delays an append.
    appends: BTreeSet<(u64, CallId)>,
    /// Calls that have become the oldest of their queue.
    pub(super) unblocked: VecDeque<u64>,
}

impl CreationQueues {
    /// Returns whether an unresolved append must wait for an earlier one.
    pub(super) fn join(&mut self, stream: &NamedStream, id: CallId) -> bool {
        let hash = stream.name_hash();
        let must_wait = self.oldest(hash).is_some_and(|oldest| oldest < id);
        if must_wait || stream.create.is_some() {
            self.appends.insert((hash, id));
        }
        must_wait
    }

    pub(super) fn leave(&mut self, stream: &NamedStream, id: CallId) {
        let hash = stream.name_hash();
        if self.appends.remove(&(hash, id))
            && let Some(next) = self.oldest(hash).filter(|next| *next > id)
        {
            self.unblocked.push_back(next.0);
        }
    }

    fn oldest(&self, hash: u64) -> Option<CallId> {
        let (found, id) = *self.appends.range((hash, CallId(0))..).next()?;
        (found == hash).then_some(id)
    }
}
