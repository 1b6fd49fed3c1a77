//! Reads a segment in order: frames, entries and the seal, up to its end or the first damage. Used
//! by recovery, and by the index for complete segments.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::DiskFile;
use crate::errors::{corruption, storage};
use crate::format::bytes::is_zero;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryError, EntryHeader, EntryLocation, EntryView};
use crate::format::padding::{lookahead, padding_len};
use crate::format::segment::{
    FRAME_BYTES, FRAME_MAGIC, GroupFrame, LogIdentity, SEGMENT_HEADER_BYTES, Seal,
};
use crate::format::segment_summary::LogCursor;

/// How much is read at a time, unless a frame is longer.
const READ_BYTES: usize = 1 << 20;
/// The unit in which the page cache is bypassed. Linux evicts a large page only as a whole.
pub(crate) const UNCACHED_BYTES: u64 = 2 << 20;
/// Smaller than `READ_BYTES`, so that a scrub step reads little beyond its end.
const UNCACHED_READ_BYTES: usize = 128 << 10;
/// The unit in which a disk fails to read.
const PAGE_BYTES: u64 = 4096;
/// The content of such a page in an encrypted file.
const ENCRYPTED_PAGE_BYTES: u64 = 3840;

/// How a window treats the page cache and read errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadMode {
    Strict,
    /// Unwritten space reads as zeroes even in an encrypted file.
    Sparse,
    /// Unreadable pages read as invalid bytes, unless nothing is readable.
    Tolerant,
    /// Reads from the disk itself. Unreadable pages always read as invalid bytes.
    Uncached {
        evicted_upto: u64,
    },
}

/// Called for every entry in order.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&EntryView<'_>, EntryLocation) -> Result<(), Error>;

/// Buffers a file that is read from start to end.
#[derive(Debug)]
pub(crate) struct FileWindow {
    segment: u64,
    file: Arc<dyn DiskFile>,
    file_len: u64,
    /// The position of the buffer in the file.
    start: u64,
    /// Never shrinks, so that it need not be zeroed again.
    buffer: Vec<u8>,
    /// How much of the buffer is valid.
    filled: usize,
    mode: ReadMode,
}

impl FileWindow {
    pub(crate) fn new(segment: u64, file: Arc<dyn DiskFile>) -> Result<FileWindow, Error> {
        let file_len = file
            .len()
            .map_err(|e| storage(format_args!("get the length of segment {segment}"), &e))?;
        let (buffer, mode) = (Vec::new(), ReadMode::Strict);
        Ok(FileWindow { segment, file, file_len, start: 0, buffer, filled: 0, mode })
    }

    /// Keeps a bad sector from hiding the data around it.
    pub(crate) fn tolerant(self) -> FileWindow {
        FileWindow { mode: ReadMode::Tolerant, ..self }
    }

    /// For searching the space after the end of the log.
    pub(crate) fn sparse(self) -> FileWindow {
        FileWindow { mode: ReadMode::Sparse, ..self }
    }

    /// Reads nothing after `end`.
    pub(crate) fn ending_at(self, end: u64) -> FileWindow {
        FileWindow { file_len: self.file_len.min(end), ..self }
    }

    /// Bypasses the page cache where the system allows it, and reads nothing after `end`.
    pub(crate) fn uncached(self, end: u64) -> FileWindow {
        FileWindow { mode: ReadMode::Uncached { evicted_upto: 0 }, ..self.ending_at(end) }
    }

    pub(crate) fn file_len(&self) -> u64 {
        self.file_len
    }

    /// The frame at a position, if an intact one begins there.
    pub(crate) fn frame(
        &mut self,
        position: u64,
        identity: LogIdentity,
    ) -> Result<Option<GroupFrame>, Error> {
        let segment = self.segment;
        let bytes = self.bytes(position, FRAME_BYTES)?;
        Ok(bytes.and_then(|bytes| GroupFrame::decode(bytes, position, segment, identity.salt)))
    }

