//! Computes the parity of a stored segment, and repairs the segment from it.

use std::io;
use std::sync::Arc;

use super::atomic_write::Throttle;
use super::packing::PackingDisk;
use super::replacement::Replacement;
use super::{Disk, DiskFile};
use crate::format::file_names::{self, RECONSTRUCTING};
use crate::format::parity::{PAGE_BYTES, Parity};
use crate::format::segment::SegmentHeader;

/// How much of a segment is read or written at a time.
const WINDOW_BYTES: usize = 256 * PAGE_BYTES;
/// No parity file is longer, because positions in a segment have 32 bits.
const MAX_FILE_BYTES: u64 = 8 << 20;

/// `None` if the throttle has stopped the work. `end` is the position after the segment's seal.
pub(crate) fn compute(
    disk: &PackingDisk,
    header: SegmentHeader,
    end: u64,
    throttle: Throttle<'_>,
) -> io::Result<Option<Parity>> {
    let stored_len = stored_len(disk, header.segment, end)?;
    let file = open_stored(disk, header.segment)?;
    let mut parity = Parity::new(header, stored_len);
    let mut buffer = vec![0; stored_len.min(WINDOW_BYTES as u64) as usize];
    for start in (0..stored_len).step_by(WINDOW_BYTES) {
        if start > 0 && throttle().is_break() {
            return Ok(None);
        }
        let window = &mut buffer[..WINDOW_BYTES.min((stored_len - start) as usize)];
        if file.read_at(start, window)? < window.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        window.chunks(PAGE_BYTES).for_each(|page| parity.push(page));
    }
    Ok(Some(parity))
}

/// `None` if the segment's parity file is missing, unreadable or damaged.
pub(crate) fn load(disk: &PackingDisk, segment: u64) -> Option<Parity> {
    let file = disk.open_for_reading(&file_names::parity(segment)).ok()?;
    let mut bytes = vec![0; file.len().ok()?.min(MAX_FILE_BYTES) as usize];
    file.read_at(0, &mut bytes).ok()?;
    Parity::decode(&bytes).filter(|parity| parity.header.segment == segment)
}

/// Whether a parity belongs to the present version of an intact segment. Versions differ in their
/// length, or in the header of the packed file.
pub(crate) fn is_current(disk: &PackingDisk, parity: &Parity, end: u64) -> io::Result<bool> {
    let segment = parity.header.segment;
    let mut first_page = vec![0; parity.stored_len.min(PAGE_BYTES as u64) as usize];
    open_stored(disk, segment)?.read_at(0, &mut first_page)?;
    Ok(stored_len(disk, segment, end)? == parity.stored_len && parity.matches(0, &first_page))
}

/// A stored segment with the original bytes of all of its damaged pages.
pub(crate) struct Reconstruction {
    file: Arc<dyn DiskFile>,
    /// Its stripes have only the damaged pages left.
    parity: Parity,
}

impl Reconstruction {
    /// `None` if no page is damaged, or if the parity cannot recover all of them.
    pub(crate) fn new(disk: &PackingDisk, mut parity: Parity) -> io::Result<Option<Self>> {
        let file = open_stored(disk, parity.header.segment)?;
        let mut damaged = Vec::new();
        for start in (0..parity.stored_len).step_by(WINDOW_BYTES) {
            let window = read_window(&*file, start, parity.stored_len);
            for (page, number) in window.chunks(PAGE_BYTES).zip(start as usize / PAGE_BYTES..) {
                if parity.matches(number, page) {
                    parity.toggle(number, page);
                } else {
                    damaged.push(number);
                }
            }
        }
        // Zeroes in place of unreadable bytes, or of a lost end, can happen to be the original.
        let is_unreadable = |start| {
            let mut window = vec![0; WINDOW_BYTES.min((parity.stored_len - start) as usize)];
            !file.read_at(start, &mut window).is_ok_and(|count| count == window.len())
        };
        let has_damage =
            !damaged.is_empty() || (0..parity.stored_len).step_by(WINDOW_BYTES).any(is_unreadable);
        let is_recovered = damaged.iter().all(|number| parity.remaining(*number).is_some());
        Ok((has_damage && is_recovered).then_some(Reconstruction { file, parity }))
    }

    /// Replaces the segment by a repaired copy, which also moves it off any bad sectors.
    pub(crate) fn commit(self, disk: &PackingDisk) -> io::Result<()> {
        let Reconstruction { file, parity } = self;
        let copy = Replacement::create(Arc::new(disk.clone()), RECONSTRUCTING)?;
        for start in (0..parity.stored_len).step_by(WINDOW_BYTES) {
            let mut window = read_window(&*file, start, parity.stored_len);
            for (page, number) in window.chunks_mut(PAGE_BYTES).zip(start as usize / PAGE_BYTES..) {
                if !parity.matches(number, page) {
                    let changed = || io::Error::other("the damage has spread during the repair");
                    page.copy_from_slice(parity.remaining(number).ok_or_else(changed)?);
                }
            }
            copy.write(start, &window)?;
        }
        drop(file);
        copy.commit(&file_names::segment(parity.header.segment))
    }
}

fn open_stored(disk: &PackingDisk, segment: u64) -> io::Result<Arc<dyn DiskFile>> {
    disk.stored().open_for_reading(&file_names::segment(segment))
}

/// The length of a segment's file without any preallocated space.
fn stored_len(disk: &PackingDisk, segment: u64, end: u64) -> io::Result<u64> {
    Ok(disk.packed_header(segment)?.map_or(end, |packed| packed.stored_len))
}

/// Pages that are unreadable or missing are zero.
fn read_window(file: &dyn DiskFile, start: u64, stored_len: u64) -> Vec<u8> {
    let mut window = vec![0; WINDOW_BYTES.min((stored_len - start) as usize)];
    if file.read_at(start, &mut window).is_err() {
        for (page, at) in window.chunks_mut(PAGE_BYTES).zip((start..).step_by(PAGE_BYTES)) {
            if file.read_at(at, page).is_err() {
                page.fill(0);
            }
        }
    }
    window
}
