//! Entries as the members of a cluster pass them to each other.

use std::sync::Arc;

use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{Error, ErrorCode};

use super::bytes::padded;
use super::entry::{EntryDraft, EntryError, EntryView, RequestRow, block_headers};

/// An entry to which a leader has given its place in the log. Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The term of that leader.
    pub term: u64,
    /// The entry's index, from 1.
    pub index: u64,
    /// The segment that holds it on every member, so that their digests can be compared.
    pub segment: u64,
    /// The content.
    pub draft: Arc<EntryDraft>,
}

impl LogEntry {
    /// Adds the bytes that a segment holds of it to `out`. They do not include `segment`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let end = out.len() + padded(self.draft.entry_len()) as usize;
        self.draft.encode_head(self.term, self.index, out);
        out.extend_from_slice(&self.draft.blocks);
        out.resize(end, 0);
    }

    /// Decodes the entry at the start of `bytes`; also returns its length. CORRUPTION if a checksum
    /// does not match, VERSION_MISMATCH if a newer version has written it.
    pub fn decode(segment: u64, bytes: &[u8]) -> Result<(LogEntry, usize), Error> {
        let (view, len) = EntryView::parse(bytes).map_err(|error| match error {
            EntryError::Damaged(why) => Error::new(ErrorCode::Corruption, why),
            EntryError::Unsupported(what) => {
                let detail = format!("this version does not support {what}; upgrade it");
                Error::new(ErrorCode::VersionMismatch, detail)
            }
        })?;
        Ok((LogEntry::from_view(segment, &view), len))
    }

    /// Whether it has a redacted or expired block.
    pub fn is_compacted(&self) -> bool {
        block_headers(&self.draft.blocks).any(|(_, header)| header.is_compacted())
    }

    /// Whether both are the same entry, apart from what compaction has removed from either.
    pub fn is_copy_of(&self, other: &LogEntry) -> bool {
        if !self.is_compacted() && !other.is_compacted() {
            return self == other;
        }
        let preserved = |LogEntry { term, index, segment, draft }: &LogEntry| {
            let numbers = [*term, *index, *segment, draft.epoch, draft.ordinal, draft.timestamp_ns];
            let rows =
                Vec::from_iter(draft.rows.iter().map(|row| RequestRow { digest: 0, ..*row }));
            (numbers, rows, draft.kind, draft.block_count, draft.blocks.len())
        };
        let (a, b) = (&self.draft.blocks, &other.draft.blocks);
        preserved(self) == preserved(other)
            && block_headers(a).all(|(at, _)| is_same_block(&a[at..], &b[at..]) == Some(true))
    }

    pub(crate) fn from_view(segment: u64, view: &EntryView<'_>) -> LogEntry {
        let header = view.header();
        let draft = Arc::new(EntryDraft {
            kind: header.kind,
            epoch: header.epoch,
            ordinal: header.ordinal,
            timestamp_ns: header.timestamp_ns,
            rows: view.rows().collect(),
            command: view.command().to_vec(),
            blocks: view.blocks().to_vec(),
            block_count: header.block_count,
        });
        LogEntry { term: header.term, index: header.index, segment, draft }
    }
}

/// Compares two blocks after removing from each what the other lacks.
fn is_same_block(a: &[u8], b: &[u8]) -> Option<bool> {
    let (a, b) = (StoredBlock::parse(a).ok()?, StoredBlock::parse(b).ok()?);
    Some(match a.header.is_expired() || b.header.is_expired() {
        true => a.expired() == b.expired(),
        false => a.redacted(&b.erased()).ok()? == b.redacted(&a.erased()).ok()?,
    })
}
