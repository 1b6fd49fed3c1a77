//! What the applied entries say about a cluster: its members, and where each term begins. A member
//! that starts would otherwise have to search its whole log for them.

use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};

/// The term of a single node's entries.
pub(crate) const SINGLE_NODE_TERM: u64 = 1;

/// The members and terms of the applied entries; empty for a single node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterHistory {
    /// The index and the body of the last entry that names the members.
    pub membership: Option<(u64, Vec<u8>)>,
    /// Each term after the first with the index of its first entry, in order.
    pub term_starts: Vec<(u64, u64)>,
}

impl ClusterHistory {
    /// Notes the term of the next entry.
    pub(super) fn note_term(&mut self, term: u64, index: u64) {
        if term > self.term_starts.last().map_or(SINGLE_NODE_TERM, |(last, _)| *last) {
            self.term_starts.push((term, index));
        }
    }

    /// A single node's is no bytes at all.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some((index, body)) = &self.membership {
            index.put(&mut out);
            put_bytes(&mut out, body);
            for (term, first_index) in &self.term_starts {
                term.put(&mut out);
                first_index.put(&mut out);
            }
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<ClusterHistory, DecodeError> {
        let (reader, mut history) = (&mut Reader::new(bytes), ClusterHistory::default());
        if !reader.is_empty() {
            history.membership = Some((u64::take(reader)?, reader.take_bytes()?.to_vec()));
        }
        while !reader.is_empty() {
            history.term_starts.push((u64::take(reader)?, u64::take(reader)?));
        }
        Ok(history)
    }
}
