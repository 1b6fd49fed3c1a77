//! Rewrites a damaged range in place. Only that range is written, so an interrupted repair cannot
//! spread the damage.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::{Error, ErrorCode};

use super::layout::{PlacedEntry, Placement, encode_frames, place_only_entry};
use super::walk::{self, Gap};
use crate::compaction::compactor::Compactor;
use crate::compaction::edit;
use crate::disk::DiskFile;
use crate::errors::{corruption, storage};
use crate::format::block_location::BlockLocation;
use crate::format::bytes::padded;
use crate::format::entry::{ENTRY_HEADER_BYTES, EntryHeader, EntryView, block_headers};
use crate::format::file_names;
use crate::format::log_entry::LogEntry;
use crate::format::segment::{FRAME_BYTES, SEGMENT_HEADER_BYTES, Seal};
use crate::index::segment_index::{CommittedExtent, SegmentIndex};
use crate::scan::FileWindow;

/// How much is written per sync, because a commit may have to wait for it. It is a multiple of a
/// page's content both without encryption (4,096 bytes) and with it (3,840).
const WRITE_BYTES: u64 = 960 << 10;

/// Finds the block of a stream id that holds an offset; `None` if the database has no such block.
pub type LocateBlock<'a> = &'a dyn Fn(u64, u64) -> Result<Option<BlockLocation>, Error>;

/// A damaged range of a segment, and the entries collected for its repair so far.
#[derive(Debug)]
pub struct DamagedRange {
    index: Arc<SegmentIndex>,
    extent: CommittedExtent,
    gap: Gap,
    entries: Vec<PlacedEntry>,
    compactor: Option<Arc<Compactor>>,
}

impl DamagedRange {
    pub(super) fn new(index: Arc<SegmentIndex>, extent: CommittedExtent, gap: Gap) -> DamagedRange {
        DamagedRange { index, extent, gap, entries: Vec::new(), compactor: None }
    }

    /// Applies the log's removals to the copies, so that the repair restores no removed event.
    pub fn with_removals(self, compactor: Arc<Compactor>) -> DamagedRange {
        DamagedRange { compactor: Some(compactor), ..self }
    }

    /// Collects the range's entries in order, from the local file where they are intact and
    /// otherwise from `copies`. Returns the indexes to fetch for the next call, or `None` once the
    /// range is rewritten and durable. The damage stays known until the segment is checked again.
    ///
    /// CORRUPTION if the copies do not match this log, or if the original layout is uncertain.
    pub fn repair(
        &mut self,
        copies: &[LogEntry],
        locate: LocateBlock<'_>,
    ) -> Result<Option<Range<u64>>, Error> {
        let segment = self.extent.header.segment;
        let (file, known) = (walk::open(&self.index, segment)?, self.index.damage_record(segment));
        let window = file.clone().map(|file| FileWindow::new(segment, file)).transpose()?;
        let mut window = window.map(|window| window.uncached(self.gap.bytes.end));
        for index in self.gap.indexes.clone().skip(self.entries.len()) {
            let local =
                window.as_mut().map_or(Ok(None), |window| self.find_local(window, index))?;
            let entry = match (local, copies.binary_search_by_key(&index, |copy| copy.index)) {
                (Some((at, bytes)), _)
                    if EntryView::parse(&bytes).is_ok() && !known.rejects(at, &bytes) =>
                {
                    PlacedEntry { bytes, placement: Placement::At(at) }
                }
                (local, Ok(number)) => self.place(&copies[number], local, locate)?,
                (_, Err(_)) => return Ok(Some(index..self.gap.indexes.end)),
            };
            self.entries.push(entry);
        }
        // A missing file is created in the format of the active one.
        let active = || self.index.files.segment(self.index.complete_count() + 1).ok();
        let is_padded = file.clone().or_else(active).is_some_and(|file| file.needs_padding());
        if let Some(window) = window.as_mut().filter(|_| is_padded) {
            let frames = self.frames();
            place_only_entry(window.skip_padding(frames.start)?, frames, &mut self.entries);
        }
        let bytes = self
            .encode(is_padded)
            .ok_or_else(|| self.error("its layout cannot be reconstructed"))?;
        if known.rejects(self.gap.bytes.start, &bytes) {
            return Err(self.error("the copy does not match the hash chain either"));
        }
        let written = self.index.change_segment(segment, || self.write(file, &bytes));
        written.map_err(|e| storage(format_args!("repair segment {segment}"), &e))?;
        self.index.known_damage().repairs += 1;
        Ok(None)
    }

    /// The part of the range between the header and the seal.
    fn frames(&self) -> Range<u64> {
        let Range { start, end } = self.gap.bytes;
        start.max(SEGMENT_HEADER_BYTES)..end.min(self.extent.frames_end())
    }

    /// The position and bytes of the next entry, if its header is intact. It looks only directly
    /// after the previous entry, because event data can imitate an entry.
    fn find_local(
        &self,
        window: &mut FileWindow,
        index: u64,
    ) -> Result<Option<(u64, Vec<u8>)>, Error> {
        let mut at = match self.entries.last() {
            None => self.frames().start,
            Some(PlacedEntry { bytes, placement: Placement::At(at) }) => at + bytes.len() as u64,
            Some(_) => return Ok(None),
        };
        let mut damaged_frames = 0;
        while damaged_frames <= 1
            && let Some(head) = window.bytes(at, ENTRY_HEADER_BYTES as u64)?.map(<[u8]>::to_vec)
        {
            if let Some(header) = EntryHeader::decode(&head).ok().filter(|h| h.index == index) {
                let whole = window.bytes(at, padded(header.entry_len.into()))?;
                return Ok(Some((at, whole.map_or(head, <[u8]>::to_vec))));
            }
            at = window.next_frame(at, self.index.identity)?.map_or(at, |(start, _)| start);
            damaged_frames += u32::from(window.frame(at, self.index.identity)?.is_none());
            at += FRAME_BYTES;
        }
        Ok(None)
    }

