//! Follows the entries that another process adds to a log which is open read-only here.

use std::io;
use std::sync::Arc;

use kimberlite_wire::{Error, ErrorCode};

use crate::disk::DiskFile;
use crate::disk::open_files::OpenFiles;
use crate::errors::{corruption, storage};
use crate::format::bytes::is_zero;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader, EntryView};
use crate::format::file_names::{self, LAST_REMOVAL};
use crate::format::padding::{lookahead, padding_len};
use crate::format::segment::{
    FRAME_BYTES, GroupFrame, LogIdentity, SEGMENT_HEADER_BYTES, Seal, SegmentHeader,
    SegmentHeaderError,
};
use crate::last_removal;

/// How far after an invalid frame a later one is looked for.
const SEARCHED_BYTES: u64 = 64 << 10;

/// A segment, and a position in it.
pub(crate) type FilePosition = (u64, u64);

/// The newest entry that was visited. If it is still there, so are all before it.
#[derive(Clone, Copy, Debug)]
struct LastEntry {
    at: FilePosition,
    frame_end: u64,
    identity: [u64; 3],
}

fn identity_of(header: &EntryHeader) -> [u64; 3] {
    [header.term, header.index, header.timestamp_ns]
}

/// A position after the entries that a read-only log shows.
#[derive(Clone, Debug)]
pub struct LogWatch {
    files: Arc<OpenFiles>,
    identity: LogIdentity,
    /// The index of the last entry that the log shows.
    shown: u64,
    /// `None` if the log ends at damage.
    start: Option<FilePosition>,
    last: Option<LastEntry>,
}

