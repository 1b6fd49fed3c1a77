//! Maps a file's content to sectors, each of which is one AES-256-GCM message.
//!
//! ```text
//! sector, 512 bytes; the first one follows the two header pages
//!   0 content 480   480 used length 2   482 tag 16   498 nonce 12   510 marker 2
//! ```
//! The sector's number is associated data. The used length matters only in the last sector. The
//! marker identifies a file that has lost its header. An all-zero sector is unwritten space.
//!
//! A disk writes a sector atomically, so rewriting one for an append cannot lose the committed
//! bytes in it, and an invalid sector is always damage rather than a torn write.

use std::cell::Cell;
use std::io;
use std::ops::Range;

use kimberlite_crypto::{FileKey, Nonces, SEAL_BYTES};

use crate::disk::DiskFile;
use crate::format::bytes::{is_zero, u16_at};
use crate::format::encryption_header::HEADER_PAGE_BYTES;

pub(super) const SECTOR_BYTES: usize = 512;
pub(super) const CONTENT_BYTES: usize = 480;
pub(super) const MARKER: [u8; 2] = [0xc1, 0x9e];
const MESSAGE_BYTES: usize = CONTENT_BYTES + 2 + SEAL_BYTES;
const CONTENT: u64 = CONTENT_BYTES as u64;
/// The sectors per system call: few enough to stay in the CPU's cache. Batches start at multiples
/// of this number, so that a write replaces an unreadable page as a whole.
const BATCH_SECTORS: u64 = 512;

type Sector = [u8; SECTOR_BYTES];

/// The position of a sector in the stored file.
fn sector_position(number: u64) -> u64 {
    number.saturating_mul(SECTOR_BYTES as u64).saturating_add(2 * HEADER_PAGE_BYTES as u64)
}

/// The stored bytes that hold a range of the content.
pub(super) fn stored_range(range: Range<u64>) -> Range<u64> {
    sector_position(range.start / CONTENT)..sector_position(range.end.div_ceil(CONTENT))
}

/// The part of a sector's content that is inside `range`.
fn overlap(number: u64, range: &Range<u64>) -> Range<usize> {
    let within = |position: u64| position.saturating_sub(number * CONTENT).min(CONTENT) as usize;
    within(range.start)..within(range.end)
}

fn batches(range: &Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let (first, end) = (range.start / CONTENT, range.end.div_ceil(CONTENT));
    let count = if range.is_empty() { 0 } else { end.div_ceil(BATCH_SECTORS) };
    (first / BATCH_SECTORS..count)
        .map(move |batch| first.max(batch * BATCH_SECTORS)..end.min((batch + 1) * BATCH_SECTORS))
}

thread_local! {
    /// Saves allocating and zeroing a buffer for each read and write.
    static IDLE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A buffer for any batch of a range, with one sector to spare. Its initial content is arbitrary.
struct BatchBuffer(Vec<u8>);

impl BatchBuffer {
    fn new(range: &Range<u64>) -> BatchBuffer {
        let sectors = range.end.div_ceil(CONTENT) - range.start / CONTENT;
        let mut bytes = IDLE_BUFFER.try_with(Cell::take).unwrap_or_default();
        bytes.resize(bytes.len().max((sectors.min(BATCH_SECTORS) + 1) as usize * SECTOR_BYTES), 0);
        BatchBuffer(bytes)
    }
}

impl Drop for BatchBuffer {
    fn drop(&mut self) {
        let _ = IDLE_BUFFER.try_with(|idle| idle.set(std::mem::take(&mut self.0)));
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ReadOutcome {
    pub count: usize,
    /// The parts of the buffer whose sectors are invalid. They are filled with zeroes.
    pub invalid: Vec<Range<usize>>,
}

/// What a write does with an invalid sector that it covers only in part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDamage {
    /// The rest becomes zeroes, so that content with its own checksums can be repaired in pieces.
    Clear,
    Fail,
}

pub(super) fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "an encrypted sector is damaged")
}

/// The sectors of a stored file. Writes must not run concurrently.
#[derive(Clone, Copy)]
pub(super) struct Sectors<'a> {
    pub file: &'a dyn DiskFile,
    /// `None` without a header, in which case only unwritten sectors are valid.
    pub key: Option<&'a FileKey>,
}

