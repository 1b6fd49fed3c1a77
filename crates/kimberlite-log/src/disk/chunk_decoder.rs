//! Decodes the chunks of a log's packed segments, and caches their tables and the chunks that are
//! likely to be needed again.
//!
//! The cache of chunks only saves decoding. Every read still fetches and validates the stored
//! bytes, so it cannot hide damage, or serve the content of a file that was replaced.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::bounded_cache::BoundedCache;
use crate::format::packed::chunk;
use crate::format::packed::compressed::{Decompressor, checked_crc};
use crate::format::packed::table::{ChunkRef, ChunkTable};

/// Enough for the chunks at the ends of a few sequential reads.
const MIN_CACHE_BYTES: usize = 1 << 20;
/// Each takes about 100 KB.
const MAX_IDLE_DECOMPRESSORS: usize = 8;
/// The number of recently decoded chunks that are recognized when they are needed again.
const RECENT_CHUNKS: usize = 2048;

/// By segment and position: the checksum of the stored chunk, and its content.
type ChunkCache = BoundedCache<(u64, u64), (u32, Arc<Vec<u8>>)>;

/// What the two copies of a segment's header and chunk table have yielded.
#[derive(Debug)]
pub(super) struct Directory {
    /// `None` if both copies are damaged.
    pub table: Option<ChunkTable>,
    pub is_redundant: bool,
}

#[derive(Debug)]
pub(crate) struct ChunkDecoder {
    /// By the serial number of a segment's layout.
    pub(super) directories: Mutex<BoundedCache<u64, Arc<Directory>>>,
    cache: Mutex<ChunkCache>,
    /// The checksums of recently decoded chunks, indexed by the checksum modulo the length.
    recent: Box<[AtomicU32]>,
    idle: Mutex<Vec<Decompressor>>,
}

impl Default for ChunkDecoder {
    fn default() -> ChunkDecoder {
        ChunkDecoder {
            directories: Mutex::new(BoundedCache::new(MIN_CACHE_BYTES)),
            cache: Mutex::new(ChunkCache::new(MIN_CACHE_BYTES)),
            recent: (0..RECENT_CHUNKS).map(|_| AtomicU32::new(0)).collect(),
            idle: Mutex::default(),
        }
    }
}

impl ChunkDecoder {
    /// Sets the size of each of the two caches.
    pub(crate) fn set_cache_bytes(&self, max_bytes: usize) {
        *lock(&self.directories) = BoundedCache::new(max_bytes.max(MIN_CACHE_BYTES));
        *lock(&self.cache) = ChunkCache::new(max_bytes.max(MIN_CACHE_BYTES));
    }

    /// Drops the content of a segment that was replaced, which may include removed events.
    pub(super) fn forget(&self, segment: u64) {
        lock(&self.cache).retain(|(cached, _)| *cached != segment);
    }

    /// Fills `out` with a chunk's content from `skip` on. Returns `false` if the chunk is damaged.
    ///
    /// A scan caches the chunks that it needs in part, because its next read needs the rest. Other
    /// reads cache a chunk when it is needed for the second time: in a large database, most are
    /// needed only once, and decoding is faster into memory that was just freed.
    pub(super) fn decode(
        &self,
        (segment, chunk, stored): (u64, &ChunkRef, &[u8]),
        (skip, out): (usize, &mut [u8]),
        is_scan: bool,
    ) -> io::Result<bool> {
        let crc = match chunk.crc {
            Some(crc) => Some(crc).filter(|crc| *crc == crc32c::crc32c(stored)),
            None => checked_crc(stored),
        };
        let (Some(crc), key) = (crc, (segment, chunk.range.start)) else { return Ok(false) };
        let cached = lock(&self.cache).get(&key).cloned();
        let content = match cached {
            Some((known, content)) if (known, content.len()) == (crc, chunk.original_len()) => {
                content
            }
            _ if is_scan && out.len() == chunk.original_len() => {
                return self.decode_whole(chunk, stored, out);
            }
            _ => {
                let mut content = vec![0; chunk.original_len()];
                if !self.decode_whole(chunk, stored, &mut content)? {
                    return Ok(false);
                }
                let content = Arc::new(content);
                let slot = &self.recent[crc as usize % RECENT_CHUNKS];
                if is_scan || slot.swap(crc, Ordering::Relaxed) == crc {
                    lock(&self.cache).insert(key, (crc, content.clone()), content.len());
                }
                content
            }
        };
        out.copy_from_slice(&content[skip..][..out.len()]);
        Ok(true)
    }

    fn decode_whole(&self, chunk: &ChunkRef, stored: &[u8], out: &mut [u8]) -> io::Result<bool> {
        if chunk.crc.is_some() {
            let content = chunk::decode(stored, chunk.range.start, out.len());
            return Ok(content.map(|content| out.copy_from_slice(&content)).is_some());
        }
        Ok(self.decompress(|zstd| zstd.decode(stored, chunk.range.start, out))?.is_some())
    }

    /// Lends a decompressor to `work`.
    pub(crate) fn decompress<T>(&self, work: impl FnOnce(&mut Decompressor) -> T) -> io::Result<T> {
        let reused = lock(&self.idle).pop();
        let mut decompressor = reused.map_or_else(Decompressor::new, Ok)?;
        let decoded = work(&mut decompressor);
        let mut idle = lock(&self.idle);
        if idle.len() < MAX_IDLE_DECOMPRESSORS {
            idle.push(decompressor);
        }
        Ok(decoded)
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