type Visit<'a> = &'a mut dyn FnMut(&EntryView<'_>) -> Result<(), Error>;

impl LogWatch {
    pub(crate) fn new(
        files: Arc<OpenFiles>,
        identity: LogIdentity,
        shown: u64,
        start: Option<FilePosition>,
    ) -> Self {
        let start = start.map(|(segment, at)| (segment, at.max(SEGMENT_HEADER_BYTES)));
        LogWatch { files, identity, shown, start, last: None }
    }

    /// Visits the entries that were written since the last call, including those that are not
    /// committed yet. If the writer has replaced any of them, it visits all entries again.
    /// Fails if the log continues but cannot be followed, such as after damage or with a new key,
    /// and if it appears to end before the writer's newest removal.
    pub fn poll(&mut self, visit: Visit<'_>) -> Result<(), Error> {
        // The writer announces a removal after writing it, so this is read first.
        let removal = last_removal::read(self.files.disk(), self.identity.salt);
        let removal = removal.map_err(|e| storage(format_args!("read {LAST_REMOVAL}"), &e))?;
        self.follow(visit)?;
        let reached =
            self.last.map_or(self.shown, |LastEntry { identity: [_, index, _], .. }| index);
        if reached >= removal {
            return Ok(());
        }
        let detail = format!(
            "events were removed at position {removal}, but the log is readable only up to position \
             {reached}. If reopening does not help, run `kimberlite repair`, or delete the file \
             {LAST_REMOVAL} to read the database with the removed events"
        );
        Err(Error::new(ErrorCode::Corruption, detail))
    }

    fn follow(&mut self, visit: Visit<'_>) -> Result<(), Error> {
        let Some(start) = self.start else { return Ok(()) };
        let (mut segment, mut position) = self.last.map_or(start, |l| (l.at.0, l.frame_end));
        let mut file = self.open(segment)?;
        if let Some(last) = self.last {
            let header = EntryHeader::decode(&file.read(last.at.1, ENTRY_HEADER_BYTES as u64)?);
            if !header.is_ok_and(|header| identity_of(&header) == last.identity) {
                self.last = None;
                return self.follow(visit);
            }
        }
        loop {
            // The writer seals a segment before it starts the next, so this is read first.
            let next = self.open(segment + 1)?;
            let continues = next.has_header;
            if continues {
                file = self.open(segment)?;
            }
            match (self.visit_frames(&file, &mut position, visit)?, continues) {
                (_, false) => return Ok(()),
                (true, true) => {
                    (segment, position, file) = (segment + 1, SEGMENT_HEADER_BYTES, next)
                }
                (false, true) => {
                    return Err(corruption(segment, position, "a frame is unreadable"));
                }
            }
        }
    }

    /// Returns whether it has reached the seal.
    fn visit_frames(
        &mut self,
        file: &WatchedFile,
        position: &mut u64,
        visit: Visit<'_>,
    ) -> Result<bool, Error> {
        let mut must_be_valid = false;
        loop {
            let bytes = file.read(*position, lookahead(*position) + FRAME_BYTES)?;
            let padding = padding_len(&bytes, *position);
            let (bytes, at) = (&bytes[padding as usize..], *position + padding);
            let frame = GroupFrame::decode(bytes, at, file.segment, self.identity.salt);
            let (start, length) = (at + FRAME_BYTES, frame.map_or(0, |it| it.length.into()));
            let content = file.read(start, length)?;
            if Seal::is_seal(&content) {
                return Ok(true);
            } else if frame.is_some()
                && self.visit_entries((file.segment, start), &content, visit)?
            {
                (*position, must_be_valid) = (start + length, false);
            } else if must_be_valid {
                return Err(corruption(file.segment, at, "a frame is unreadable"));
            } else if !is_zero(bytes) && self.is_durable(file, at, at + length)? {
                // The first read may have overlapped the write.
                must_be_valid = true;
            } else {
                return Ok(false);
            }
        }
    }

    /// Returns whether all of a frame's content is valid.
    fn visit_entries(
        &mut self,
        (segment, start): FilePosition,
        content: &[u8],
        visit: Visit<'_>,
    ) -> Result<bool, Error> {
        let (mut at, mut last, frame_end) = (0, self.last, start + content.len() as u64);
        while at < content.len() {
            let Ok((entry, len)) = EntryView::parse(&content[at..]) else { return Ok(false) };
            visit(&entry)?;
            let identity = identity_of(entry.header());
            last = Some(LastEntry { at: (segment, start + at as u64), frame_end, identity });
            at += len;
        }
        self.last = last;
        Ok(true)
    }

    /// Whether a frame soon after `from` proves that invalid bytes are no torn or unfinished write.
    fn is_durable(&self, file: &WatchedFile, invalid: u64, from: u64) -> Result<bool, Error> {
        let bytes = file.read(from, SEARCHED_BYTES)?;
        Ok((0..SEARCHED_BYTES).step_by(8).any(|at| {
            GroupFrame::decode(&bytes[at as usize..], from + at, file.segment, self.identity.salt)
                .is_some_and(|frame| frame.durable_upto > invalid)
        }))
    }

    /// Opens a segment by name, because the writer may have replaced its file.
    fn open(&self, segment: u64) -> Result<WatchedFile, Error> {
        let file = match self.files.disk().open(&file_names::segment(segment)) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(failed(segment, &e)),
            file => WatchedFile { segment, file: file.ok(), has_header: false },
        };
        match SegmentHeader::decode(&file.read(0, SEGMENT_HEADER_BYTES)?) {
            Err(SegmentHeaderError::Damaged) => Ok(file),
            Ok(it) if it.identity == self.identity => Ok(WatchedFile { has_header: true, ..file }),
            _ => Err(failed(segment, &io::Error::other("the file was encrypted or replaced"))),
        }
    }
}

struct WatchedFile {
    segment: u64,
    file: Option<Arc<dyn DiskFile>>,
    has_header: bool,
}

impl WatchedFile {
    /// Bytes that do not exist read as zeroes.
    fn read(&self, position: u64, len: u64) -> Result<Vec<u8>, Error> {
        let mut bytes = vec![0; len as usize];
        if let Some(file) = &self.file {
            file.read_sparse_at(position, &mut bytes).map_err(|e| failed(self.segment, &e))?;
        }
        Ok(bytes)
    }
}

fn failed(segment: u64, error: &io::Error) -> Error {
    storage(format_args!("read the new entries of segment {segment}"), error)
}
