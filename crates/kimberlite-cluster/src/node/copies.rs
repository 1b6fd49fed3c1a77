//! Fetches committed entries from whichever member has them intact.

use std::collections::VecDeque;
use std::ops::Range;

use kimberlite_engine::member::Replica;
use kimberlite_log::LogEntry;
use kimberlite_wire::{Error, ErrorCode};

use super::state::Node;
use crate::environment::{lock, run_blocking};
use crate::link::client::Link;
use crate::link::repair::{EntriesReply, RepairRequest};
use crate::storage::store::{MESSAGE_BYTES, take_bytes};

/// The first intact entries of a range that this member has, whether or not it has applied them: it
/// may be unable to learn of their commit until the leader has them. The caller checks their terms.
pub(super) async fn local_entries(
    node: &Node,
    indexes: Range<u64>,
) -> Result<Vec<LogEntry>, Error> {
    if let Some(entries) = in_memory(node, indexes.clone()) {
        return Ok(entries);
    }
    let replica = Replica::from(&node.engine);
    run_blocking(&*node.environment, move || replica.entries(indexes)).await?
}

/// `None` if the range begins before the entries in memory, which include all unapplied ones.
fn in_memory(node: &Node, indexes: Range<u64>) -> Option<Vec<LogEntry>> {
    let tail = node.tail.lock();
    (indexes.start >= tail.first_index().max(1))
        .then(|| take_bytes(tail.range(indexes).cloned(), MESSAGE_BYTES))
}

/// The other members' copies of the log.
pub(super) struct PeerCopies<'a> {
    node: &'a Node,
    /// Separate links, so that heartbeats never wait behind entries. The member that last provided
    /// entries comes first.
    peers: VecDeque<(String, Link)>,
}

impl<'a> PeerCopies<'a> {
    pub(super) fn new(node: &'a Node) -> PeerCopies<'a> {
        let members = node.members();
        let mut others: Vec<_> =
            members.membership().nodes().filter(|(id, _)| **id != node.id).collect();
        others.sort_by_cached_key(|(id, _)| !node.observed().peers.contains_key(id));
        let peers = others.iter().map(|(id, at)| (at.address.clone(), node.links.once(**id, at)));
        PeerCopies { node, peers: peers.collect() }
    }

    /// The first entries of a range that this member has applied; at least one.
    pub(super) async fn fetch(&mut self, indexes: Range<u64>) -> Result<Vec<LogEntry>, Error> {
        let mut detail = format!("no other member has provided entry {}", indexes.start);
        for _ in 0..self.peers.len() {
            let (address, link) = &self.peers[0];
            let request = RepairRequest::Entries { indexes: indexes.clone() };
            let why = match link.call(request.encode()).await {
                Ok(EntriesReply { entries, .. }) => match self.matching(entries, indexes.clone()) {
                    entries if entries.is_empty() => "it does not have this entry".to_owned(),
                    entries => return Ok(entries),
                },
                Err(error) => error.detail,
            };
            detail += &format!("; {address}: {why}");
            self.peers.rotate_left(1);
        }
        // This comes last, because the entries may have been loaded from the damaged file.
        let own = self.matching(in_memory(self.node, indexes.clone()).unwrap_or_default(), indexes);
        if own.is_empty() { Err(Error::new(ErrorCode::Corruption, detail)) } else { Ok(own) }
    }

    /// The first entries that this member has applied itself. Index and term identify an entry, so
    /// this excludes those that a later leader has replaced, and those of a diverged member.
    fn matching(&self, entries: Vec<LogEntry>, indexes: Range<u64>) -> Vec<LogEntry> {
        let starts = lock(&self.node.committer).history().term_starts;
        let term_at = |index| {
            let earlier = &starts[..starts.partition_point(|(_, first)| *first <= index)];
            earlier.last().map_or(1, |(term, _)| *term)
        };
        let matched = |(entry, index): (LogEntry, u64)| {
            ((entry.index, entry.term) == (index, term_at(index))).then_some(entry)
        };
        let applied = indexes.start..indexes.end.min(self.node.engine.position() + 1);
        entries.into_iter().zip(applied).map_while(matched).collect()
    }
}