    /// The frame at a position or after the padding there, and its start.
    pub(crate) fn next_frame(
        &mut self,
        position: u64,
        identity: LogIdentity,
    ) -> Result<Option<(u64, GroupFrame)>, Error> {
        let start = self.skip_padding(position)?;
        Ok(self.frame(start, identity)?.map(|frame| (start, frame)))
    }

    /// The frame that ends where the window ends, and its content. The search goes backwards, so it
    /// reads little more than that frame. Event data cannot imitate a salted frame.
    pub(crate) fn last_frame(
        &mut self,
        identity: LogIdentity,
    ) -> Result<Option<(GroupFrame, &[u8])>, Error> {
        let (segment, end) = (self.segment, self.file_len);
        let available = end.saturating_sub(SEGMENT_HEADER_BYTES);
        let mut count = FRAME_BYTES.min(available);
        loop {
            let Some(bytes) = self.bytes(end - count, count)? else { return Ok(None) };
            let found = (0..count).rev().filter(|at| at % 8 == 0).find_map(|at| {
                let position = end - count + at;
                GroupFrame::decode(&bytes[at as usize..], position, segment, identity.salt)
                    .filter(|frame| position + FRAME_BYTES + u64::from(frame.length) == end)
            });
            if let Some(frame) = found {
                let length = u64::from(frame.length);
                return Ok(self.bytes(end - length, length)?.map(|content| (frame, content)));
            }
            if count == available {
                return Ok(None);
            }
            count = available.min(PAGE_BYTES.max(count * 4));
        }
    }

    /// The position after any zeroes that may be padding.
    pub(crate) fn skip_padding(&mut self, position: u64) -> Result<u64, Error> {
        let count = lookahead(position).min(self.file_len.saturating_sub(position));
        Ok(position + self.bytes(position, count)?.map_or(0, |bytes| padding_len(bytes, position)))
    }

    /// Whether there are only zeroes, or nothing, where the next frame would be.
    pub(crate) fn is_unwritten(&mut self, position: u64) -> Result<bool, Error> {
        let mut bytes = [0; FRAME_BYTES as usize];
        let start = self.skip_padding(position)?;
        Ok(self.file.read_sparse_at(start, &mut bytes).is_ok() && is_zero(&bytes))
    }

    /// Searches after the damage at the start of `bytes` for a frame that begins with one of these
    /// entries. Returns its position and that index. Event data cannot imitate a salted frame.
    pub(crate) fn resynchronize(
        &mut self,
        bytes: Range<u64>,
        indexes: Range<u64>,
        identity: LogIdentity,
    ) -> Result<Option<(u64, u64)>, Error> {
        let (mut position, end) = (bytes.start + 8, bytes.end.min(self.file_len));
        while position + FRAME_BYTES < end
            && let Some(page) = self.bytes(position, PAGE_BYTES.min(end - position))?
        {
            let Some(word) = page.chunks_exact(8).position(|word| word[..4] == FRAME_MAGIC) else {
                position += PAGE_BYTES;
                continue;
            };
            position += word as u64 * 8;
            if self.frame(position, identity)?.is_some()
                && let Some(head) = self.bytes(position + FRAME_BYTES, ENTRY_HEADER_BYTES as u64)?
                && let Ok(header) = EntryHeader::decode(head)
                && indexes.contains(&header.index)
            {
                return Ok(Some((position, header.index)));
            }
            position += 8;
        }
        Ok(None)
    }

    /// Returns a range of the file; `None` if the file ends before.
    pub(crate) fn bytes(&mut self, position: u64, count: u64) -> Result<Option<&[u8]>, Error> {
        let end = position.saturating_add(count);
        if end > self.file_len {
            return Ok(None);
        }
        if position < self.start || end > self.start + self.filled as u64 {
            let is_uncached = matches!(self.mode, ReadMode::Uncached { .. });
            let least = if is_uncached { UNCACHED_READ_BYTES } else { READ_BYTES };
            let wanted = (self.file_len - position).min(count.max(least as u64)) as usize;
            if self.buffer.len() < wanted {
                self.buffer = vec![0; wanted];
            }
            (self.start, self.filled) = (position, 0);
            self.filled = self.read(position, wanted).map_err(|e| {
                storage(format_args!("read segment {} at {position}", self.segment), &e)
            })?;
        }
        let from = (position - self.start) as usize;
        // `None` if the file was truncated after its length was read.
        Ok(self.buffer[..self.filled].get(from..from + count as usize))
    }