    /// Validates a copy against what remains of the original, and finds its position.
    fn place(
        &self,
        copy: &LogEntry,
        local: Option<(u64, Vec<u8>)>,
        locate: LocateBlock<'_>,
    ) -> Result<PlacedEntry, Error> {
        let mismatch = || self.error(&format!("the copy of entry {} does not match", copy.index));
        let mut bytes = Vec::new();
        copy.encode(&mut bytes);
        let (entry, _) = EntryView::parse(&bytes).map_err(|_| mismatch())?;
        let edited = self.apply_removals(&entry, locate)?;
        // Compaction changes the checksums of the rows and of the header, but no other field.
        let has_removals = self.compactor.as_ref().is_some_and(|c| c.removals.last_position() > 0);
        let compared =
            if has_removals || copy.is_compacted() { 8..64 } else { 0..ENTRY_HEADER_BYTES };
        let mut placement = match local {
            _ if copy.segment != self.extent.header.segment => return Err(mismatch()),
            Some((at, old)) if old.get(compared.clone()) == bytes.get(compared) => {
                Placement::At(at)
            }
            Some(_) => return Err(mismatch()),
            None => Placement::Free,
        };
        let mut within = entry.blocks_position();
        while within < entry.bytes().len() && !matches!(placement, Placement::At(_)) {
            let block = BlockHeader::decode(&bytes[within..])?;
            match locate(block.stream_id, block.first_offset) {
                Ok(Some(found)) if found.index == copy.index => {
                    let matches = (found.first_offset, found.timestamp_ns, found.body_len)
                        == (block.first_offset, block.timestamp_ns, block.body_len);
                    let at = u64::from(found.start).checked_sub(within as u64).filter(|_| matches);
                    placement = Placement::At(at.ok_or_else(mismatch)?);
                }
                // The stream was deleted, or the entry belongs to a superseded epoch.
                Ok(_) => {}
                Err(error) if error.code == ErrorCode::Corruption => placement = Placement::Unknown,
                Err(error) => return Err(error),
            }
            within += block.block_len();
        }
        Ok(PlacedEntry { bytes: edited.unwrap_or(bytes), placement })
    }

    /// The copy without the events that are removed here; `None` if it has none. Fails if it lacks
    /// events that are still readable here.
    fn apply_removals(
        &self,
        entry: &EntryView<'_>,
        locate: LocateBlock<'_>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let Some(removals) = self.compactor.as_ref().map(|c| &*c.removals) else { return Ok(None) };
        for (at, block) in block_headers(entry.blocks()).filter(|(_, b)| b.is_compacted()) {
            // The blocks of void entries expire without a removal.
            if edit::is_ahead(&entry.blocks()[at..], removals)?
                && let Ok(Some(found)) = locate(block.stream_id, block.first_offset)
                && found.index == entry.header().index
            {
                return Err(self.error("the copy reflects a removal that is not applied here yet"));
            }
        }
        let edited =
            edit::apply(entry, &|stream_id, offsets| removals.of_block(stream_id, offsets));
        edited.map_err(|block| self.error(&format!("in the copy, {}", block.error.detail)))
    }

    fn encode(&self, is_padded: bool) -> Option<Vec<u8>> {
        let (header, frames) = (self.extent.header, self.frames());
        let mut out = encode_frames(
            &header,
            frames.clone(),
            self.gap.indexes.start,
            &self.entries,
            is_padded,
        )?;
        if self.gap.bytes.start == 0 {
            out.splice(..0, header.encode());
        }
        if let Some(summary) = self.extent.summary.filter(|_| self.gap.bytes.end > frames.end) {
            let next = header.segment + 1;
            let seal = Seal {
                segment: header.segment,
                first_index: summary.first_index,
                last_index: summary.last_index,
                last_timestamp_ns: summary.last_timestamp_ns,
                next_segment: self.index.extent(next).map_or(0, |_| next),
            };
            out.extend(seal.encode(frames.end, summary.last_index, header.identity.salt));
        }
        Some(out)
    }

    fn write(&self, file: Option<Arc<dyn DiskFile>>, mut bytes: &[u8]) -> io::Result<()> {
        let disk = self.index.files.disk();
        let file = match (file, self.extent.summary) {
            (Some(file), _) => file,
            (None, Some(_)) => disk.create(&file_names::segment(self.extent.header.segment))?,
            // The writer would continue in the removed file without noticing.
            (None, None) => return Err(io::ErrorKind::NotFound.into()),
        };
        let mut position = self.gap.bytes.start;
        while !bytes.is_empty() {
            // Aligned writes replace unreadable pages without having to read them.
            let len = bytes.len().min((WRITE_BYTES - position % WRITE_BYTES) as usize);
            file.write_at(position, &bytes[..len])?;
            file.sync_data()?;
            (bytes, position) = (&bytes[len..], position + len as u64);
        }
        disk.sync_names()
    }

    fn error(&self, why: &str) -> Error {
        corruption(self.extent.header.segment, self.gap.bytes.start, why)
    }
}
