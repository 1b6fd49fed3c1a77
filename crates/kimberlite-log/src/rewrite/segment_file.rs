//! Writes one segment from start to end. A complete one with compacted blocks is packed.

use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use super::segment_output::SegmentOutput;
use crate::disk::packing::PackingDisk;
use crate::disk::{Disk, DiskFile};
use crate::errors::storage;
use crate::format::entry::EntryDraft;
use crate::format::file_names;
use crate::format::group::{self, GroupBuffer, GroupContext, GroupLayout};
use crate::format::log_entry::LogEntry;
use crate::format::segment::{
    GroupFrame, LogIdentity, SEAL_BYTES, SEGMENT_HEADER_BYTES, Seal, SegmentHeader,
};
use crate::format::segment_summary::{LogCursor, SegmentSummary};

/// The position of a block has 32 bits in the index.
const MAX_SEGMENT_BYTES: u64 = u32::MAX as u64;
/// The zeroes after the last entry of a log, into which a writer goes on.
const ROOM_BYTES: usize = 4096;

/// Whose log a segment belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Framing {
    /// A single node's: every entry is committed.
    Alone,
    /// A member's, which can be cut after any entry that follows the committed one.
    Member { committed: u64 },
}

/// A segment that nobody uses before all of it is durable. Each frame may therefore state that
/// everything before it is.
#[derive(Debug)]
pub(super) struct SegmentFile {
    output: SegmentOutput,
    header: SegmentHeader,
    framing: Framing,
    cursor: LogCursor,
    end: u64,
    buffer: GroupBuffer,
}

impl SegmentFile {
    /// Creates the file `name` for the segment that begins at `cursor`.
    pub(super) fn create(
        disk: &PackingDisk,
        name: &str,
        (identity, segment): (LogIdentity, u64),
        cursor: LogCursor,
        framing: Framing,
    ) -> Result<SegmentFile, Error> {
        let file = disk.create(name);
        let file =
            file.map_err(|e| storage(format_args!("create {name} in {}", disk.description()), &e))?;
        let header = SegmentHeader { identity, segment, first_index: cursor.next_index };
        let (output, buffer) = (SegmentOutput::new(disk, name, file, 0), GroupBuffer::default());
        let mut created = SegmentFile { output, header, framing, cursor, end: 0, buffer };
        created.write(&header.encode())?;
        Ok(created)
    }

    /// Continues a single node's segment at `end`. Later bytes are zeroed, so that the remains of a
    /// torn write cannot be mistaken for a frame.
    pub(super) fn reopen(
        disk: &PackingDisk,
        file: Arc<dyn DiskFile>,
        header: SegmentHeader,
        cursor: LogCursor,
        end: u64,
    ) -> Result<SegmentFile, Error> {
        let len = file.len().map_err(|e| storage("get the length of a segment", &e))?;
        let cleared = file.clear(end..len.max(end));
        cleared.map_err(|e| write_failed(header.segment, &e))?;
        let output = SegmentOutput::new(disk, &file_names::segment(header.segment), file, end);
        let (framing, buffer) = (Framing::Alone, GroupBuffer::default());
        Ok(SegmentFile { output, header, framing, cursor, end, buffer })
    }

    pub(super) fn number(&self) -> u64 {
        self.header.segment
    }

    pub(super) fn cursor(&self) -> LogCursor {
        self.cursor
    }

    /// Whether sealing it will pack it.
    pub(super) fn is_packing(&self) -> bool {
        self.output.is_packing()
    }

    /// What the index needs to know of it once it is sealed.
    pub(super) fn summary(&self) -> SegmentSummary {
        self.cursor.summary(self.header.first_index, self.end)
    }

    /// Appends the next entries. CORRUPTION if they do not continue the log.
    pub(super) fn append(&mut self, entries: &[LogEntry]) -> Result<(), Error> {
        if entries.iter().any(LogEntry::is_compacted) {
            self.output.start_packing();
        }
        entries.chunk_by(|a, b| a.term == b.term).try_for_each(|run| self.append_of_term(run))
    }

    fn append_of_term(&mut self, entries: &[LogEntry]) -> Result<(), Error> {
        let mut after = self.cursor;
        for LogEntry { index, draft, .. } in entries {
            if *index != after.next_index {
                let detail =
                    format!("got entry {index}, but entry {} is expected", after.next_index);
                return Err(Error::new(ErrorCode::Corruption, detail));
            }
            after.advance(draft.kind, draft.epoch, draft.ordinal, draft.timestamp_ns);
        }
        let drafts: Vec<&EntryDraft> = entries.iter().map(|entry| &*entry.draft).collect();
        let lens = group::validate(&drafts, self.cursor.last_timestamp_ns).map_err(|error| {
            let first = self.cursor.next_index;
            let detail = format!("the entries from {first} on are invalid: {}", error.detail);
            Error::new(ErrorCode::Corruption, detail)
        })?;
        let layout = match self.framing {
            Framing::Alone => GroupLayout::new(&lens, 0..lens.len(), u64::MAX, 1),
            Framing::Member { .. } => GroupLayout::frame_each(&lens, 0..lens.len(), 1),
        };
        let end = self.end + layout.bytes();
        if end > MAX_SEGMENT_BYTES {
            return Err(Error::limit("the length of a segment in bytes", end, MAX_SEGMENT_BYTES));
        }
        let context = GroupContext {
            segment: self.number(),
            salt: self.header.identity.salt,
            position: self.end,
            durable_upto: self.end,
            committed: self.committed(),
            term: entries[0].term,
            first_index: self.cursor.next_index,
        };
        self.buffer.fill(&[], &drafts, &layout, &context, &mut Vec::new());
        let written = self.output.write(&self.buffer.parts(&drafts));
        written.map_err(|e| write_failed(self.number(), &e))?;
        (self.end, self.cursor) = (end, after);
        Ok(())
    }

    /// Completes the segment, and returns its file, which is not synced yet.
    pub(super) fn seal(&mut self, next_exists: bool) -> Result<Arc<dyn DiskFile>, Error> {
        let seal = Seal {
            segment: self.number(),
            first_index: self.header.first_index,
            last_index: self.cursor.next_index - 1,
            last_timestamp_ns: self.cursor.last_timestamp_ns,
            next_segment: if next_exists { self.number() + 1 } else { 0 },
        };
        self.write(&seal.encode(self.end, self.committed(), self.header.identity.salt))?;
        self.output.complete(self.header, self.end).map_err(|e| write_failed(self.number(), &e))
    }

    /// Ends the last segment of a log as a clean shutdown does, and returns its file, which is not
    /// synced yet.
    pub(super) fn shut_down(&mut self) -> Result<Arc<dyn DiskFile>, Error> {
        if self.end > SEGMENT_HEADER_BYTES {
            let frame = GroupFrame {
                segment: self.number(),
                durable_upto: self.end,
                committed: self.committed(),
                length: 0,
                salt: self.header.identity.salt,
            };
            self.write(&frame.encode())?;
        }
        self.write(&[0; ROOM_BYTES + SEAL_BYTES as usize])?;
        self.output.flush().map_err(|e| write_failed(self.number(), &e))
    }

    fn committed(&self) -> u64 {
        let last_index = self.cursor.next_index - 1;
        match self.framing {
            Framing::Alone => last_index,
            Framing::Member { committed } => committed.min(last_index),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.output.write(&[bytes]).map_err(|e| write_failed(self.number(), &e))?;
        self.end += bytes.len() as u64;
        Ok(())
    }
}

fn write_failed(segment: u64, error: &std::io::Error) -> Error {
    storage(format_args!("write segment {segment}"), error)
}