    fn read(&mut self, position: u64, count: usize) -> io::Result<usize> {
        let (buffer, end) = (&mut self.buffer[..count], position + count as u64);
        if let ReadMode::Uncached { evicted_upto } = &mut self.mode
            && end > *evicted_upto
        {
            let start = (position - position % UNCACHED_BYTES).max(*evicted_upto);
            *evicted_upto = end.next_multiple_of(UNCACHED_BYTES).min(self.file_len);
            // Where this is unsupported, the cached bytes are still worth validating.
            let _ = self.file.drop_cache(start..*evicted_upto);
        }
        if self.mode == ReadMode::Sparse {
            return self.file.read_sparse_at(position, buffer);
        }
        let error = match self.file.read_at(position, buffer) {
            Err(error) if self.mode != ReadMode::Strict => error,
            result => return result,
        };
        let (mut at, mut is_any_readable) = (position, false);
        while at < end {
            // An encrypted page holds fewer bytes, so either kind of boundary ends a read.
            let boundary = |page_bytes| (at + 1).next_multiple_of(page_bytes);
            let next = boundary(PAGE_BYTES).min(boundary(ENCRYPTED_PAGE_BYTES)).min(end);
            let page = &mut buffer[(at - position) as usize..(next - position) as usize];
            match self.file.read_at(at, page) {
                Ok(read) if read == page.len() => is_any_readable = true,
                // A constant could equal the lost bytes, and so hide the error.
                _ => page.iter_mut().enumerate().for_each(|(n, byte)| *byte = !(n % 251) as u8),
            }
            at = next;
        }
        if is_any_readable || self.mode != ReadMode::Tolerant { Ok(count) } else { Err(error) }
    }
}

/// How a segment ends.
#[derive(Debug)]
pub(crate) struct SegmentEnd {
    /// The end of the last valid frame.
    pub end: u64,
    /// The position up to which the last valid frame proves the segment durable.
    pub durable_upto: u64,
    pub sealed: bool,
    /// The next segment, if its file name was durable when this one was sealed; otherwise 0.
    pub next_segment: u64,
    /// Whether the last valid frame is the shutdown frame.
    pub ends_cleanly: bool,
    /// What is wrong at `end`; `None` if there are only zeroes or nothing.
    pub damage: Option<&'static str>,
}

enum NextFrame {
    /// With its position.
    Frame(u64, GroupFrame),
    /// Only zeroes or nothing.
    End,
    Damaged(&'static str),
}

/// Scans segments in order.
pub(crate) struct SegmentScanner<'a> {
    pub identity: LogIdentity,
    /// Advances with every entry.
    pub cursor: &'a mut LogCursor,
    pub visit: Visit<'a>,
}

