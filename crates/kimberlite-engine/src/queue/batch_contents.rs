//! What the committer must know about a removal's events to compare them with a new rule.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

/// The subjects and commit times of the events that a batch removes. It is never stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchContents {
    hasher: RandomState,
    /// The hashes of each subject with its stream's id, and with 0 for all streams.
    subjects: HashSet<u64>,
    /// By stream, the commit time of the newest event.
    newest_ns: HashMap<u64, u64>,
}

impl BatchContents {
    pub(crate) fn add(&mut self, stream_id: u64, subject: &[u8], commit_ns: u64) {
        for scope in [0, stream_id] {
            self.subjects.insert(self.hasher.hash_one((scope, subject)));
        }
        let newest_ns = self.newest_ns.entry(stream_id).or_default();
        *newest_ns = commit_ns.max(*newest_ns);
    }

    /// Whether an event of a stream, or for 0 of any stream, has this subject.
    pub(crate) fn has_subject(&self, stream_id: u64, subject: &[u8]) -> bool {
        self.subjects.contains(&self.hasher.hash_one((stream_id, subject)))
    }

    /// Whether an event of a stream was committed at this time or later.
    pub(crate) fn has_events_from(&self, stream_id: u64, from_ns: u64) -> bool {
        self.newest_ns.get(&stream_id).is_none_or(|newest_ns| *newest_ns >= from_ns)
    }
}
