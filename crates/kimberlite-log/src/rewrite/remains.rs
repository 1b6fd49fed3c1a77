//! Finds what is still intact in a damaged segment.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::format::bytes::padded;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader};
use crate::format::log_entry::LogEntry;
use crate::format::segment::{FRAME_BYTES, GroupFrame, SEGMENT_HEADER_BYTES, Seal};

/// How much is read at a time, and lost if the disk cannot read a part of it.
const READ_BYTES: usize = 64 << 10;
/// No segment is longer.
const MAX_FILE_BYTES: u64 = 1 << 32;

/// The intact parts of a segment, wherever they are.
#[derive(Debug, Default)]
pub(super) struct Remains {
    /// By index.
    pub entries: BTreeMap<u64, LogEntry>,
    /// The highest index in an intact header of an entry.
    pub last_index: u64,
    /// The most that a frame states to be durable, and to be committed.
    pub durable_upto: u64,
    pub committed: u64,
    pub seal: Option<Seal>,
}

impl Remains {
    /// Searches the whole file. Only frames lead to entries, because an event can look like an
    /// entry, but cannot know the salt.
    pub(super) fn of(file: &Arc<dyn DiskFile>, segment: u64, salt: u32) -> Remains {
        let mut bytes = vec![0; file.len().unwrap_or(0).min(MAX_FILE_BYTES) as usize];
        for (number, part) in bytes.chunks_mut(READ_BYTES).enumerate() {
            // What cannot be read stays zero, like any other damage.
            let _ = file.read_at((number * READ_BYTES) as u64, part);
        }
        let mut remains = Remains::default();
        let mut at = SEGMENT_HEADER_BYTES as usize;
        while at < bytes.len() {
            let Some(frame) = GroupFrame::decode(&bytes[at..], at as u64, segment, salt) else {
                at += 8;
                continue;
            };
            remains.durable_upto = remains.durable_upto.max(frame.durable_upto);
            remains.committed = remains.committed.max(frame.committed);
            let start = at + FRAME_BYTES as usize;
            at = bytes.len().min(start.saturating_add(frame.length as usize));
            remains.add_content(segment, &bytes[start..at]);
        }
        remains
    }

    fn add_content(&mut self, segment: u64, mut content: &[u8]) {
        self.seal = self.seal.or(Seal::decode(content));
        while let Ok(header) = EntryHeader::decode(content) {
            self.last_index = self.last_index.max(header.index);
            if let Ok((entry, _)) = LogEntry::decode(segment, content) {
                self.entries.insert(entry.index, entry);
            }
            let len = (padded(header.entry_len.into()) as usize).max(ENTRY_HEADER_BYTES);
            content = content.get(len..).unwrap_or_default();
        }
    }
}
