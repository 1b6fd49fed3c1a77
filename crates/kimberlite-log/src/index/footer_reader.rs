//! Reads the parts of a footer, and checks each of them.

use std::hash::{Hash, Hasher};

use crate::format::block_location::{BlockLocation, decode_block_locations, decode_timestamps};
use crate::format::footer::{FooterRoot, FooterRootError, PageRef, PartRef, StreamSummary};

/// The first read of a footer; most roots are shorter.
const ROOT_READ_BYTES: usize = 4096;
/// No root is longer.
const MAX_ROOT_BYTES: usize = 64 << 20;

/// A part is missing, damaged or cannot be read, so the footer must be rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DamagedFooter;

/// Fills a buffer from a position; returns the number of bytes, which is smaller at the end.
pub(crate) type ReadAt<'a> = dyn Fn(u64, &mut [u8]) -> Result<usize, DamagedFooter> + 'a;

/// Reads a footer that is in memory.
pub(super) fn read_from(bytes: &[u8]) -> impl Fn(u64, &mut [u8]) -> Result<usize, DamagedFooter> {
    |at, buffer| {
        let from = bytes.get(usize::try_from(at).unwrap_or(usize::MAX)..).unwrap_or(&[]);
        let count = from.len().min(buffer.len());
        buffer[..count].copy_from_slice(&from[..count]);
        Ok(count)
    }
}

pub(crate) struct FooterReader<'a> {
    pub read: &'a ReadAt<'a>,
}

impl FooterReader<'_> {
    pub(crate) fn root(&self) -> Result<FooterRoot, DamagedFooter> {
        let mut len = ROOT_READ_BYTES;
        loop {
            let mut bytes = vec![0; len];
            let read = (self.read)(0, &mut bytes)?;
            bytes.truncate(read);
            match FooterRoot::decode(&bytes) {
                Ok(root) => return Ok(root),
                // The claimed length is not checked yet. If it is wrong, it costs one more read,
                // which ends with the file.
                Err(FooterRootError::Truncated(claimed)) if read == len && claimed > len => {
                    if claimed > MAX_ROOT_BYTES {
                        return Err(DamagedFooter);
                    }
                    len = claimed;
                }
                Err(_) => return Err(DamagedFooter),
            }
        }
    }

    fn checked(&self, at: u64, len: usize, crc: u32) -> Result<Vec<u8>, DamagedFooter> {
        let mut bytes = vec![0; len];
        let read = (self.read)(at, &mut bytes)?;
        if read < len || crc32c::crc32c(&bytes) != crc { Err(DamagedFooter) } else { Ok(bytes) }
    }

    /// A chunk of stream summaries.
    pub(crate) fn streams(
        &self,
        root: &FooterRoot,
        chunk: usize,
    ) -> Result<Vec<StreamSummary>, DamagedFooter> {
        let PartRef { at, len, crc } = root.streams.chunks.get(chunk).ok_or(DamagedFooter)?.part;
        root.streams.decode_chunk(chunk, &self.checked(at, len as usize, crc)?).ok_or(DamagedFooter)
    }

    /// The page refs of a stream; at least one.
    pub(crate) fn page_refs(&self, stream: &StreamSummary) -> Result<Vec<PageRef>, DamagedFooter> {
        if let Some(page) = stream.only_page() {
            return Ok(vec![page]);
        }
        let bytes = self.checked(stream.pages.at, stream.pages.len as usize, stream.pages.crc)?;
        if bytes.is_empty() { Err(DamagedFooter) } else { Ok(PageRef::decode_all(&bytes)) }
    }

    /// A page of block locations; at least one.
    pub(crate) fn blocks(
        &self,
        segment: u64,
        page: &PageRef,
    ) -> Result<Vec<BlockLocation>, DamagedFooter> {
        let bytes = self.checked(page.at, page.len as usize, page.crc)?;
        let segment = u32::try_from(segment).map_err(|_| DamagedFooter)?;
        let blocks = decode_block_locations(segment, &bytes);
        blocks.filter(|blocks| !blocks.is_empty()).ok_or(DamagedFooter)
    }

    /// Reads and checks all parts. It hashes the locations and timestamps, and everything that
    /// leads lookups to them, in a form that is the same for all versions of the format.
    pub(super) fn hash_content(
        &self,
        root: &FooterRoot,
        hasher: &mut impl Hasher,
    ) -> Result<(), DamagedFooter> {
        for (number, chunk) in root.streams.chunks.iter().enumerate() {
            for stream in self.streams(root, number)? {
                let (id, first, end) = (stream.stream_id, stream.first_block, stream.end_offset);
                (chunk.first_stream, id, first, end, stream.last_index, stream.data_bytes)
                    .hash(hasher);
                for page in &self.page_refs(&stream)? {
                    let blocks = self.blocks(root.id.number, page)?;
                    (page.first_block, page.data_bytes_before, blocks).hash(hasher);
                }
            }
        }
        for (number, page) in root.timestamp_pages.iter().enumerate() {
            (page.first_timestamp_ns, self.timestamps(root, number)?).hash(hasher);
        }
        Ok(())
    }

    /// A page of timestamps.
    pub(crate) fn timestamps(
        &self,
        root: &FooterRoot,
        page: usize,
    ) -> Result<Vec<u64>, DamagedFooter> {
        let page = root.timestamp_pages.get(page).ok_or(DamagedFooter)?;
        let bytes = self.checked(page.at, page.len as usize, page.crc)?;
        decode_timestamps(&bytes).ok_or(DamagedFooter)
    }
}
