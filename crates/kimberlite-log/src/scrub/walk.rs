//! Validates the committed part of a segment frame by frame, and continues after damage.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::Error;

use crate::disk::DiskFile;
use crate::errors::storage;
use crate::format::entry::{EntryError, EntryLocation, EntryView};
use crate::format::file_names;
use crate::format::segment::{FRAME_BYTES, SEAL_BYTES, SEGMENT_HEADER_BYTES, Seal, SegmentHeader};
use crate::index::segment_check::SegmentCheck;
use crate::index::segment_index::{CommittedExtent, SegmentIndex};
use crate::known_damage::DamageRecord;
use crate::scan::FileWindow;

/// A run of whole frames that failed validation. It may include the header and the seal.
#[derive(Clone, Debug)]
pub(super) struct Gap {
    pub bytes: Range<u64>,
    /// The entries that belong there.
    pub indexes: Range<u64>,
    pub why: &'static str,
}

/// Opens a segment by name, because a cached descriptor would hide that the file was removed or
/// replaced. `None` if it is missing.
pub(super) fn open(index: &SegmentIndex, segment: u64) -> Result<Option<Arc<dyn DiskFile>>, Error> {
    match index.files.disk().open(&file_names::segment(segment)) {
        Ok(file) => Ok(Some(file)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(storage(format_args!("open segment {segment}"), &e)),
    }
}

/// Describes the first damage in a file that is not part of a log, if it has any.
pub(crate) fn find_damage(
    extent: CommittedExtent,
    file: Arc<dyn DiskFile>,
) -> Result<Option<&'static str>, Error> {
    let (window, known) = (FileWindow::new(extent.header.segment, file)?, &DamageRecord::default());
    let next_index = extent.header.first_index;
    SegmentWalk { extent, known, window, position: 0, next_index, index_check: None }
        .advance_to(extent.end)
}

pub(super) struct SegmentWalk<'a> {
    extent: CommittedExtent,
    known: &'a DamageRecord,
    window: FileWindow,
    /// The start of the next frame, or 0 before the header.
    pub position: u64,
    pub next_index: u64,
    /// Receives the valid entries.
    pub index_check: Option<&'a mut SegmentCheck>,
}

impl<'a> SegmentWalk<'a> {
    pub(super) fn new(
        extent: CommittedExtent,
        known: &'a DamageRecord,
        file: Arc<dyn DiskFile>,
    ) -> Result<SegmentWalk<'a>, Error> {
        let window = FileWindow::new(extent.header.segment, file)?.uncached(extent.end);
        let next_index = extent.header.first_index;
        Ok(SegmentWalk { extent, known, window, position: 0, next_index, index_check: None })
    }

    /// Advances to `position` or just beyond it. Stops at damage, and returns the reason.
    pub(super) fn advance_to(&mut self, position: u64) -> Result<Option<&'static str>, Error> {
        while self.position < position.min(self.extent.end) {
            let checked = match self.position {
                0 => self.check_header()?,
                at if at >= self.extent.frames_end() => self.check_seal()?,
                _ => self.check_frame()?,
            };
            match checked {
                Ok(len) => self.position += len,
                Err(why) => return Ok(Some(why)),
            }
        }
        Ok(None)
    }

    /// All damage up to the end of the committed data.
    pub(super) fn gaps(mut self) -> Result<Vec<Gap>, Error> {
        let (mut gaps, extent) = (Vec::new(), self.extent);
        while let Some(why) = self.advance_to(extent.end)? {
            let (start, first_index) = (self.position, self.next_index);
            // The frame after the padding is the one that failed.
            let failed = if start == 0 { 0 } else { self.window.skip_padding(start)? };
            let found = self.window.resynchronize(
                failed..extent.frames_end(),
                first_index..extent.next_index,
                extent.header.identity,
            )?;
            (self.position, self.next_index) = found.unwrap_or((extent.end, extent.next_index));
            let (bytes, indexes) = (start..self.position, first_index..self.next_index);
            gaps.push(Gap { bytes, indexes, why });
        }
        Ok(gaps)
    }

    fn check_header(&mut self) -> Result<Result<u64, &'static str>, Error> {
        let header = self.window.bytes(0, SEGMENT_HEADER_BYTES)?.map(SegmentHeader::decode);
        let is_valid = header == Some(Ok(self.extent.header));
        Ok(is_valid.then_some(SEGMENT_HEADER_BYTES).ok_or("its header is damaged"))
    }

    fn check_seal(&mut self) -> Result<Result<u64, &'static str>, Error> {
        let SegmentHeader { identity, segment, .. } = self.extent.header;
        let (frame, len) = (self.window.frame(self.position, identity)?, SEAL_BYTES - FRAME_BYTES);
        let seal = self.window.bytes(self.position + FRAME_BYTES, len)?.and_then(Seal::decode);
        let expected = (segment, self.extent.next_index - 1);
        let is_valid = frame.is_some_and(|frame| u64::from(frame.length) == len)
            && seal.is_some_and(|seal| (seal.segment, seal.last_index) == expected);
        Ok(is_valid.then_some(SEAL_BYTES).ok_or("its seal is damaged"))
    }

    fn check_frame(&mut self) -> Result<Result<u64, &'static str>, Error> {
        let at = self.window.skip_padding(self.position)?;
        if at == self.extent.frames_end() && self.next_index == self.extent.next_index {
            return Ok(Ok(at - self.position));
        }
        let (start, frame) =
            (at + FRAME_BYTES, self.window.frame(at, self.extent.header.identity)?);
        // Padding cannot hide a committed entry.
        let frame = frame.filter(|frame| at == self.position || frame.committed < self.next_index);
        let len = frame.map(|frame| u64::from(frame.length));
        let Some(len) = len.filter(|len| start + len <= self.extent.frames_end()) else {
            return Ok(Err("a frame is damaged or missing"));
        };
        let Some(mut content) = self.window.bytes(start, len)? else {
            return Ok(Err("the file is truncated"));
        };
        if self.known.rejects(start, content) {
            return Ok(Err("a block does not match its stream's hash chain"));
        }
        let (mut next_index, end) = (self.next_index, start + len);
        while !content.is_empty() {
            match EntryView::parse(content) {
                Ok((entry, len)) if entry.header().index == next_index => {
                    if let Some(check) = &mut self.index_check {
                        let (segment, entry_len) =
                            (self.extent.header.segment, entry.header().entry_len);
                        let (index, position) = (next_index, end - content.len() as u64);
                        check.add(&entry, EntryLocation { index, segment, position, entry_len });
                    }
                    content = &content[len..];
                }
                Ok(_) => return Ok(Err("an entry is out of sequence")),
                Err(EntryError::Damaged(why)) => return Ok(Err(why)),
                Err(EntryError::Unsupported(_)) => {
                    return Ok(Err("an entry has an unknown format"));
                }
            }
            next_index += 1;
        }
        self.next_index = next_index;
        Ok(Ok(end - self.position))
    }
}