impl SegmentScanner<'_> {
    /// Scans a segment from a frame, up to which it is known to be durable. Visits the entries of a
    /// frame only after the whole frame was found valid.
    pub(crate) fn scan(
        &mut self,
        segment: u64,
        file: &Arc<dyn DiskFile>,
        position: u64,
    ) -> Result<SegmentEnd, Error> {
        let mut window = FileWindow::new(segment, Arc::clone(file))?;
        let from_start = position <= SEGMENT_HEADER_BYTES;
        let mut end = SegmentEnd {
            end: position,
            durable_upto: if from_start { 0 } else { position },
            sealed: false,
            next_segment: 0,
            ends_cleanly: false,
            damage: None,
        };
        while !end.sealed {
            let (start, frame) = match self.next_frame(&mut window, end.end)? {
                NextFrame::Frame(start, frame) => (start, frame),
                NextFrame::End => break,
                NextFrame::Damaged(why) => {
                    end.damage = Some(why);
                    break;
                }
            };
            let content_at = start + FRAME_BYTES;
            let length = u64::from(frame.length);
            let Some(content) = window.bytes(content_at, length)? else {
                end.damage = Some("a group is longer than its file");
                break;
            };
            match self.content(segment, content_at, content)? {
                Ok(seal) => {
                    end.sealed = seal.is_some();
                    end.next_segment = seal.map_or(0, |seal| seal.next_segment);
                }
                Err(why) => {
                    end.damage = Some(why);
                    break;
                }
            }
            end.ends_cleanly = length == 0;
            end.durable_upto = frame.durable_upto;
            end.end = content_at + length;
        }
        Ok(end)
    }

    fn next_frame(&self, window: &mut FileWindow, position: u64) -> Result<NextFrame, Error> {
        let Some((start, frame)) = window.next_frame(position, self.identity)? else {
            return Ok(match window.is_unwritten(position)? {
                true => NextFrame::End,
                false => NextFrame::Damaged("a group should begin here, but its frame is damaged"),
            });
        };
        if start > position {
            // A small frame that was lost can look like padding, but leaves a gap in the indexes.
            let head = window.bytes(start + FRAME_BYTES, ENTRY_HEADER_BYTES as u64)?;
            let first = head.and_then(|head| EntryHeader::decode(head).ok());
            let next = self.cursor.next_index;
            if frame.committed >= next || first.is_some_and(|entry| entry.index > next) {
                return Ok(NextFrame::End);
            }
        }
        Ok(NextFrame::Frame(start, frame))
    }

    /// Validates a frame's content and then visits it; returns the seal if it is one. The inner
    /// error says what is damaged.
    fn content(
        &mut self,
        segment: u64,
        position: u64,
        content: &[u8],
    ) -> Result<Result<Option<Seal>, &'static str>, Error> {
        if Seal::is_seal(content) {
            return match Seal::decode(content) {
                Some(seal) => self.check_seal(&seal, segment, position).map(|()| Ok(Some(seal))),
                None => Ok(Err("the checksum of the seal does not match")),
            };
        }
        let mut entries = Vec::new();
        let mut at = 0;
        while at < content.len() {
            match EntryView::parse(&content[at..]) {
                Ok((view, len)) => {
                    entries.push((view, position + at as u64));
                    at += len;
                }
                Err(EntryError::Damaged(why)) => return Ok(Err(why)),
                Err(EntryError::Unsupported(what)) => {
                    return Err(newer_version(segment, position + at as u64, &what));
                }
            }
        }
        for (view, position) in entries {
            self.entry(&view, segment, position)?;
        }
        Ok(Ok(None))
    }

    /// All checksums of the entry match, so one in the wrong place is not a torn write.
    fn entry(&mut self, view: &EntryView<'_>, segment: u64, position: u64) -> Result<(), Error> {
        let header = view.header();
        if header.index != self.cursor.next_index {
            let why = format!(
                "it has entry {}, but {} is expected",
                header.index, self.cursor.next_index
            );
            return Err(corruption(segment, position, why));
        }
        if header.timestamp_ns < self.cursor.last_timestamp_ns {
            return Err(corruption(segment, position, "an entry is older than the previous one"));
        }
        self.cursor.advance(header.kind, header.epoch, header.ordinal, header.timestamp_ns);
        let (index, entry_len) = (header.index, header.entry_len);
        (self.visit)(view, EntryLocation { index, segment, position, entry_len })
    }

    fn check_seal(&self, seal: &Seal, segment: u64, position: u64) -> Result<(), Error> {
        let next_index = self.cursor.next_index;
        if seal.segment == segment && seal.last_index.checked_add(1) == Some(next_index) {
            return Ok(());
        }
        let why = format!(
            "its seal is for segment {} with last entry {}, but the last entry here is {}",
            seal.segment,
            seal.last_index,
            next_index - 1
        );
        Err(corruption(segment, position, why))
    }
}

fn newer_version(segment: u64, position: u64, what: &str) -> Error {
    let detail = format!(
        "segment {segment} has {what} at byte {position}, which this version does not support; \
         open the log with the version that wrote it or a newer one"
    );
    Error::new(ErrorCode::VersionMismatch, detail)
}