impl Sectors<'_> {
    /// The length of the content. A last sector that is unwritten or damaged counts in full.
    pub(super) fn len(self) -> io::Result<u64> {
        let Some(last) = self.count()?.checked_sub(1) else { return Ok(0) };
        let sector = self.load(last).unwrap_or_default();
        let used = sector.and_then(|mut sector| self.decrypt(last, &mut sector));
        Ok(last * CONTENT + used.unwrap_or(CONTENT_BYTES) as u64)
    }

    pub(super) fn read(self, position: u64, buffer: &mut [u8]) -> io::Result<ReadOutcome> {
        let range = position..position.saturating_add(buffer.len() as u64);
        let (mut stored, mut outcome) = (BatchBuffer::new(&range), ReadOutcome::default());
        for batch in batches(&range) {
            let stored = &mut stored.0[..(batch.end - batch.start) as usize * SECTOR_BYTES];
            let read = self.file.read_at(sector_position(batch.start), stored)?;
            for (number, sector) in batch.zip(stored[..read].as_chunks_mut().0) {
                let mut part = overlap(number, &range);
                let used = self.decrypt(number, sector);
                let end = match used {
                    Some(used) if used < part.end && self.count()? <= number + 1 => Some(used),
                    _ => None,
                };
                part.end = end.map_or(part.end, |end| end.max(part.start));
                let target = outcome.count..outcome.count + part.len();
                buffer[target.clone()].copy_from_slice(&sector[part]);
                outcome.count = target.end;
                if used.is_none() {
                    outcome.invalid.push(target);
                } else if end.is_some() {
                    return Ok(outcome);
                }
            }
            if read < stored.len() {
                break;
            }
        }
        Ok(outcome)
    }

    /// Writes the parts one after the other.
    pub(super) fn write(
        self,
        position: u64,
        parts: &[&[u8]],
        on_damage: OnDamage,
    ) -> io::Result<()> {
        let key = self.key.ok_or_else(|| io::Error::other("the file has no encryption header"))?;
        let len: u64 = parts.iter().map(|part| part.len() as u64).sum();
        let range = position..position.saturating_add(len);
        // Only preallocation and truncation leave sectors unwritten. Zeroes in events stay hidden.
        let is_clearing = parts.iter().all(|part| is_zero(part));
        let mut source = PartReader { current: &[], remaining: parts };
        let mut nonces = Nonces::random().map_err(io::Error::other)?;
        let mut buffer = BatchBuffer::new(&range);
        // A page fault can interrupt the kernel's copy. Alignment puts that between two sectors.
        let aligned = buffer.0.as_ptr().addr().wrapping_neg() % SECTOR_BYTES;
        for batch in batches(&range) {
            let stored =
                &mut buffer.0[aligned..][..(batch.end - batch.start) as usize * SECTOR_BYTES];
            let mut originals = Vec::new();
            // A small append changes parts of two sectors, which one system call can read.
            let is_pair = batch.end - batch.start == 2
                && batch.clone().all(|number| overlap(number, &range).len() < CONTENT_BYTES);
            let is_loaded =
                is_pair && self.file.read_at(sector_position(batch.start), stored)? == stored.len();
            for (number, sector) in batch.clone().zip(stored.as_chunks_mut().0) {
                let part = overlap(number, &range);
                let mut used = part.end;
                if part.len() < CONTENT_BYTES {
                    let original = if is_loaded { Some(*sector) } else { self.load(number)? };
                    *sector = original.unwrap_or([0; SECTOR_BYTES]);
                    if let Some(original) = original {
                        originals.push((number, original));
                        let cleared = (on_damage == OnDamage::Clear).then_some(CONTENT_BYTES);
                        let before = self.decrypt(number, sector).or(cleared);
                        used = used.max(before.ok_or_else(damaged)?);
                    }
                }
                source.fill(&mut sector[part]);
                if is_clearing && sector[..used] == [0; CONTENT_BYTES] {
                    *sector = [0; SECTOR_BYTES];
                    continue;
                }
                [sector[CONTENT_BYTES], sector[CONTENT_BYTES + 1]] = (used as u16).to_le_bytes();
                [sector[MESSAGE_BYTES], sector[MESSAGE_BYTES + 1]] = MARKER;
                key.seal(&mut nonces, &number.to_le_bytes(), &mut sector[..MESSAGE_BYTES])
                    .map_err(io::Error::other)?;
            }
            let written = self.file.write_at(sector_position(batch.start), stored);
            written.inspect_err(|_| self.restore_torn(&originals))?;
        }
        Ok(())
    }

    /// A file size limit can stop a write inside a sector, which would lose the sector's other
    /// bytes.
    fn restore_torn(self, originals: &[(u64, Sector)]) {
        for (number, original) in originals {
            if let Ok(Some(mut sector)) = self.load(*number)
                && self.decrypt(*number, &mut sector).is_none()
            {
                // This stops at the same byte, after it has undone the change.
                let _ = self.file.write_at(sector_position(*number), original);
            }
        }
    }

    /// Makes the sector with this position of the content invalid.
    pub(super) fn invalidate(self, position: u64) -> io::Result<()> {
        self.file.write_at(sector_position(position / CONTENT), &[0xff; SECTOR_BYTES])
    }

    fn count(self) -> io::Result<u64> {
        Ok(self.file.len()?.saturating_sub(sector_position(0)) / SECTOR_BYTES as u64)
    }

    /// `None` after the last whole sector.
    fn load(self, number: u64) -> io::Result<Option<Sector>> {
        let mut sector = [0; SECTOR_BYTES];
        let read = self.file.read_at(sector_position(number), &mut sector)?;
        Ok((read == SECTOR_BYTES).then_some(sector))
    }

    /// Decrypts a sector in place and returns its used length. An invalid sector is zeroed.
    fn decrypt(self, number: u64, sector: &mut Sector) -> Option<usize> {
        if !sector.ends_with(&MARKER) && *sector == [0; SECTOR_BYTES] {
            return Some(CONTENT_BYTES);
        }
        if let Some(key) = self.key
            && sector.ends_with(&MARKER)
            && key.open(&number.to_le_bytes(), &mut sector[..MESSAGE_BYTES]).is_some()
        {
            return Some(usize::from(u16_at(sector, CONTENT_BYTES)).min(CONTENT_BYTES));
        }
        *sector = [0; SECTOR_BYTES];
        None
    }
}

/// Reads the concatenation of several slices.
struct PartReader<'a> {
    current: &'a [u8],
    remaining: &'a [&'a [u8]],
}

impl PartReader<'_> {
    fn fill(&mut self, mut target: &mut [u8]) {
        while target.len() > self.current.len() {
            let (filled, rest) = target.split_at_mut(self.current.len());
            filled.copy_from_slice(self.current);
            (target, self.current, self.remaining) =
                (rest, self.remaining[0], &self.remaining[1..]);
        }
        let (last, rest) = self.current.split_at(target.len());
        target.copy_from_slice(last);
        self.current = rest;
    }
}
